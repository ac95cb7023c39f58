//! The controller's snapshot: the whole image as the bytes of `controller_snapshot.proto`.

use bytes::Bytes;
use highwater_access::{Delta, Policy};
use highwater_consensus::{GroupId, ReplicaId};
use highwater_proto::ProducerId;
use highwater_proto::internal::v1 as wire;
use highwater_proto::wire::{Pair, Wire, omit_default, zero_as_none};
use highwater_storage::RaftIndex;
use prost::Message;

use super::feature::{FIRST_FEATURE_LEVEL, is_known_version};
use super::group_configs::GroupConfigs;
use super::image::{ClusterImage, NextIds, Parts};

/// A snapshot that no known version wrote.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the controller's snapshot cannot be used: {reason}")]
pub struct BadSnapshot {
    /// What is wrong with it.
    pub reason: String,
}

/// The image as bytes; equal images give equal bytes.
pub(super) fn encode(image: &ClusterImage) -> Bytes {
    let configs = image.group_configs.iter();
    let group_configs = configs.map(|(group, overrides)| wire::GroupConfigsSet {
        group_id: group.clone(),
        configs: overrides.encode(),
    });
    let removed = image.removed_replicas();
    let removed = removed.map(|(id, replica)| Pair::join(id.0, replica.encode()));
    let snapshot = wire::ControllerSnapshot {
        version: image.feature_level.max(FIRST_FEATURE_LEVEL),
        metadata_version: image.metadata_version.0,
        cluster_id: zero_as_none::encode(&image.cluster_id),
        feature_level: image.feature_level,
        brokers: image.brokers().map(Wire::encode).collect(),
        topics: image.topics().map(Wire::encode).collect(),
        deleted_topics: image.deleted_topics().map(Wire::encode).collect(),
        next_group_id: image.next.group.0,
        next_replica_id: image.next.replica.0,
        next_producer_id: image.next.producer.0,
        removed_replicas: removed.collect(),
        retired_directories: image.retired().map(|retired| retired.encode()).collect(),
        cluster_config: image.cluster_config().encode(),
        group_configs: group_configs.collect(),
        maintenance_broker_ids: image
            .brokers()
            .filter(|broker| image.is_in_maintenance(broker.id))
            .map(|broker| broker.id.0)
            .collect(),
        bucket_identity: zero_as_none::encode(&image.bucket()),
        backup: omit_default::encode(image.backup()),
        erasures: omit_default::encode(image.erasures()),
        was_founded_balancing: image.was_founded_balancing,
        policy_index: image.policy_index().0,
        policy: Some(image.policy().snapshot())
            .filter(|all| !all.is_empty())
            .encode(),
    };
    snapshot.encode_to_vec().into()
}

/// The image that was encoded; no bytes mean a cluster that begins.
pub(super) fn decode(snapshot: &[u8]) -> Result<ClusterImage, BadSnapshot> {
    if snapshot.is_empty() {
        return Ok(ClusterImage::default());
    }
    image_of(snapshot).map_err(|reason| BadSnapshot { reason })
}

fn image_of(snapshot: &[u8]) -> Result<ClusterImage, String> {
    let snapshot = wire::ControllerSnapshot::decode(snapshot).map_err(|error| error.to_string())?;
    if !is_known_version(snapshot.version) {
        return Err(format!("version {} is not known", snapshot.version));
    }
    if snapshot.feature_level != 0 && !is_known_version(snapshot.feature_level) {
        let level = snapshot.feature_level;
        return Err(format!("feature level {level} is not known"));
    }
    let mut policy = Policy::default();
    policy.apply(&Delta::decode(snapshot.policy.unwrap_or_default())?);
    let mut group_configs = GroupConfigs::default();
    for set in snapshot.group_configs {
        group_configs.set(&set.group_id, &Wire::decode(set.configs)?);
    }
    ClusterImage::from_parts(Parts {
        policy,
        group_configs,
        cluster_config: Wire::decode(snapshot.cluster_config)?,
        maintenance: Wire::decode(snapshot.maintenance_broker_ids)?,
        policy_index: RaftIndex(snapshot.policy_index),
        metadata_version: RaftIndex(snapshot.metadata_version),
        cluster_id: zero_as_none::decode(snapshot.cluster_id)?,
        bucket: zero_as_none::decode(snapshot.bucket_identity)?,
        backup: omit_default::decode(snapshot.backup)?,
        erasures: omit_default::decode(snapshot.erasures)?,
        feature_level: snapshot.feature_level,
        was_founded_balancing: snapshot.was_founded_balancing,
        next: NextIds {
            group: GroupId(snapshot.next_group_id),
            replica: ReplicaId(snapshot.next_replica_id),
            producer: ProducerId(snapshot.next_producer_id),
        },
        brokers: Wire::decode(snapshot.brokers)?,
        topics: Wire::decode(snapshot.topics)?,
        deleted: Wire::decode(snapshot.deleted_topics)?,
        removed: Wire::decode(snapshot.removed_replicas)?,
        retired: Wire::decode(snapshot.retired_directories)?,
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Arc;

    use highwater_access::{Operation, Principal, Resource, Rule};
    use highwater_proto::{BrokerId, PartitionIndex, TopicId};
    use highwater_topic::config_keys::{Overrides, resolve};
    use uuid::Uuid;

    use super::*;
    use crate::image::{Broker, BrokerState, DeletedTopic, Listener, Start, Topic};
    use crate::partition::{Partition, RemovedReplica, ReplicaAssignment};

    fn topic(name: &str, number: u64) -> Arc<Topic> {
        let overrides: Overrides = [("retention.ms".to_owned(), "5".to_owned())].into();
        let replica = ReplicaAssignment {
            id: ReplicaId(20 + number),
            broker: BrokerId(1),
        };
        Arc::new(Topic {
            id: TopicId(Uuid::from_u128(number.into())),
            name: name.to_owned(),
            replication_factor: 1,
            partitions: vec![Partition::new(GroupId(10 + number), vec![replica])],
            config: Arc::new(resolve(&overrides)),
            overrides,
        })
    }

    fn broker() -> Broker {
        Broker {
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
                feature_level: 3,
            },
        }
    }

    /// An image that sets each field of the snapshot.
    fn image() -> ClusterImage {
        let (ada, mut policy) = (Principal::user("ada").unwrap(), Policy::default());
        policy.apply(&Delta {
            mask_key: vec![9; 4],
            added_rules: vec![Rule::allow(ada, Operation::Read, Resource::Topic("t"))],
            ..Delta::default()
        });
        let removed = RemovedReplica {
            topic_id: TopicId(Uuid::from_u128(7)),
            partition: PartitionIndex(3),
            group: GroupId(12),
            broker: BrokerId(2),
        };
        let parts = Parts {
            was_founded_balancing: false,
            bucket: None,
            backup: Default::default(),
            erasures: Default::default(),
            cluster_config: Default::default(),
            group_configs: Default::default(),
            maintenance: Default::default(),
            metadata_version: RaftIndex(90),
            cluster_id: Some(Uuid::from_u128(1)),
            feature_level: 3,
            next: NextIds {
                group: GroupId(19),
                replica: ReplicaId(29),
                producer: ProducerId(1000),
            },
            brokers: vec![broker()],
            topics: vec![topic("flights", 7)],
            deleted: vec![DeletedTopic {
                topic: topic("trains", 8),
                waiting: BTreeSet::from([BrokerId(1)]),
            }],
            removed: [(ReplicaId(22), removed)].into(),
            retired: [(Uuid::from_u128(5), BrokerId(6))].into(),
            policy,
            policy_index: RaftIndex(80),
        };
        ClusterImage::from_parts(parts).unwrap()
    }

    #[test]
    fn bytes_of_a_snapshot_are_these() {
        let bytes = encode(&image());
        let found: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        let expected: String = include_str!("testdata/snapshot.hex").lines().collect();
        assert_eq!(found, expected);
        assert_eq!(decode(&bytes), Ok(image()));
    }

    #[test]
    fn an_image_that_would_use_an_id_again_is_neither_stored_nor_read() {
        for (group, replica, reason) in [
            (18, 29, "group id 18 would be used again"),
            (19, 28, "replica id 28 would be used again"),
        ] {
            let mut image = image();
            (image.next.group, image.next.replica) = (GroupId(group), ReplicaId(replica));
            assert_eq!(image.check().unwrap_err(), reason);
            assert_eq!(decode(&encode(&image)).unwrap_err().reason, reason);
        }
    }
}
