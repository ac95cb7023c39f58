//! Which kind of group an id names.

use highwater_client::{Admin, Error, GroupKind, Reason};

/// `None` if there is no such group.
pub(super) async fn kind_of(admin: &Admin, group: &str) -> Result<Option<GroupKind>, Error> {
    match admin.group(group).await {
        Ok(described) => Ok(Some(described.kind)),
        Err(error) if error.reason() == Reason::GroupIdNotFound => Ok(None),
        Err(error) => Err(error),
    }
}
