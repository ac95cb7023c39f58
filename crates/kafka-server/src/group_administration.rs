//! ListGroups, DescribeGroups, ConsumerGroupDescribe, ShareGroupDescribe and DeleteGroups.

use std::collections::BTreeSet;

use highwater_kafka::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, ConsumerProtocolTopicPartitions,
    PROTOCOL_TYPE,
};
use highwater_kafka::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DeletableGroupResult,
    DeleteGroupsRequest, DeleteGroupsResponse, DescribeGroupsRequest, DescribeGroupsResponse,
    DescribedAssignment, DescribedConsumerGroup, DescribedConsumerGroupMember, DescribedGroup,
    DescribedGroupMember, DescribedShareGroup, DescribedShareGroupMember, DescribedTopicPartitions,
    ListGroupsRequest, ListGroupsResponse, ListedGroup, ShareGroupDescribeRequest,
    ShareGroupDescribeResponse,
};
use highwater_net::access::{Permission, Resource};
use highwater_operations::classic::Phase;
use highwater_operations::{
    ClassicBytes, GroupKind, GroupState, GroupSummary, GroupView, Groups, MemberState, MemberView,
};
use highwater_proto::{ApiError, CollectTree as _, Reason, TopicIdPartition};

use super::call::Call;
use super::consumer_groups::by_topic;
use super::items;

/// The first DescribeGroups that reports an unknown group as an error (KIP-1043).
const REPORTS_UNKNOWN_GROUP: i16 = 6;
/// The values of `member_type`.
const CLASSIC_MEMBER: i8 = 0;
const CONSUMER_MEMBER: i8 = 1;
/// The epoch of a static member that has left temporarily.
const AWAY_EPOCH: i32 = -2;

pub(super) async fn list(
    groups: &Groups,
    call: &Call,
    request: ListGroupsRequest,
) -> ListGroupsResponse {
    let passes = |filter: &[String], name: &str| {
        filter.is_empty() || filter.iter().any(|one| one.eq_ignore_ascii_case(name))
    };
    let mut response = ListGroupsResponse::default();
    match groups.list(&call.caller).await {
        // Clients add up the lists of all brokers, and would miss groups without noticing.
        Ok(list) if list.elsewhere.iter().any(|(_, leader)| leader.is_none()) => {
            let message = "some groups have no coordinator at the moment: try again";
            let error = ApiError::new(Reason::CoordinatorLoadInProgress, message);
            response.error_code = call.code(&error);
        }
        Ok(list) => response.groups.extend(list.groups.iter().map(listed)),
        Err(error) => response.error_code = call.code(&error),
    }
    response.groups.retain(|group| {
        passes(&request.states_filter, &group.group_state)
            && passes(&request.types_filter, &group.group_type)
    });
    response
}

fn listed(group: &GroupSummary) -> ListedGroup {
    let group_type = match group.kind {
        GroupKind::Consumer => "consumer",
        GroupKind::Simple | GroupKind::Classic(_) => "classic",
        GroupKind::Share { .. } => "share",
    };
    ListedGroup {
        group_id: group.id.to_string(),
        protocol_type: protocol_type(&group.kind).to_owned(),
        group_state: state_name(&group.kind, group.state).to_owned(),
        group_type: group_type.to_owned(),
    }
}

/// Describes consumer groups of both protocols, so that tools from before KIP-848 see all of them.
pub(super) async fn describe(
    groups: &Groups,
    call: &Call,
    request: DescribeGroupsRequest,
) -> DescribeGroupsResponse {
    let mut response = DescribeGroupsResponse::default();
    for group_id in items::distinct(request.groups, String::clone) {
        let mut described = DescribedGroup::default();
        let found = groups.describe(&call.caller, &group_id).await;
        match found.and_then(unless_shared) {
            Ok(group) => described = as_classic(groups, group),
            Err(error) => {
                let is_unknown = error.reason == Reason::GroupIdNotFound;
                if is_unknown {
                    described.group_state = "Dead".to_owned();
                }
                if !is_unknown || call.version >= REPORTS_UNKNOWN_GROUP {
                    described.error_code = call.code(&error);
                    described.error_message = Some(error.message);
                }
            }
        }
        let is_asked = request.include_authorized_operations;
        response.groups.push(DescribedGroup {
            authorized_operations: call.authorized_operations(is_asked, Resource::Group(&group_id)),
            group_id,
            ..described
        });
    }
    response
}

/// The requests for consumer groups do not find a share group.
fn unless_shared(group: GroupView) -> Result<GroupView, ApiError> {
    if !matches!(group.kind, GroupKind::Share { .. }) {
        return Ok(group);
    }
    let message = format!(
        "group {} is a share group: use ShareGroupDescribe",
        group.id
    );
    Err(ApiError::new(Reason::GroupIdNotFound, message))
}

fn as_classic(groups: &Groups, group: GroupView) -> DescribedGroup {
    let state = match (&group.kind, group.state) {
        (GroupKind::Consumer, GroupState::Reconciling) => "CompletingRebalance",
        (kind, state) => state_name(kind, state),
    };
    let members = group.members.into_iter().map(|member| {
        let bytes = match group.kind {
            GroupKind::Consumer => consumer_bytes(groups, &member),
            _ => member.classic.unwrap_or_default(),
        };
        DescribedGroupMember {
            member_id: member.id.to_string(),
            group_instance_id: member.instance.as_deref().map(str::to_owned),
            client_id: member.client_id,
            client_host: host(&member.client_host),
            member_metadata: bytes.metadata,
            member_assignment: bytes.assignment,
        }
    });
    DescribedGroup {
        group_state: state.to_owned(),
        protocol_type: protocol_type(&group.kind).to_owned(),
        protocol_data: match group.state {
            GroupState::Stable => group.assignor,
            _ => String::new(),
        },
        members: members.collect(),
        ..DescribedGroup::default()
    }
}

/// The bytes that a classic consumer with this subscription and assignment would have.
fn consumer_bytes(groups: &Groups, member: &MemberView) -> ClassicBytes {
    let topics = assignment(groups, &member.assigned)
        .topic_partitions
        .into_iter();
    let topics = topics.map(|topic| ConsumerProtocolTopicPartitions {
        topic: topic.topic_name,
        partitions: topic.partitions,
    });
    let names = member.subscription.names.iter().cloned();
    let fits = "topic names were checked to have at most 249 bytes";
    ClassicBytes {
        metadata: ConsumerProtocolSubscription::bytes_of(names.collect()).expect(fits),
        assignment: ConsumerProtocolAssignment::bytes_of(topics.collect()).expect(fits),
    }
}

pub(super) async fn describe_consumers(
    groups: &Groups,
    call: &Call,
    request: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    let mut response = ConsumerGroupDescribeResponse::default();
    for group_id in items::distinct(request.group_ids, String::clone) {
        let found = groups.describe(&call.caller, &group_id).await;
        let found = found.and_then(unless_shared);
        let described = found.and_then(|group| as_consumers(groups, call, group));
        let described = described.unwrap_or_else(|error| DescribedConsumerGroup {
            error_code: call.code(&error),
            error_message: Some(error.message),
            ..DescribedConsumerGroup::default()
        });
        let is_asked = request.include_authorized_operations;
        response.groups.push(DescribedConsumerGroup {
            authorized_operations: call.authorized_operations(is_asked, Resource::Group(&group_id)),
            group_id,
            ..described
        });
    }
    response
}

fn as_consumers(
    groups: &Groups,
    call: &Call,
    group: GroupView,
) -> Result<DescribedConsumerGroup, ApiError> {
    if group.kind != GroupKind::Consumer {
        // Only this code makes clients fall back to DescribeGroups.
        let message = format!("group {} is a classic group: use DescribeGroups", group.id);
        return Err(ApiError::new(Reason::GroupIdNotFound, message));
    }
    check_topics(groups, call, &group)?;
    let member = |member: MemberView| DescribedConsumerGroupMember {
        member_id: member.id.to_string(),
        instance_id: member.instance.as_deref().map(str::to_owned),
        rack_id: member.rack,
        member_epoch: match member.state {
            MemberState::Away => AWAY_EPOCH,
            _ => epoch(member.epoch.0),
        },
        client_id: member.client_id,
        client_host: host(&member.client_host),
        subscribed_topic_names: member.subscription.names.into_iter().collect(),
        subscribed_topic_regex: member.subscription.regex,
        assignment: assignment(groups, &member.assigned),
        target_assignment: assignment(groups, &member.target),
        member_type: member
            .classic
            .as_ref()
            .map_or(CONSUMER_MEMBER, |_| CLASSIC_MEMBER),
    };
    Ok(DescribedConsumerGroup {
        group_state: state_name(&group.kind, group.state).to_owned(),
        group_epoch: epoch(group.epoch.0),
        assignment_epoch: epoch(group.epoch.0),
        assignor_name: group.assignor,
        members: group.members.into_iter().map(member).collect(),
        ..DescribedConsumerGroup::default()
    })
}

pub(super) async fn describe_shares(
    groups: &Groups,
    call: &Call,
    request: ShareGroupDescribeRequest,
) -> ShareGroupDescribeResponse {
    let mut response = ShareGroupDescribeResponse::default();
    for group_id in items::distinct(request.group_ids, String::clone) {
        let found = groups.describe_share_group(&call.caller, &group_id).await;
        let described = found.and_then(|group| as_shared(groups, call, group));
        let described = described.unwrap_or_else(|error| DescribedShareGroup {
            error_code: call.code(&error),
            error_message: Some(error.message),
            ..DescribedShareGroup::default()
        });
        let is_asked = request.include_authorized_operations;
        response.groups.push(DescribedShareGroup {
            authorized_operations: call.authorized_operations(is_asked, Resource::Group(&group_id)),
            group_id,
            ..described
        });
    }
    response
}

fn as_shared(
    groups: &Groups,
    call: &Call,
    group: GroupView,
) -> Result<DescribedShareGroup, ApiError> {
    check_topics(groups, call, &group)?;
    let member = |member: MemberView| DescribedShareGroupMember {
        member_id: member.id.to_string(),
        rack_id: member.rack,
        member_epoch: epoch(member.epoch.0),
        client_id: member.client_id,
        client_host: host(&member.client_host),
        subscribed_topic_names: member.subscription.names.into_iter().collect(),
        assignment: assignment(groups, &member.assigned),
    };
    Ok(DescribedShareGroup {
        group_state: state_name(&group.kind, group.state).to_owned(),
        group_epoch: epoch(group.epoch.0),
        assignment_epoch: epoch(group.epoch.0),
        assignor_name: group.assignor,
        members: group.members.into_iter().map(member).collect(),
        ..DescribedShareGroup::default()
    })
}

fn epoch(epoch: u64) -> i32 {
    i32::try_from(epoch).unwrap_or(i32::MAX)
}

/// Refuses a description that assigns a topic which the caller may not describe.
fn check_topics(groups: &Groups, call: &Call, group: &GroupView) -> Result<(), ApiError> {
    let members = group.members.iter();
    let partitions = members.flat_map(|member| member.assigned.iter().chain(&member.target));
    let topics: BTreeSet<_> = partitions.map(|partition| partition.topic).collect_tree();
    let names = topics.into_iter().map(|topic| groups.topic_name(topic));
    let mut existing = names.filter(|name| !name.is_empty());
    let checked = existing.try_for_each(|name| {
        call.caller
            .may(Permission::Describe, Resource::Topic(&name))
    });
    checked.map_err(|mut error| {
        // The refusal would name the topic.
        if !error.is_retriable() {
            let who = &call.caller.login().principal;
            error.message = format!(
                "{who} has no describe permission on a topic of the group: an administrator can \
                 grant it"
            );
        }
        error
    })
}

/// Sorted partitions by topic, without those of deleted topics.
fn assignment(groups: &Groups, partitions: &[TopicIdPartition]) -> DescribedAssignment {
    let topics = by_topic(partitions).map(|(topic, partitions)| DescribedTopicPartitions {
        topic_id: topic.0,
        topic_name: groups.topic_name(topic),
        partitions,
    });
    let existing = topics.filter(|topic| !topic.topic_name.is_empty());
    DescribedAssignment {
        topic_partitions: existing.collect(),
    }
}

pub(super) async fn delete(
    groups: &Groups,
    call: &Call,
    request: DeleteGroupsRequest,
) -> DeleteGroupsResponse {
    let mut response = DeleteGroupsResponse::default();
    for group_id in items::distinct(request.groups_names, String::clone) {
        let result = groups.delete(&call.caller, &group_id).await;
        response.results.push(DeletableGroupResult {
            group_id,
            error_code: call.result_code(&result),
            error_message: result.err().map(|error| error.message),
        });
    }
    response
}

fn protocol_type(kind: &GroupKind) -> &str {
    match kind {
        GroupKind::Simple => "",
        GroupKind::Consumer => PROTOCOL_TYPE,
        GroupKind::Classic(generation) => &generation.protocol_type,
        GroupKind::Share { .. } => "share",
    }
}

fn state_name(kind: &GroupKind, state: GroupState) -> &'static str {
    match (state, kind) {
        (GroupState::Empty, _) => "Empty",
        (GroupState::Stable, _) => "Stable",
        (GroupState::Reconciling, GroupKind::Classic(generation)) => match generation.phase {
            Phase::Completing => "CompletingRebalance",
            _ => "PreparingRebalance",
        },
        _ => "Reconciling",
    }
}

/// An IP address as Java prints it, which tools parse.
fn host(ip: &str) -> String {
    if ip.is_empty() {
        return String::new();
    }
    format!("/{ip}")
}
