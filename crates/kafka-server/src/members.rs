//! The properties of group members, for all of Kafka's group protocols.
//!
//! Kafka limits neither client ids nor rebalance timeouts, so values beyond Highwater's limits are
//! cut instead of refused.

use std::sync::Arc;

use highwater_operations::Groups;
use highwater_operations::classic::Identity;
use highwater_proto::{ApiError, Reason};
use uuid::Uuid;

/// Leaves room for a UUID within the limit on member ids.
const MAX_LABEL_BYTES: usize = 200;

pub(super) fn identity(member: &str, instance: Option<&str>) -> Identity {
    Identity {
        member: member.into(),
        instance: instance.filter(|id| !id.is_empty()).map(Arc::from),
    }
}

/// A new member id that starts with the client id or instance id.
pub(super) fn new_id(prefix: &str) -> String {
    let prefix = label(prefix).replace(char::is_control, "");
    format!("{prefix}-{}", Uuid::new_v4())
}

/// As much of a name as a group keeps.
pub(super) fn label(name: &str) -> &str {
    &name[..name.floor_char_boundary(MAX_LABEL_BYTES)]
}

/// The epoch that a heartbeat tells a member.
pub(super) fn epoch(epoch: i64) -> Result<i32, ApiError> {
    i32::try_from(epoch).map_err(|_| {
        let message = "the group's epoch is too large for the Kafka protocol: use another group";
        ApiError::new(Reason::LimitExceeded, message)
    })
}

/// The rebalance timeout that a member gets, if it asks for one.
pub(super) fn rebalance_timeout_ms(groups: &Groups, asked: i32) -> Option<u32> {
    let asked = u32::try_from(asked).ok().filter(|asked| *asked > 0)?;
    Some(asked.min(groups.config().max_rebalance_timeout_ms))
}

/// The group that holds the offsets of a request. Old consumers commit with an empty id, which no
/// other tool could name.
pub(super) fn offsets_group(id: &str) -> &str {
    if id.is_empty() { "__unnamed" } else { id }
}
