//! Describes the members of a consumer group.

use std::sync::Arc;

use super::member::MemberRecord;
use crate::view::{ClassicBytes, MemberState, MemberView};

pub(crate) fn describe_member(record: &MemberRecord) -> MemberView {
    let (member, held) = (&record.member, &record.held);
    let state = if held.is_away {
        MemberState::Away
    } else if !held.revoking.is_empty()
        || held.assigned.keys().any(|has| !record.target.contains(has))
    {
        MemberState::Revoking
    } else if record.is_settled() {
        MemberState::Stable
    } else {
        MemberState::Waiting
    };
    MemberView {
        id: Arc::clone(&member.id),
        instance: member.instance.clone(),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        rack: member.rack.clone(),
        epoch: held.epoch,
        state,
        subscription: member.subscription.clone(),
        assigned: held.assigned.keys().copied().collect(),
        revoking: held.revoking.keys().copied().collect(),
        target: record.target.iter().copied().collect(),
        session_timeout_ms: member.session_timeout_ms,
        assignor: member.assignor,
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        clock: None,
        paused: Vec::new(),
        classic: member.is_classic().then(ClassicBytes::default),
    }
}
