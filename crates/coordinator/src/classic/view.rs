//! Describes classic members in the same form as KIP-848 members.

use std::sync::Arc;

use super::consumer_protocol;
use super::group::{ClassicGroup, Member, Phase};
use crate::catalog::Catalog;
use crate::group::Epoch;
use crate::subscription::Subscription;
use crate::view::{ClassicBytes, MemberState, MemberView};

/// The generation, which is shown as the epoch of the group and its members.
pub(crate) fn epoch(group: &ClassicGroup) -> Epoch {
    Epoch(group.generation.id.unsigned_abs().into())
}

pub(crate) fn members(group: &ClassicGroup, catalog: &Catalog) -> Vec<MemberView> {
    let members = group.members.values();
    members
        .map(|member| describe(group, member, catalog))
        .collect()
}

fn describe(group: &ClassicGroup, member: &Member, catalog: &Catalog) -> MemberView {
    let (profile, generation) = (&member.profile, &group.generation);
    let state = match generation.phase {
        Phase::Stable => MemberState::Stable,
        Phase::Preparing if member.is_awaited => MemberState::Revoking,
        _ => MemberState::Waiting,
    };
    let assigned = consumer_protocol::assignment(group, member, catalog);
    let assigned = assigned
        .filter(|_| generation.is_assigned)
        .unwrap_or_default();
    let metadata = profile.metadata(&generation.protocol);
    MemberView {
        id: Arc::clone(&profile.id),
        instance: profile.instance.clone(),
        client_id: profile.client_id.clone(),
        client_host: profile.client_host.clone(),
        rack: None,
        epoch: epoch(group),
        state,
        subscription: Subscription {
            readable: None,
            names: consumer_protocol::subscription(group, member).unwrap_or_default(),
            regex: None,
        },
        target: assigned.clone(),
        assigned,
        revoking: Vec::new(),
        session_timeout_ms: profile.session_timeout_ms,
        assignor: None,
        rebalance_timeout_ms: profile.rebalance_timeout_ms,
        clock: None,
        paused: Vec::new(),
        classic: (generation.phase == Phase::Stable).then(|| ClassicBytes {
            metadata: metadata.cloned().unwrap_or_default(),
            assignment: member.assignment.clone(),
        }),
    }
}
