//! JoinGroup, SyncGroup, Heartbeat and LeaveGroup: the classic group protocol.

use std::sync::Arc;

use highwater_kafka::ErrorCode;
use highwater_kafka::messages::{
    HeartbeatRequest, HeartbeatResponse, JoinGroupRequest, JoinGroupResponse,
    JoinGroupResponseMember, LeaveGroupRequest, LeaveGroupResponse, LeavingMember,
    LeavingMemberResponse, SyncGroupRequest, SyncGroupResponse,
};
use highwater_operations::classic::{Join, Joined, MemberId, Profile, Protocol, SyncGroup};
use highwater_operations::{Groups, client_host};
use highwater_proto::CollectTree as _;
use tracing::debug;

use super::call::Call;
use super::members;

/// The first JoinGroup whose clients repeat it with an offered id (KIP-394).
const OFFERS_IDS: i16 = 4;
/// The first JoinGroup whose protocol name may be null.
const NULLABLE_PROTOCOL: i16 = 7;
/// The first JoinGroup that can tell a leader not to assign (KIP-814).
const SKIPS_ASSIGNMENT: i16 = 9;
/// The first LeaveGroup that names several members.
const BATCHED_LEAVE: i16 = 3;

pub(super) async fn join(
    groups: &Groups,
    call: &Call,
    request: JoinGroupRequest,
) -> JoinGroupResponse {
    let (group, join) = (&request.group_id, join_of(groups, call, &request));
    let member = join.profile.id.to_string();
    let reason = request.reason.as_deref().map(members::label);
    debug!(group, member, reason, "a member asks to join");
    let (error_code, member_id) = match groups.join(&call.caller, group, join).await {
        Ok(Some(joined)) => return join_response(joined, member, call.version),
        Ok(None) => (ErrorCode::MemberIdRequired, member),
        Err(error) => (call.code(&error), request.member_id),
    };
    JoinGroupResponse {
        error_code,
        member_id,
        protocol_name: (call.version < NULLABLE_PROTOCOL).then(String::new),
        ..JoinGroupResponse::default()
    }
}

fn join_of(groups: &Groups, call: &Call, request: &JoinGroupRequest) -> Join {
    let identity = members::identity(&request.member_id, request.group_instance_id.as_deref());
    let (id, member) = match &identity.instance {
        _ if !identity.member.is_empty() => (MemberId::Known, request.member_id.clone()),
        Some(instance) => (MemberId::New, members::new_id(instance)),
        None if call.version < OFFERS_IDS => (MemberId::New, members::new_id(&call.client_id)),
        None => (MemberId::Offered, members::new_id(&call.client_id)),
    };
    let session_timeout_ms = u32::try_from(request.session_timeout_ms).unwrap_or(0);
    let rebalance_timeout_ms = members::rebalance_timeout_ms(groups, request.rebalance_timeout_ms);
    // The metadata stays a slice of the frame: the coordinator keeps the copy from its log.
    let protocols = request.protocols.iter().map(|protocol| Protocol {
        name: protocol.name.clone(),
        metadata: protocol.metadata.clone(),
    });
    let profile = Arc::new(Profile {
        id: member.into(),
        instance: identity.instance,
        client_id: members::label(&call.client_id).to_owned(),
        client_host: client_host(&call.caller),
        session_timeout_ms,
        rebalance_timeout_ms: rebalance_timeout_ms.unwrap_or(session_timeout_ms),
        protocols: protocols.collect(),
    });
    Join {
        profile,
        id,
        protocol_type: request.protocol_type.clone(),
    }
}

fn join_response(joined: Joined, member_id: String, version: i16) -> JoinGroupResponse {
    let generation = joined.generation;
    let members = joined.members.iter().map(|member| JoinGroupResponseMember {
        member_id: member.id.to_string(),
        group_instance_id: member.instance.as_deref().map(str::to_owned),
        metadata: member
            .metadata(&generation.protocol)
            .cloned()
            .unwrap_or_default(),
    });
    let mut response = JoinGroupResponse {
        members: members.collect(),
        generation_id: generation.id,
        protocol_type: Some(generation.protocol_type),
        protocol_name: Some(generation.protocol),
        leader: generation.leader.to_string(),
        member_id,
        ..JoinGroupResponse::default()
    };
    match joined.replaced_leader {
        Some(_) if version >= SKIPS_ASSIGNMENT => response.skip_assignment = true,
        // An older client computes no assignment only if it believes that it is a follower.
        Some(old_id) => (response.leader, response.members) = (old_id.to_string(), Vec::new()),
        None => {}
    }
    response
}

pub(super) async fn sync(
    groups: &Groups,
    call: &Call,
    request: SyncGroupRequest,
) -> SyncGroupResponse {
    let assignments = request.assignments.into_iter();
    let assignments = assignments.map(|one| (one.member_id.into(), one.assignment));
    let sync = SyncGroup {
        identity: members::identity(&request.member_id, request.group_instance_id.as_deref()),
        generation: request.generation_id,
        protocol_type: request.protocol_type,
        protocol: request.protocol_name,
        assignments: assignments.collect_tree(),
    };
    match groups.sync(&call.caller, &request.group_id, sync).await {
        Ok(assigned) => SyncGroupResponse {
            protocol_type: Some(assigned.generation.protocol_type),
            protocol_name: Some(assigned.generation.protocol),
            assignment: assigned.assignment,
            ..SyncGroupResponse::default()
        },
        Err(error) => SyncGroupResponse {
            error_code: call.code(&error),
            ..SyncGroupResponse::default()
        },
    }
}

pub(super) async fn heartbeat(
    groups: &Groups,
    call: &Call,
    request: HeartbeatRequest,
) -> HeartbeatResponse {
    let identity = members::identity(&request.member_id, request.group_instance_id.as_deref());
    let (group, generation) = (&request.group_id, request.generation_id);
    let result = groups
        .keep_alive(&call.caller, group, identity, generation)
        .await;
    HeartbeatResponse {
        error_code: call.result_code(&result),
        ..HeartbeatResponse::default()
    }
}

pub(super) async fn leave(
    groups: &Groups,
    call: &Call,
    mut request: LeaveGroupRequest,
) -> LeaveGroupResponse {
    if call.version < BATCHED_LEAVE {
        request.members.push(LeavingMember {
            member_id: request.member_id,
            ..LeavingMember::default()
        });
    }
    let group = &request.group_id;
    let mut identities = Vec::new();
    for leaving in &request.members {
        let (member, reason) = (
            &leaving.member_id,
            leaving.reason.as_deref().map(members::label),
        );
        debug!(group, member, reason, "a member asks to leave");
        identities.push(members::identity(
            member,
            leaving.group_instance_id.as_deref(),
        ));
    }
    let mut response = LeaveGroupResponse::default();
    match groups.leave(&call.caller, group, identities).await {
        Ok(results) if call.version < BATCHED_LEAVE => {
            response.error_code = call.result_code(&results.into_iter().collect());
        }
        Ok(results) => {
            let members = request.members.into_iter().zip(results);
            let members = members.map(|(member, result)| LeavingMemberResponse {
                member_id: member.member_id,
                group_instance_id: member.group_instance_id,
                error_code: call.result_code(&result),
            });
            response.members = members.collect();
        }
        Err(error) => response.error_code = call.code(&error),
    }
    response
}
