//! Describes the members of a share group in the same form as those of a consumer group.

use std::sync::Arc;

use super::assignment::Assignment;
use super::group::ShareGroup;
use crate::group::Epoch;
use crate::subscription::Subscription;
use crate::view::{MemberState, MemberView};

/// The name of the assignor, as in Kafka.
pub(crate) const ASSIGNOR: &str = "simple";

/// Each has the group's `epoch` and its assignment at that, which its next heartbeat tells it.
pub(crate) fn members(group: &ShareGroup, epoch: Epoch) -> Vec<MemberView> {
    let assignment = Assignment::new(group);
    let members = group.members.values().map(|member| {
        let assigned = assignment.of(&member.id);
        MemberView {
            id: Arc::clone(&member.id),
            instance: None,
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            rack: member.rack.clone(),
            epoch,
            state: MemberState::Stable,
            subscription: Subscription {
                names: member.topics.clone(),
                ..Subscription::default()
            },
            target: assigned.clone(),
            assigned,
            revoking: Vec::new(),
            session_timeout_ms: member.session_timeout_ms,
            assignor: None,
            rebalance_timeout_ms: 0,
            clock: None,
            paused: Vec::new(),
            classic: None,
        }
    });
    members.collect()
}
