//! Consumer groups: joining, leaving, committed offsets.

mod answer;

use std::sync::Arc;

use highwater_net::metrics::Metrics;
use highwater_operations::{
    self as ops, Asker, Dialect, Heartbeat, OffsetToCommit, Stability, Subscription, within,
};
use highwater_proto::wire::Wire;
use highwater_proto::{ApiError, CollectTree as _, PartitionIndex, Reason, TopicIdPartition, v1};
use prost::Message as _;
use tonic::{Request, Response, Status};

use super::decode::{caller, partition, partitions, topic_id};
use super::encode::{self, item_error};

/// The message sent to each connection that shares its member id with another one.
const SHARED_ID: &str = "another connection uses this member id, so both read the same partitions \
                         and records are processed twice; generate a random UUID as the member id \
                         of each process";

/// The groups service.
#[derive(Clone)]
pub(crate) struct Groups {
    pub(crate) groups: ops::Groups,
    pub(crate) metrics: Arc<Metrics>,
}

impl Groups {
    /// The error of one item, counted.
    pub(crate) fn error(&self, method: &str, error: ApiError) -> v1::Error {
        item_error(&self.metrics, method, error)
    }

    fn results(
        &self,
        method: &str,
        partitions: impl Iterator<Item = Option<v1::TopicPartition>>,
        results: Vec<Result<(), ApiError>>,
    ) -> Vec<v1::CommittedOffsetResult> {
        let result = |(partition, result): (_, Result<(), ApiError>)| v1::CommittedOffsetResult {
            partition,
            error: result.err().map(|error| self.error(method, error)),
        };
        partitions.zip(results).map(result).collect()
    }
}

/// Partitions that are named by their topics' ids.
fn identities(named: &[v1::TopicPartitions]) -> Result<Vec<TopicIdPartition>, ApiError> {
    let mut partitions = Vec::new();
    for of_topic in named {
        let topic = topic_id(&of_topic.topic_id)?;
        let indexes = of_topic.partitions.iter().copied().map(PartitionIndex);
        partitions.extend(indexes.map(|index| TopicIdPartition { topic, index }));
    }
    Ok(partitions)
}

fn task_report(request: &v1::HeartbeatRequest) -> ops::TaskReport {
    let wanted = request.subscription.as_ref();
    let stages = wanted
        .iter()
        .flat_map(|wanted| &wanted.stages)
        .map(|stage| {
            let names = stage.topics.iter().cloned().collect_tree();
            (
                stage.name.clone(),
                ops::Stage::new(names, stage.format, stage.keeps_state),
            )
        });
    let lag =
        |state: &v1::TaskState| ((state.stage.clone(), state.partition), state.behind_records);
    ops::TaskReport {
        stages: stages.collect(),
        standbys: wanted.map_or(0, |wanted| wanted.standbys),
        lags: request.task_states.iter().map(lag).collect(),
    }
}

fn subscription(wanted: &v1::Subscription) -> Subscription {
    let regex = &wanted.topic_regex;
    Subscription {
        readable: None,
        names: wanted.topics.iter().cloned().collect_tree(),
        regex: (!regex.is_empty()).then(|| regex.clone()),
    }
}

pub(super) fn offset_to_commit(offset: &v1::OffsetToCommit) -> OffsetToCommit<'_> {
    OffsetToCommit {
        partition: partition(offset.partition.as_ref()),
        offset: offset.offset,
        leader_epoch: offset.leader_epoch,
        metadata: &offset.metadata,
    }
}

impl Groups {
    pub(crate) async fn heartbeat(
        &self,
        request: Request<v1::HeartbeatRequest>,
    ) -> Result<Response<v1::HeartbeatResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        let beat = Heartbeat {
            group: &request.group_id,
            member: &request.member_id,
            epoch: request.member_epoch,
            instance: &request.instance_id,
            client_id: &request.client_id,
            dialect: Dialect::Native,
            rack: &request.rack,
            session_timeout_ms: request.session_timeout_ms,
            rebalance_timeout_ms: request.rebalance_timeout_ms,
            subscription: request.subscription.as_ref().map(subscription),
            assignor: &request.assignor,
            tasks: task_report(&request),
            owned: identities(&request.owned)?,
            paused: identities(&request.paused)?,
            max_wait_ms: request.max_wait_ms,
            bytes: request.encoded_len(),
        };
        let membership = self.groups.heartbeat(&caller, beat).await?;
        let assignment = membership.assignment.map(|partitions| v1::Assignment {
            partitions: self.name_partitions(&partitions),
        });
        let (group, member) = (request.group_id.into(), request.member_id.into());
        let warning = self
            .groups
            .is_id_shared(&group, &member)
            .then_some(SHARED_ID);
        Ok(Response::new(v1::HeartbeatResponse {
            warning: warning.unwrap_or_default().to_owned(),
            member_epoch: membership.epoch,
            heartbeat_interval_ms: membership.heartbeat_interval_ms,
            assignment,
            session_timeout_ms: membership.session_timeout_ms,
            standbys: membership
                .standbys
                .into_iter()
                .map(|(stage, partition)| v1::Task { stage, partition })
                .collect(),
        }))
    }

    pub(crate) async fn commit_offsets(
        &self,
        request: Request<v1::CommitOffsetsRequest>,
    ) -> Result<Response<v1::CommitOffsetsResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        let asker = Asker {
            group: &request.group_id,
            member: &request.member_id,
            epoch: request.member_epoch,
            bytes: request.encoded_len(),
        };
        let offsets = request.offsets.iter().map(offset_to_commit).collect();
        let results = self.groups.commit(&caller, asker, offsets).await?;
        let named = request.offsets.into_iter().map(|offset| offset.partition);
        Ok(Response::new(v1::CommitOffsetsResponse {
            results: self.results("CommitOffsets", named, results),
        }))
    }

    pub(crate) async fn fetch_offsets(
        &self,
        request: Request<v1::FetchOffsetsRequest>,
    ) -> Result<Response<v1::FetchOffsetsResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        let asker = Asker {
            group: &request.group_id,
            member: &request.member_id,
            epoch: request.member_epoch,
            bytes: request.encoded_len(),
        };
        let named = partitions(&request.partitions);
        let named = (!named.is_empty()).then_some(&named[..]);
        let found = self
            .groups
            .committed(&caller, asker, named, Stability::Awaited)
            .await?;
        // Consumers name their partitions. Tools ask for all, and must not hang with a transaction.
        if named.is_some() && !found.unstable.is_empty() {
            let message = "an unfinished transaction may commit newer offsets: try again, or see \
                           `highwater transaction list`";
            return Err(ApiError::new(Reason::UnstableOffsetCommit, message).into());
        }
        let unstable = self.name_partitions(&Vec::from_iter(found.unstable));
        let offsets = found.offsets.into_iter().enumerate().map(|(at, found)| {
            let asked = request.partitions.get(at).cloned();
            match found {
                Ok((partition, found)) => {
                    let named = asked.unwrap_or_else(|| self.name_partition(partition));
                    answer::offset(named, found)
                }
                Err(error) => v1::CommittedOffset {
                    error: Some(self.error("FetchOffsets", error)),
                    ..answer::offset(asked.unwrap_or_default(), None)
                },
            }
        });
        let offsets = offsets.collect();
        Ok(Response::new(v1::FetchOffsetsResponse {
            offsets,
            unstable,
            loss_epoch: found.loss_epoch,
        }))
    }

    pub(crate) async fn delete_offsets(
        &self,
        request: Request<v1::DeleteOffsetsRequest>,
    ) -> Result<Response<v1::DeleteOffsetsResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        let asker = Asker {
            group: &request.group_id,
            member: "",
            epoch: 0,
            bytes: request.encoded_len(),
        };
        let named = partitions(&request.partitions);
        let results = self.groups.delete_offsets(&caller, asker, &named).await?;
        drop(named);
        let named = request.partitions.into_iter().map(Some);
        Ok(Response::new(v1::DeleteOffsetsResponse {
            results: self.results("DeleteOffsets", named, results),
        }))
    }

    pub(crate) async fn describe_groups(
        &self,
        request: Request<v1::DescribeGroupsRequest>,
    ) -> Result<Response<v1::DescribeGroupsResponse>, Status> {
        let caller = caller(&request)?;
        let group_ids = request.into_inner().group_ids;
        let most = self.groups.coordinators.config.groups.max_items;
        within(group_ids.len(), "groups", "groups.max_items", most)?;
        let mut groups = Vec::with_capacity(group_ids.len());
        for group_id in group_ids {
            groups.push(match self.groups.describe(&caller, &group_id).await {
                Ok(group) => self.groups.description(group).encode(),
                Err(error) => v1::DescribedGroup {
                    group_id,
                    error: Some(self.error("DescribeGroups", error)),
                    ..v1::DescribedGroup::default()
                },
            });
        }
        Ok(Response::new(v1::DescribeGroupsResponse { groups }))
    }

    pub(crate) async fn list_groups(
        &self,
        request: Request<v1::ListGroupsRequest>,
    ) -> Result<Response<v1::ListGroupsResponse>, Status> {
        let list = self.groups.list(&caller(&request)?).await?;
        let groups = list.groups.into_iter();
        Ok(Response::new(v1::ListGroupsResponse {
            groups: groups
                .map(|group| ops::group_summary(group).encode())
                .collect(),
            broker_id: self.groups.coordinators.partitions.me().0,
            elsewhere: encode::elsewhere(&list.elsewhere),
        }))
    }

    pub(crate) async fn delete_group(
        &self,
        request: Request<v1::DeleteGroupRequest>,
    ) -> Result<Response<v1::DeleteGroupResponse>, Status> {
        let caller = caller(&request)?;
        let group = request.into_inner().group_id;
        self.groups.delete(&caller, &group).await?;
        Ok(Response::new(v1::DeleteGroupResponse {}))
    }
}
