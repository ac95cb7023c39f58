//! Classic groups and their changes as the protobuf messages of `classic_groups.proto`.

use std::sync::Arc;

use highwater_proto::internal::v1 as wire;
use wire::classic_event::Change as WireChange;

use super::group::{Change, ClassicGroup, Generation, Member, Phase, Profile, Protocol};

pub(crate) fn encode_change(change: &Change) -> WireChange {
    match change {
        Change::GenerationSet(next) => WireChange::GenerationSet(encode_generation(next)),
        Change::PendingAdded(id, timeout_ms) => {
            WireChange::PendingAdded(encode_pending((id, timeout_ms)))
        }
        Change::MemberSet(member) => WireChange::MemberSet(encode_member(member)),
        Change::Arrived(id) => WireChange::ArrivedMemberId(id.to_string()),
        Change::Removed(id) => WireChange::RemovedMemberId(id.to_string()),
        Change::Assigned(assignments) => {
            let assignments = assignments
                .iter()
                .map(|(id, bytes)| wire::ClassicAssignment {
                    member_id: id.to_string(),
                    assignment: bytes.clone(),
                });
            let assignments = assignments.collect();
            WireChange::Assigned(wire::ClassicAssignments { assignments })
        }
    }
}

pub(crate) fn decode_change(change: Option<WireChange>) -> Result<Change, String> {
    let change = change.ok_or("it holds an unknown change of a classic group")?;
    Ok(match change {
        WireChange::GenerationSet(next) => Change::GenerationSet(decode_generation(next)?),
        WireChange::PendingAdded(pending) => {
            Change::PendingAdded(pending.member_id.into(), pending.session_timeout_ms)
        }
        WireChange::MemberSet(member) => Change::MemberSet(decode_member(member)),
        WireChange::ArrivedMemberId(id) => Change::Arrived(id.into()),
        WireChange::RemovedMemberId(id) => Change::Removed(id.into()),
        WireChange::Assigned(assigned) => {
            let pair = |one: wire::ClassicAssignment| (one.member_id.into(), one.assignment);
            Change::Assigned(assigned.assignments.into_iter().map(pair).collect())
        }
    })
}

pub(crate) fn encode_group(group: &ClassicGroup) -> wire::ClassicGroup {
    wire::ClassicGroup {
        generation: Some(encode_generation(&group.generation)),
        members: group.members.values().map(encode_member).collect(),
        pending: group.pending.iter().map(encode_pending).collect(),
    }
}

pub(crate) fn decode_group(group: wire::ClassicGroup) -> Result<ClassicGroup, String> {
    let members = group.members.into_iter().map(decode_member);
    let members = members.map(|member| (Arc::clone(&member.profile.id), member));
    let pending = group.pending.into_iter();
    let pending = pending.map(|id| (id.member_id.into(), id.session_timeout_ms));
    Ok(ClassicGroup {
        generation: decode_generation(group.generation.ok_or("it has no generation")?)?,
        members: members.collect(),
        pending: pending.collect(),
    })
}

fn encode_pending((id, session_timeout_ms): (&Arc<str>, &u32)) -> wire::ClassicPendingId {
    wire::ClassicPendingId {
        member_id: id.to_string(),
        session_timeout_ms: *session_timeout_ms,
    }
}

fn encode_generation(generation: &Generation) -> wire::ClassicGeneration {
    let phase = match generation.phase {
        Phase::Empty => wire::ClassicPhase::Empty,
        Phase::Gathering => wire::ClassicPhase::Gathering,
        Phase::Preparing => wire::ClassicPhase::Preparing,
        Phase::Completing => wire::ClassicPhase::Completing,
        Phase::Stable => wire::ClassicPhase::Stable,
    };
    wire::ClassicGeneration {
        id: generation.id,
        phase: phase.into(),
        protocol_type: generation.protocol_type.clone(),
        protocol: generation.protocol.clone(),
        leader: generation.leader.to_string(),
        is_assigned: generation.is_assigned,
        active_since_ms: generation.active_since_ms,
    }
}

fn decode_generation(generation: wire::ClassicGeneration) -> Result<Generation, String> {
    let phase = match generation.phase() {
        wire::ClassicPhase::Empty => Phase::Empty,
        wire::ClassicPhase::Gathering => Phase::Gathering,
        wire::ClassicPhase::Preparing => Phase::Preparing,
        wire::ClassicPhase::Completing => Phase::Completing,
        wire::ClassicPhase::Stable => Phase::Stable,
        wire::ClassicPhase::Unspecified => {
            return Err(format!("phase {} is not known", generation.phase));
        }
    };
    Ok(Generation {
        id: generation.id,
        phase,
        protocol_type: generation.protocol_type,
        protocol: generation.protocol,
        leader: generation.leader.into(),
        is_assigned: generation.is_assigned,
        active_since_ms: generation.active_since_ms,
    })
}

fn encode_member(member: &Member) -> wire::ClassicMember {
    let profile = &member.profile;
    let protocol = |protocol: &Protocol| wire::ClassicProtocol {
        name: protocol.name.clone(),
        metadata: protocol.metadata.clone(),
    };
    wire::ClassicMember {
        member_id: profile.id.to_string(),
        instance_id: profile.instance.as_deref().map(str::to_owned),
        client_id: profile.client_id.clone(),
        client_host: profile.client_host.clone(),
        session_timeout_ms: profile.session_timeout_ms,
        rebalance_timeout_ms: profile.rebalance_timeout_ms,
        protocols: profile.protocols.iter().map(protocol).collect(),
        assignment: member.assignment.clone(),
        is_awaited: member.is_awaited,
    }
}

fn decode_member(member: wire::ClassicMember) -> Member {
    let protocol = |wire::ClassicProtocol { name, metadata }| Protocol { name, metadata };
    let profile = Profile {
        id: member.member_id.into(),
        instance: member.instance_id.map(Arc::from),
        client_id: member.client_id,
        client_host: member.client_host,
        session_timeout_ms: member.session_timeout_ms,
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        protocols: member.protocols.into_iter().map(protocol).collect(),
    };
    Member {
        profile: Arc::new(profile),
        assignment: member.assignment,
        is_awaited: member.is_awaited,
    }
}
