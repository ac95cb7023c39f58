//! Which kind of group an id names, and whether it is in use.

use highwater_client::{Admin, Error, GroupKind, Reason};
use highwater_terminal::counted;

use crate::context::CommandContext;

/// `None` if there is no such group.
pub(super) async fn kind_of(admin: &Admin, group: &str) -> Result<Option<GroupKind>, Error> {
    match admin.group(group).await {
        Ok(described) => Ok(Some(described.kind)),
        Err(error) if error.reason() == Reason::GroupIdNotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Warns in a dry run that the group's members would make the real command fail. It is no failure:
/// people preview a change before they stop the members.
pub(super) async fn note_members(admin: &Admin, group: &str, context: &CommandContext) {
    if let Ok(described) = admin.group(group).await
        && !described.members.is_empty()
    {
        let members = counted(described.members.len() as u64, "member");
        context.note(&format!(
            "warning: group \"{group}\" has {members}: without --dry-run this fails with \
             NON_EMPTY_GROUP until it has none"
        ));
    }
}
