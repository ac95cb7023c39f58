//! What the controller's log says, and its bytes: the messages of `controller_events.proto`.

use std::sync::Arc;

use bytes::Bytes;
use highwater_access::{Actor, Delta};
use highwater_consensus::{GroupId, ReplicaId};
use highwater_proto::internal::v1 as wire;
use highwater_proto::wire::{Wire, or_default, variants};
use highwater_proto::{BrokerId, PartitionIndex, ProducerId, TopicId};
use highwater_topic::config_keys::Overrides;
use prost::Message;
use uuid::Uuid;
use wire::controller_event::Event as WireEvent;

use super::backup::BackupEvent;
use super::erasure::ErasureEvent;
use super::feature::{FIRST_FEATURE_LEVEL, is_known_version};
use super::image::{Broker, BrokerState, Topic};
use super::partition::{Partition, Recovery, ReplicaAssignment};

/// A change of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Event {
    /// The cluster exists from now on.
    ClusterFounded { cluster_id: Uuid, balances: bool },
    /// What every broker must understand.
    FeatureLevelSet { level: u32 },
    /// A new or changed broker.
    BrokerRegistered(Broker),
    /// A topic.
    TopicCreated(Arc<Topic>),
    /// All overrides of a topic from now on.
    TopicConfigsAltered {
        topic_id: TopicId,
        overrides: Overrides,
    },
    /// Partitions that follow those of the topic.
    PartitionsAdded {
        topic_id: TopicId,
        partitions: Vec<Partition>,
    },
    /// A topic is gone.
    TopicDeleted { topic_id: TopicId },
    /// A broker holds nothing of a deleted topic any more.
    TopicDeletionReported { topic_id: TopicId, broker: BrokerId },
    /// Producer ids that are in use from now on.
    ProducerIdsGranted {
        first: ProducerId,
        count: u32,
        broker: BrokerId,
    },
    /// A reassignment starts.
    ReassignmentStarted {
        topic_id: TopicId,
        partition: PartitionIndex,
        target: Vec<ReplicaAssignment>,
    },
    /// A reassignment is cancelled.
    ReassignmentCancelled {
        topic_id: TopicId,
        partition: PartitionIndex,
    },
    /// A reassignment ends; `is_done`: it reached its target.
    ReassignmentEnded {
        topic_id: TopicId,
        partition: PartitionIndex,
        is_done: bool,
    },
    /// A broker holds nothing of a removed replica any more.
    ReplicaRemovalReported { replica: ReplicaId },
    /// A topic's new replication factor.
    ReplicationFactorSet {
        topic_id: TopicId,
        replication_factor: u32,
    },
    /// A partition is recovered from one of its replicas, as a new Raft group.
    PartitionRecovered {
        topic_id: TopicId,
        partition: PartitionIndex,
        group: GroupId,
        survivor: ReplicaId,
        recovery: Recovery,
        is_lossy: bool,
    },
    /// The recovery is durable.
    RecoveryReported {
        topic_id: TopicId,
        partition: PartitionIndex,
    },
    /// A broker's new lifecycle state.
    BrokerStateSet {
        broker: BrokerId,
        state: BrokerState,
    },
    /// A broker is permanently removed.
    BrokerRemoved { broker: BrokerId },
    /// The data directory of a broker was replaced by an old copy.
    BrokerSetBack { broker: BrokerId },
    /// The cluster continues under a new id, after the controller permanently lost its majority.
    ClusterSucceeded { cluster_id: Uuid },
    /// Users, access rules or quotas changed.
    PolicyChanged { delta: Box<Delta>, by: Actor },
    /// Keys of the brokers' configuration changed for the whole cluster.
    ClusterConfigAltered { set: Overrides, unset: Vec<String> },
    /// The maintenance of a broker began or ended.
    MaintenanceSet { broker: BrokerId, enabled: bool },
    /// The cluster has a bucket from now on.
    BucketBound { identity: Uuid },
    /// Points, holds or restores changed.
    Backup(BackupEvent),
    /// All configs that a group sets from now on.
    GroupConfigsSet { group: String, overrides: Overrides },
    /// An erasure was requested or has advanced.
    Erasure(ErasureEvent),
}

impl Event {
    /// Whether clients or brokers may see what it changes.
    pub(super) fn changes_metadata(&self) -> bool {
        !matches!(self, Self::ProducerIdsGranted { .. })
    }

    /// The version of the entry that holds this event. Only the entry that raises the level needs
    /// a high version, because a broker that is too old never gets past that entry.
    fn version(&self) -> u32 {
        match self {
            Self::FeatureLevelSet { level } => *level,
            _ => FIRST_FEATURE_LEVEL,
        }
    }
}

/// The events of one entry as bytes.
pub(super) fn encode(events: &[Event]) -> Bytes {
    let wrap = |event: &Event| wire::ControllerEvent {
        event: event.encode(),
    };
    let message = wire::ControllerEvents {
        version: events
            .iter()
            .map(Event::version)
            .fold(FIRST_FEATURE_LEVEL, u32::max),
        events: events.iter().map(wrap).collect(),
    };
    message.encode_to_vec().into()
}

/// The events of one entry. The error says what is not understood.
pub(super) fn decode(data: &[u8]) -> Result<Vec<Event>, String> {
    let message = wire::ControllerEvents::decode(data).map_err(|error| error.to_string())?;
    if !is_known_version(message.version) {
        return Err(format!(
            "events of version {} are not known",
            message.version
        ));
    }
    let decode = |message: wire::ControllerEvent| Event::decode(message.event);
    message.events.into_iter().map(decode).collect()
}

variants! {
    Event as WireEvent {
        ClusterFounded { cluster_id, balances } as wire::ClusterFounded;
        FeatureLevelSet { level: feature_level } as wire::FeatureLevelSet;
        BrokerRegistered(broker);
        TopicCreated(topic);
        TopicConfigsAltered { topic_id, overrides: configs } as wire::TopicConfigsAltered;
        PartitionsAdded { topic_id, partitions } as wire::PartitionsAdded;
        TopicDeleted { topic_id } as wire::TopicDeleted;
        TopicDeletionReported { topic_id, broker: broker_id } as wire::TopicDeletionReported;
        ProducerIdsGranted {
            first: first_producer_id,
            count,
            broker: broker_id
        } as wire::ProducerIdsGranted;
        ReassignmentStarted { topic_id, partition, target } as wire::ReassignmentStarted;
        ReassignmentCancelled { topic_id, partition } as wire::ReassignmentCancelled;
        ReassignmentEnded { topic_id, partition, is_done } as wire::ReassignmentEnded;
        ReplicaRemovalReported { replica: replica_id } as wire::ReplicaRemovalReported;
        ReplicationFactorSet { topic_id, replication_factor } as wire::ReplicationFactorSet;
        PartitionRecovered {
            topic_id,
            partition,
            group: group_id,
            survivor: survivor_replica_id,
            recovery with or_default,
            is_lossy
        } as wire::PartitionRecovered;
        RecoveryReported { topic_id, partition } as wire::RecoveryReported;
        BrokerStateSet { broker: broker_id, state } as wire::BrokerStateSet;
        BrokerRemoved { broker: broker_id } as wire::BrokerRemoved;
        BrokerSetBack { broker: broker_id } as wire::BrokerSetBack;
        ClusterSucceeded { cluster_id } as wire::ClusterSucceeded;
        PolicyChanged {
            delta else "Delta is missing",
            by else "Actor is missing"
        } as wire::PolicyChanged;
        ClusterConfigAltered { set, unset } as wire::ClusterConfigAltered;
        MaintenanceSet { broker: broker_id, enabled } as wire::MaintenanceSet;
        BucketBound { identity } as wire::BucketBound;
        Backup(event) as wire::BackupEvent;
        GroupConfigsSet { group: group_id, overrides: configs } as wire::GroupConfigsSet;
        Erasure(event) as wire::ErasureEvent;
    } else "it holds an event of an unknown kind"
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::image::{Listener, Start};

    fn id(number: u128) -> TopicId {
        TopicId(Uuid::from_u128(number))
    }

    fn replica(number: u64, broker: u32) -> ReplicaAssignment {
        ReplicaAssignment {
            id: ReplicaId(number),
            broker: BrokerId(broker),
        }
    }

    /// One event of each kind.
    #[expect(clippy::too_many_lines, reason = "a table of cases")]
    fn all() -> Vec<Event> {
        let (topic_id, partition) = (id(7), PartitionIndex(3));
        let overrides: Overrides = [("retention.ms".to_owned(), "5".to_owned())].into();
        let recovery = Recovery {
            lost: BTreeSet::from([BrokerId(2), BrokerId(5)]),
            log_end_offset: 99,
            has_begun: true,
        };
        let mut moving = Partition::new(GroupId(11), vec![replica(21, 1), replica(22, 2)]);
        moving.epoch = 4;
        moving.lost = BTreeSet::from([ReplicaId(22)]);
        moving.recovery = Some(recovery.clone());
        moving.reassignment = Some(crate::partition::Reassignment {
            target: vec![replica(21, 1), replica(23, 3)],
            is_cancelled: true,
        });
        let topic = Topic {
            id: topic_id,
            name: "flights".to_owned(),
            replication_factor: 2,
            partitions: vec![moving.clone()],
            config: Arc::new(highwater_topic::config_keys::resolve(&overrides)),
            overrides: overrides.clone(),
        };
        vec![
            Event::ClusterFounded {
                cluster_id: Uuid::from_u128(1),
                balances: false,
            },
            Event::FeatureLevelSet { level: 1 },
            Event::BrokerRegistered(Broker {
                id: BrokerId(1),
                incarnation_id: Uuid::from_u128(2),
                controller_replica: ReplicaId(3),
                listeners: vec![Listener {
                    name: "peer".to_owned(),
                    host: "::1".to_owned(),
                    port: 7411,
                }],
                rack: Some("b".to_owned()),
                state: BrokerState::Draining,
                start: Start {
                    number: 4,
                    run_id: 77,
                    feature_level: 0,
                },
            }),
            Event::TopicCreated(Arc::new(topic)),
            Event::TopicConfigsAltered {
                topic_id,
                overrides,
            },
            Event::PartitionsAdded {
                topic_id,
                partitions: vec![moving],
            },
            Event::TopicDeleted { topic_id },
            Event::TopicDeletionReported {
                topic_id,
                broker: BrokerId(2),
            },
            Event::ProducerIdsGranted {
                first: ProducerId(1000),
                count: 500,
                broker: BrokerId(2),
            },
            Event::ReassignmentStarted {
                topic_id,
                partition,
                target: vec![replica(31, 1)],
            },
            Event::ReassignmentCancelled {
                topic_id,
                partition,
            },
            Event::ReassignmentEnded {
                topic_id,
                partition,
                is_done: true,
            },
            Event::ReplicaRemovalReported {
                replica: ReplicaId(22),
            },
            Event::ReplicationFactorSet {
                topic_id,
                replication_factor: 3,
            },
            Event::PartitionRecovered {
                topic_id,
                partition,
                group: GroupId(12),
                survivor: ReplicaId(21),
                recovery,
                is_lossy: false,
            },
            Event::RecoveryReported {
                topic_id,
                partition,
            },
            Event::BrokerStateSet {
                broker: BrokerId(2),
                state: BrokerState::Replaceable,
            },
            Event::BrokerRemoved {
                broker: BrokerId(2),
            },
            Event::BrokerSetBack {
                broker: BrokerId(3),
            },
            Event::ClusterSucceeded {
                cluster_id: Uuid::from_u128(9),
            },
        ]
    }

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    #[test]
    fn bytes_of_events_are_these() {
        let found: Vec<_> = all()
            .iter()
            .map(|event| hex(&encode(std::slice::from_ref(event))))
            .collect();
        let expected: Vec<_> = include_str!("testdata/events.hex").lines().collect();
        assert_eq!(found, expected);
    }

    #[test]
    fn events_are_read_as_they_were_written() {
        assert_eq!(decode(&encode(&all())), Ok(all()));
    }
}
