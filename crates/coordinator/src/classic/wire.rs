//! Classic groups and their changes as the protobuf messages of `classic_groups.proto`.

use highwater_proto::internal::v1 as wire;
use highwater_proto::wire::{Wire, enumerations, records, variants};
use wire::classic_event::Change as WireChange;

use super::group::{Change, ClassicGroup, Generation, Member, Phase, Profile, Protocol};

variants! {
    Change as WireChange {
        GenerationSet(generation);
        PendingAdded(member_id, session_timeout_ms) as wire::ClassicPendingId;
        MemberSet(member);
        Arrived(id) => ArrivedMemberId;
        Removed(id) => RemovedMemberId;
        Assigned(assignments) as wire::ClassicAssignments;
    } else "it holds an unknown change of a classic group"
}

records! {
    ClassicGroup as wire::ClassicGroup {
        generation else "it has no generation",
        members with members,
        pending
    }
    Generation as wire::ClassicGeneration {
        id, phase, protocol_type, protocol, leader, is_assigned, active_since_ms
    }
    Profile as wire::ClassicMember {
        id: member_id,
        instance: instance_id,
        client_id,
        client_host,
        session_timeout_ms,
        rebalance_timeout_ms,
        protocols;
        ignoring assignment, is_awaited
    }
    Protocol as wire::ClassicProtocol { name, metadata }
}

enumerations! {
    Phase as wire::ClassicPhase { Empty, Gathering, Preparing, Completing, Stable }
        else |phase| Err(format!("phase {phase} is not known"));
}

impl Wire<wire::ClassicMember> for Member {
    fn encode(&self) -> wire::ClassicMember {
        wire::ClassicMember {
            assignment: self.assignment.clone(),
            is_awaited: self.is_awaited,
            ..self.profile.encode()
        }
    }

    fn decode(member: wire::ClassicMember) -> Result<Self, String> {
        Ok(Self {
            assignment: member.assignment.clone(),
            is_awaited: member.is_awaited,
            profile: Wire::decode(member)?,
        })
    }
}

/// A field adapter for the members, which are stored as a list and indexed by their ids.
mod members {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use super::{Member, Wire, wire};

    pub(super) fn encode(members: &BTreeMap<Arc<str>, Member>) -> Vec<wire::ClassicMember> {
        members.values().map(Member::encode).collect()
    }

    pub(super) fn decode(
        messages: Vec<wire::ClassicMember>,
    ) -> Result<BTreeMap<Arc<str>, Member>, String> {
        let mut members = BTreeMap::new();
        for message in messages {
            let member = Member::decode(message)?;
            members.insert(Arc::clone(&member.profile.id), member);
        }
        Ok(members)
    }
}
