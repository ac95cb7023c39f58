//! Describes a topic and its replicas on this broker.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_cluster::api_error;
use highwater_cluster::unexpected;
use highwater_consensus::machine::{Refusal, Timestamp};
use highwater_consensus::{self as raft, ReplicaId, ShardOperation};
use highwater_controller::{Partition, Topic};
use highwater_machines::{self as replica, HostedPartition, PartitionName, unknown_topic};
use highwater_net::access::{Caller, Permission, Resource};
use highwater_net::health::Health;
use highwater_partition::{
    Command, PartitionRole, ProducerLimits, ProducerSummary, Response, State, compaction,
};
use highwater_proto::description::{
    CompactionStatus, ConfigDetails, PartitionDescription, RemoteDescription, ReplicaDescription,
    ReplicaState, TopicDescription,
};
use highwater_proto::loss::Losses;
use highwater_proto::task::{join_all, spawn_blocking};
use highwater_proto::v1::ConfigDetail;
use highwater_proto::{ApiError, CollectTree as _, Offset, PartitionIndex, Reason, boxed};
use highwater_storage::LogId;
use highwater_topic::config_keys;
use tokio::time::Instant;

use super::Topics;
use crate::findings::{describe_finding, too_many_producers};
use crate::metadata::{Sources, broker_numbers, replica_brokers, with_sources};
use crate::queues::retention_finding;
use crate::{named, within};

/// Bounds the memory of a response, in which the documented configs of a topic take several KiB.
const MAX_TOPICS: usize = 1000;
/// Memory of a question to a partition, for the mailbox.
const QUESTION_BYTES: usize = 64;

impl Topics {
    /// Waits briefly until this broker knows all acknowledged changes.
    #[boxed]
    pub async fn catch_up(&self) {
        self.controller.catch_up().await;
    }

    /// A topic as this broker knows it, for a caller with this permission on it.
    ///
    /// # Errors
    /// Missing permission; `UNKNOWN_TOPIC_OR_PARTITION`.
    pub fn find(
        &self,
        caller: &Caller,
        permission: Permission,
        name: &str,
    ) -> Result<Arc<Topic>, ApiError> {
        caller.may(permission, Resource::Topic(name))?;
        let topic = self.partitions.cluster.image().topic_named(name).cloned();
        topic.ok_or_else(|| unknown_topic(name))
    }

    /// The size in bytes of each log on this broker, by topic name and partition.
    ///
    /// # Errors
    /// The caller lacks permission.
    pub fn log_sizes(
        &self,
        caller: &Caller,
    ) -> Result<BTreeMap<String, BTreeMap<PartitionIndex, u64>>, ApiError> {
        caller.may(Permission::Describe, Resource::Cluster)?;
        let mut topics = BTreeMap::<_, BTreeMap<_, _>>::new();
        for here in self.partitions.hosted.load().iter() {
            topics
                .entry(here.topic.name.clone())
                .or_default()
                .insert(here.index, here.log.size().bytes);
        }
        Ok(topics)
    }

    /// The idempotent producers that a partition remembers, by id. A follower answers with what it
    /// has applied, as in Kafka.
    ///
    /// # Errors
    /// Those of `named::partition`; `NOT_LEADER_OR_FOLLOWER`.
    #[boxed]
    pub async fn producers<'a>(
        &'a self,
        caller: &Caller,
        partition: PartitionName<'a>,
    ) -> Result<Vec<ProducerSummary>, ApiError> {
        let here = named::partition(&self.partitions, caller, Permission::Read, partition)?;
        let by = Instant::now() + self.config.requests.timeout();
        match here
            .execute(Command::ListProducers, QUESTION_BYTES, by)
            .await
        {
            Ok(Response::Producers(producers)) => Ok(producers),
            Ok(_) => Err(unexpected()),
            Err(replica::Error::Refused(refusal @ Refusal::NotLeader { .. })) => {
                let applied = tokio::time::timeout_at(by, applied_producers(&here)).await;
                applied
                    .ok()
                    .flatten()
                    .ok_or_else(|| api_error::of_raft(&refusal))
            }
            Err(error) => Err(api_error::of_replica(error)),
        }
    }

    /// Describes a topic. With `as_known_here` the result may be stale. The internal topic for
    /// committed offsets can be described too, although it cannot be listed or changed.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_OR_PARTITION`; those of the controller if it is asked.
    #[boxed]
    pub async fn describe(
        &self,
        caller: &Caller,
        name: &str,
        as_known_here: bool,
        needs_configs: bool,
    ) -> Result<TopicDescription, ApiError> {
        caller.may(Permission::Describe, Resource::Topic(name))?;
        if needs_configs {
            caller.may(Permission::DescribeConfigs, Resource::Topic(name))?;
        }
        if !as_known_here {
            self.controller.newest_image(caller.deadline()).await?;
        }
        let image = self.partitions.cluster.image();
        let topic = image.any_topic_named(name);
        let topic = Arc::clone(topic.ok_or_else(|| unknown_topic(name))?);
        Ok(self
            .describe_found(caller, topic, ConfigDetail::Documented)
            .await)
    }

    /// Describes those of the named topics that exist and that the caller may describe, by name.
    ///
    /// # Errors
    /// `LIMIT_EXCEEDED` for too many names; those of the controller if it is asked.
    #[boxed]
    pub async fn describe_many(
        &self,
        caller: &Caller,
        names: &[String],
        as_known_here: bool,
        configs: ConfigDetail,
    ) -> Result<Vec<TopicDescription>, ApiError> {
        within(names.len(), "topics", "DescribeTopics", MAX_TOPICS)?;
        if !as_known_here {
            self.controller.newest_image(caller.deadline()).await?;
        }
        let image = self.partitions.cluster.image();
        let names: BTreeSet<&String> = names.iter().collect_tree();
        let mut descriptions = Vec::new();
        for name in names {
            if caller.can(Permission::Describe, Resource::Topic(name))
                && let Some(topic) = image.any_topic_named(name)
            {
                descriptions.push(self.describe_found(caller, Arc::clone(topic), configs));
            }
        }
        Ok(join_all(descriptions).await)
    }

    #[boxed]
    async fn describe_found(
        &self,
        caller: &Caller,
        topic: Arc<Topic>,
        configs: ConfigDetail,
    ) -> TopicDescription {
        self.open_sole_replicas(&topic).await;
        let limits = self.partitions.hosted.producer_budget().limits();
        let mut partitions: Vec<_> = with_sources(&self.partitions, |sources| {
            let partitions = topic.numbered();
            partitions
                .map(|(index, partition)| {
                    let here = sources.hosted.replica(topic.id, index);
                    let here = here.map(AsRef::as_ref);
                    let placed = partition.replica_on(self.partitions.me());
                    let replica =
                        placed.map(|placed| replica(here, &self.health, &limits, placed.id));
                    PartitionDescription {
                        replica,
                        ..describe(sources, index, partition, here)
                    }
                })
                .collect()
        });
        self.find_ends_of_records(&topic, &mut partitions).await;
        let mut described = TopicDescription {
            name: topic.name.clone(),
            id: topic.id,
            replication_factor: topic.replication_factor,
            configs: BTreeMap::new(),
            config_details: BTreeMap::new(),
            partitions,
        };
        if configs != ConfigDetail::Omitted
            && caller.can(Permission::DescribeConfigs, Resource::Topic(&topic.name))
        {
            add_configs(&mut described, &topic, configs);
        }
        described
    }

    async fn find_ends_of_records(&self, topic: &Topic, partitions: &mut [PartitionDescription]) {
        let hosted = self.partitions.hosted.load();
        let most = self.config.fetch.max_decompressed_bytes as usize;
        let me = Some(self.partitions.me().0);
        for partition in partitions.iter_mut().filter(|it| it.leader == me) {
            let here = hosted.replica(topic.id, PartitionIndex(partition.partition));
            let Some(log) = here.map(|here| Arc::clone(&here.log)) else {
                continue;
            };
            let high_watermark = highwater_storage::Offset(partition.end.0);
            if log.may_end_in_gap(high_watermark) {
                let end = spawn_blocking(move || log.end_of_lag(most)).await;
                let end = end.ok().filter(|end| *end < high_watermark);
                partition.trailing_gap_start = end.map(|end| Offset(end.0));
            }
        }
    }

    /// A sole replica that nobody has used since a crash or a repair shows its last records and its
    /// loss only once it leads.
    async fn open_sole_replicas(&self, topic: &Topic) {
        let hosted = self.partitions.hosted.load();
        let behind: Vec<_> = (topic.numbered())
            .filter_map(|(index, _)| hosted.replica(topic.id, index).cloned())
            .filter(|here| awaits_first_use(here))
            .collect();
        for here in &behind {
            here.elect_if_needed();
        }
        let by = Instant::now() + self.config.fetch.leader_wait();
        for here in behind {
            here.await_leader(by).await;
        }
    }
}

fn add_configs(described: &mut TopicDescription, topic: &Topic, detail: ConfigDetail) {
    for setting in config_keys::describe(&topic.overrides) {
        let documentation = if detail == ConfigDetail::Values {
            ""
        } else {
            setting.documentation
        };
        let details = ConfigDetails {
            is_override: setting.is_override,
            documentation: documentation.to_owned(),
        };
        let name = setting.name.to_owned();
        described.config_details.insert(name.clone(), details);
        described.configs.insert(name, setting.value);
    }
}

fn awaits_first_use(here: &HostedPartition) -> bool {
    let has_hidden_records = here.log.local_end() > Some(here.shared.high_watermark());
    here.is_sole_replica
        && here.shared.role().is_opening()
        && (has_hidden_records || here.reader.lost_tail().is_some())
}

/// The producers in the applied state of a replica, which need not lead.
async fn applied_producers(here: &HostedPartition) -> Option<Vec<ProducerSummary>> {
    let group = here.group;
    let asking = here
        .shards
        .ask(group, |answer| ShardOperation::Snapshot { group, answer });
    State::producers_in(&asking.await.ok()??, Timestamp(raft::now_ms())).ok()
}

fn describe(
    sources: &Sources<'_>,
    index: PartitionIndex,
    partition: &Partition,
    here: Option<&HostedPartition>,
) -> PartitionDescription {
    let (leader, term) = sources.leaders.of(partition, here);
    let in_sync = leader.map_or_else(Vec::new, |_| sources.leaders.in_sync(partition));
    let has_failed = here.is_some_and(|here| here.shared.role() == PartitionRole::Quarantined);
    PartitionDescription {
        partition: index.0,
        leader: leader.map(u32::from),
        leader_epoch: term.0,
        replicas: broker_numbers(&replica_brokers(partition)),
        in_sync_replicas: broker_numbers(&in_sync),
        start: Offset(here.map_or(0, |here| here.log.start().0)),
        end: Offset(here.map_or(0, |here| here.shared.high_watermark().0)),
        trailing_gap_start: None,
        log_bytes: here.map_or(0, |here| here.log.size().bytes),
        remote: here.and_then(remote),
        losses: here.map_or_else(Losses::default, |here| Losses::clone(&here.shared.losses())),
        error: (has_failed.then(quarantined)).or_else(|| leader.is_none().then(leaderless)),
        replica: None,
    }
}

fn remote(here: &HostedPartition) -> Option<RemoteDescription> {
    let (start, remote) = (here.log.start(), here.shared.remote());
    (remote.end() > start).then(|| RemoteDescription {
        end: Offset(remote.end().0),
        bytes: remote.bytes(start),
        local_start: Offset(here.log.start_on_disk().0),
    })
}

/// The replica that is assigned to this broker.
fn replica(
    here: Option<&HostedPartition>,
    health: &Health,
    limits: &ProducerLimits,
    id: ReplicaId,
) -> ReplicaDescription {
    let finding = health.finding_of(LogId(id.0));
    let Some(here) = here else {
        return ReplicaDescription {
            state: match finding {
                Some(_) => ReplicaState::Failed,
                None => ReplicaState::Starting,
            },
            finding: finding.map(describe_finding),
            compaction: None,
            deletes_expired_below: Offset(0),
            high_watermark: Offset(0),
            last_stable_offset: None,
            blocking_producer_id: None,
            newest_timestamp_ms: None,
            leaderless_for: None,
        };
    };
    let state = match here.shared.role() {
        PartitionRole::Serving { .. } => ReplicaState::Leading,
        PartitionRole::Opening { .. } => ReplicaState::Opening,
        PartitionRole::Following {
            leader: Some(_), ..
        } => ReplicaState::Following,
        PartitionRole::Following { leader: None, .. } => ReplicaState::Leaderless,
        PartitionRole::Quarantined => ReplicaState::Failed,
    };
    let (newest, high_watermark) = (here.log.local_max_timestamp(), here.shared.high_watermark());
    let stable = here.shared.last_stable_offset();
    let oldest = here
        .shared
        .transactions()
        .open
        .first()
        .map(|it| it.producer.id);
    let refusal = here.shared.producer_refusal(limits);
    let finding = finding.or_else(|| health.damaged_ranges_of(LogId(id.0)));
    let finding = finding.or_else(|| refusal.map(too_many_producers));
    let finding = finding.or_else(|| retention_finding(here));
    let blocking_producer = oldest.filter(|_| stable < high_watermark);
    ReplicaDescription {
        state,
        finding: finding.map(describe_finding),
        compaction: here.shared.compaction().as_deref().map(compaction_status),
        deletes_expired_below: Offset(here.shared.delete_horizon().expired_below().0),
        high_watermark: Offset(high_watermark.0),
        last_stable_offset: blocking_producer.map(|_| Offset(stable.0)),
        blocking_producer_id: blocking_producer.map(i64::from),
        newest_timestamp_ms: newest.filter(|newest| *newest >= 0),
        leaderless_for: here.shared.leaderless_for(),
    }
}

fn compaction_status(status: &compaction::Status) -> CompactionStatus {
    CompactionStatus {
        code: status.activity.code().to_owned(),
        message: status.to_string(),
        clean_offset: Offset(status.clean_offset.0),
        dirty_bytes: status.dirty_bytes,
        awaited_brokers: status.awaited_brokers.iter().map(|id| id.0).collect(),
    }
}

fn leaderless() -> ApiError {
    ApiError::new(
        Reason::LeaderNotAvailable,
        "the partition has no leader, so its offsets are not known; see `highwater topic explain`",
    )
}

fn quarantined() -> ApiError {
    ApiError::new(
        Reason::StorageError,
        "the partition's log failed or is corrupt: it takes no records; see the broker's health",
    )
}
