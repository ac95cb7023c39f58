//! A topic with its partitions and replicas.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Finding;
use crate::loss::Losses;
use crate::wire::{Wire, enumerations, records};
use crate::{ApiError, Offset, TopicId, v1};

/// A topic in detail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicDescription {
    /// Name.
    pub name: String,
    /// Id of the topic. A topic that is recreated under the same name gets a new id.
    pub id: TopicId,
    /// Number of replicas that each partition should have.
    pub replication_factor: u32,
    /// The effective configs, by their Kafka names.
    pub configs: BTreeMap<String, String>,
    /// The partitions by number.
    pub partitions: Vec<PartitionDescription>,
    /// The origin and meaning of each of `configs`.
    pub config_details: BTreeMap<String, ConfigDetails>,
}

/// The origin and meaning of a topic's config.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigDetails {
    /// Whether it is set on the topic. Otherwise it has its default.
    pub is_override: bool,
    /// What it means, with its unit.
    pub documentation: String,
}

/// A partition in detail.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct PartitionDescription {
    /// Number of the partition, from 0.
    pub partition: u32,
    /// Id of the broker that leads it. `None` during an election, and while too few replicas are
    /// up.
    pub leader: Option<u32>,
    /// Grows with each election of a leader.
    pub leader_epoch: u64,
    /// Ids of the brokers with a replica.
    pub replicas: Vec<u32>,
    /// Ids of the brokers whose replica keeps up with the leader, including the leader. Empty if
    /// the leader is unknown.
    #[cfg_attr(feature = "serde", serde(rename = "in_sync"))]
    pub in_sync_replicas: Vec<u32>,
    /// Offset of the first record that the partition still holds.
    #[cfg_attr(feature = "serde", serde(rename = "log_start_offset"))]
    pub start: Offset,
    /// Offset after the last committed record, which the next record gets.
    #[cfg_attr(feature = "serde", serde(rename = "high_watermark"))]
    pub end: Offset,
    /// Present if the offsets from this one to `end` hold no committed record, as after an aborted
    /// transaction. See [`end_of_records`](Self::end_of_records).
    #[cfg_attr(feature = "serde", serde(skip))]
    pub trailing_gap_start: Option<Offset>,
    /// Size of the partition's log in bytes, on one broker.
    pub log_bytes: u64,
    /// Why its log cannot be used, or why the offsets may not be those of the partition.
    #[cfg_attr(feature = "serde", serde(serialize_with = "super::json::message"))]
    pub error: Option<ApiError>,
    /// The replica on the broker that described the partition, if it has one.
    #[cfg_attr(
        feature = "serde",
        serde(
            rename = "compaction",
            serialize_with = "super::json::compaction",
            skip_serializing_if = "super::json::lacks_compaction"
        )
    )]
    pub replica: Option<ReplicaDescription>,
    /// What object storage holds of it, if anything.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "Option::is_none"))]
    pub remote: Option<RemoteDescription>,
    /// The offsets that it has skipped because their records may be lost.
    #[cfg_attr(
        feature = "serde",
        serde(
            rename = "skipped",
            serialize_with = "super::json::losses",
            skip_serializing_if = "Losses::is_empty"
        )
    )]
    pub losses: Losses,
}

/// What object storage holds of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct RemoteDescription {
    /// It holds the records from the partition's start up to this offset.
    #[cfg_attr(feature = "serde", serde(rename = "end_offset"))]
    pub end: Offset,
    /// An estimate of their bytes.
    pub bytes: u64,
    /// The broker that described the partition has the records from here on on its own disk.
    #[cfg_attr(feature = "serde", serde(rename = "local_start_offset"))]
    pub local_start: Offset,
}

/// A replica, as its broker sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaDescription {
    /// Whether it leads, follows or has failed.
    pub state: ReplicaState,
    /// What is wrong with it, and the repair that is under way or possible.
    pub finding: Option<Finding>,
    /// The first offset that the replica does not know to be committed.
    pub high_watermark: Offset,
    /// The largest timestamp of its records, in milliseconds since the Unix epoch.
    pub newest_timestamp_ms: Option<i64>,
    /// Time since it last knew a leader. `None` if it knows one, or has failed.
    pub leaderless_for: Option<Duration>,
    /// `None` if the topic is not compacted, or the cleaner has not looked at the replica yet.
    pub compaction: Option<CompactionStatus>,
    /// Compaction may have removed the tombstones below this offset.
    pub deletes_expired_below: Offset,
    /// Where an open transaction holds back readers of committed records. `None` if none does.
    pub last_stable_offset: Option<Offset>,
    /// The producer id of that transaction.
    pub blocking_producer_id: Option<i64>,
}

/// The part that a replica has in its partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReplicaState {
    /// It is assigned to its broker and has not started yet.
    Starting,
    /// It knows no leader: it looks for one, or has not needed one yet.
    Leaderless,
    /// It follows a leader.
    Following,
    /// It was elected and is about to serve.
    Opening,
    /// It leads and serves.
    Leading,
    /// It failed or is damaged: it takes no records and does not vote.
    Failed,
    /// The broker named a state that this version of the client does not know.
    Unknown,
}

/// How far a replica is compacted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct CompactionStatus {
    /// What the cleaner does or waits for, such as `CLEAN`, `CLEANING` or `FAILED`.
    pub code: String,
    /// The same for people, with advice.
    pub message: String,
    /// Below this offset no key occurs twice.
    pub clean_offset: Offset,
    /// Estimated bytes from that offset on.
    pub dirty_bytes: u64,
    /// Ids of the brokers whose replicas must clean further before tombstones can expire. Only the
    /// leader knows them.
    #[cfg_attr(feature = "serde", serde(skip))]
    pub awaited_brokers: Vec<u32>,
}

/// Stored entries that one replica cannot read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamagedRange {
    /// Topic.
    pub topic: String,
    /// Partition.
    pub partition: u32,
    /// The first offset.
    pub start_offset: u64,
    /// The offset after the last. Equal to the first if the entries hold no records.
    pub end_offset: u64,
    /// What was found, for a person.
    pub reason: String,
}

impl TopicDescription {
    /// Number of records that the partitions hold together. It is a difference of offsets, so
    /// records that were aborted or compacted count too. Offsets that a loss has skipped do not.
    #[must_use]
    pub fn records(&self) -> u64 {
        let partitions = self.partitions.iter();
        partitions.map(PartitionDescription::records).sum()
    }

    /// Whether a config is set on the topic.
    #[must_use]
    pub fn overrides(&self, config: &str) -> bool {
        let details = self.config_details.get(config);
        details.is_some_and(|details| details.is_override)
    }
}

impl PartitionDescription {
    /// Number of records that it holds, as in [`TopicDescription::records`].
    #[must_use]
    pub fn records(&self) -> u64 {
        self.losses.records_in(self.start.0..self.end.0)
    }

    /// The offset after the last record that a consumer gets. A group's lag counts up to here.
    #[must_use]
    pub fn end_of_records(&self) -> Offset {
        self.trailing_gap_start.unwrap_or(self.end)
    }

    /// The compaction of the replica that described it.
    #[must_use]
    pub fn compaction(&self) -> Option<&CompactionStatus> {
        self.replica.as_ref()?.compaction.as_ref()
    }

    /// Whether a reader that has the records before `offset` may miss deletes of their keys,
    /// because compaction has had the right to remove tombstones from there on.
    #[must_use]
    pub fn may_miss_deletes(&self, offset: Offset) -> bool {
        let mut replica = self.replica.iter();
        replica.any(|it| (1..it.deletes_expired_below.0).contains(&offset.0))
    }
}

records! {
    PartitionDescription as v1::PartitionDescription {
        partition, leader: leader_broker_id, leader_epoch, replicas: replica_broker_ids,
        in_sync_replicas: in_sync_broker_ids, start: log_start_offset, end: high_watermark,
        trailing_gap_start: end_of_records, log_bytes, error, replica, remote, losses
    }
    RemoteDescription as v1::RemoteDescription {
        end: end_offset, bytes, local_start: local_start_offset
    }
    ReplicaDescription as v1::ReplicaDescription {
        state: standing, finding, high_watermark, newest_timestamp_ms,
        leaderless_for: leaderless_ms, compaction, deletes_expired_below, last_stable_offset,
        blocking_producer_id
    }
    CompactionStatus as v1::CompactionStatus {
        code, message, clean_offset, dirty_bytes, awaited_brokers: awaited_broker_ids
    }
    DamagedRange as v1::DamagedRange { topic, partition, start_offset, end_offset, reason }
}

enumerations! {
    ReplicaState as v1::ReplicaStanding {
        Starting, Leaderless, Following, Opening, Leading, Failed, Unknown: Unspecified
    } else |_| Ok(ReplicaState::Unknown);
}

/// The message has one list for `configs` and `config_details`.
impl Wire<v1::DescribeTopicResponse> for TopicDescription {
    fn encode(&self) -> v1::DescribeTopicResponse {
        let mut configs = Vec::new();
        for (name, value) in &self.configs {
            let source = if self.overrides(name) {
                v1::ConfigSource::Topic
            } else {
                v1::ConfigSource::Default
            };
            let details = self.config_details.get(name);
            configs.push(v1::TopicConfig {
                name: name.clone(),
                value: value.clone(),
                source: source.into(),
                documentation: details.map_or_else(String::new, |it| it.documentation.clone()),
            });
        }
        v1::DescribeTopicResponse {
            name: self.name.clone(),
            topic_id: self.id.encode(),
            replication_factor: self.replication_factor,
            configs,
            partitions: self.partitions.encode(),
        }
    }

    fn decode(topic: v1::DescribeTopicResponse) -> Result<Self, String> {
        let mut configs = BTreeMap::new();
        let mut config_details = BTreeMap::new();
        for config in topic.configs {
            let details = ConfigDetails {
                is_override: config.source() == v1::ConfigSource::Topic,
                documentation: config.documentation,
            };
            config_details.insert(config.name.clone(), details);
            configs.insert(config.name, config.value);
        }
        Ok(Self {
            name: topic.name,
            id: Wire::decode(topic.topic_id)?,
            replication_factor: topic.replication_factor,
            configs,
            config_details,
            partitions: Wire::decode(topic.partitions)?,
        })
    }
}
