//! The controller's snapshot: the whole image as the bytes of `controller_snapshot.proto`.

use std::sync::Arc;

use bytes::Bytes;
use highwater_access::wire::Wire;
use highwater_access::{Delta, Policy};
use highwater_consensus::{GroupId, ReplicaId};
use highwater_proto::internal::v1 as wire;
use highwater_proto::{BrokerId, ProducerId};
use highwater_storage::RaftIndex;
use prost::Message;

use super::codec::Codec;
use super::encoding::{
    decode_broker, decode_overrides, decode_removed, decode_retired, decode_topic, decode_uuid,
    encode_broker, encode_overrides, encode_removed, encode_retired, encode_topic, encode_uuid,
};
use super::feature::{FIRST_FEATURE_LEVEL, is_known_version};
use super::group_configs::GroupConfigs;
use super::image::{ClusterImage, DeletedTopic, NextIds, Parts};

/// A snapshot that no known version wrote.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the controller's snapshot cannot be used: {reason}")]
pub struct BadSnapshot {
    /// What is wrong with it.
    pub reason: String,
}

/// The image as bytes; equal images give equal bytes.
pub(super) fn encode(image: &ClusterImage) -> Bytes {
    let encode_deleted = |deleted: &Arc<DeletedTopic>| wire::DeletedTopic {
        topic: Some(encode_topic(&deleted.topic)),
        waiting_broker_ids: deleted.waiting.iter().map(|broker| broker.0).collect(),
    };
    let configs = image.group_configs.iter();
    let group_configs = configs.map(|(group, overrides)| wire::GroupConfigsSet {
        group_id: group.clone(),
        configs: encode_overrides(overrides),
    });
    let snapshot = wire::ControllerSnapshot {
        version: image.feature_level.max(FIRST_FEATURE_LEVEL),
        metadata_version: image.metadata_version.0,
        cluster_id: image.cluster_id.map(encode_uuid).unwrap_or_default(),
        feature_level: image.feature_level,
        brokers: image
            .brokers()
            .map(|broker| encode_broker(broker))
            .collect(),
        topics: image.topics().map(|topic| encode_topic(topic)).collect(),
        deleted_topics: image.deleted_topics().map(encode_deleted).collect(),
        next_group_id: image.next.group.0,
        next_replica_id: image.next.replica.0,
        next_producer_id: image.next.producer.0,
        removed_replicas: image.removed_replicas().map(encode_removed).collect(),
        retired_directories: image.retired().map(encode_retired).collect(),
        cluster_config: encode_overrides(image.cluster_config()),
        group_configs: group_configs.collect(),
        maintenance_broker_ids: image
            .brokers()
            .filter(|broker| image.is_in_maintenance(broker.id))
            .map(|broker| broker.id.0)
            .collect(),
        bucket_identity: image.bucket().map(encode_uuid).unwrap_or_default(),
        backup: image.backup().encode(),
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
    let optional = |bytes: &[u8]| (!bytes.is_empty()).then(|| decode_uuid(bytes)).transpose();
    let decode_shared = |topic| decode_topic(topic).map(Arc::new);
    let decode_deleted = |deleted: wire::DeletedTopic| {
        let topic = deleted.topic.ok_or("a deleted topic is not named")?;
        Ok::<_, String>(DeletedTopic {
            topic: decode_shared(topic)?,
            waiting: deleted
                .waiting_broker_ids
                .into_iter()
                .map(BrokerId)
                .collect(),
        })
    };
    let mut policy = Policy::default();
    let stored = Delta::decode(snapshot.policy.unwrap_or_default());
    policy.apply(&stored.map_err(|error| error.to_string())?);
    let mut group_configs = GroupConfigs::default();
    for set in snapshot.group_configs {
        group_configs.set(&set.group_id, &decode_overrides(set.configs));
    }
    ClusterImage::from_parts(Parts {
        policy,
        group_configs,
        cluster_config: decode_overrides(snapshot.cluster_config),
        maintenance: decode_each(snapshot.maintenance_broker_ids, |id| Ok(BrokerId(id)))?,
        policy_index: RaftIndex(snapshot.policy_index),
        metadata_version: RaftIndex(snapshot.metadata_version),
        cluster_id: optional(&snapshot.cluster_id)?,
        bucket: optional(&snapshot.bucket_identity)?,
        backup: Codec::decode(snapshot.backup)?,
        feature_level: snapshot.feature_level,
        was_founded_balancing: snapshot.was_founded_balancing,
        next: NextIds {
            group: GroupId(snapshot.next_group_id),
            replica: ReplicaId(snapshot.next_replica_id),
            producer: ProducerId(snapshot.next_producer_id),
        },
        brokers: decode_each(snapshot.brokers, decode_broker)?,
        topics: decode_each(snapshot.topics, decode_shared)?,
        deleted: decode_each(snapshot.deleted_topics, decode_deleted)?,
        removed: decode_each(snapshot.removed_replicas, decode_removed)?,
        retired: decode_each(snapshot.retired_directories, decode_retired)?,
    })
}

fn decode_each<W, T, C: FromIterator<T>>(
    parts: Vec<W>,
    decode: impl Fn(W) -> Result<T, String>,
) -> Result<C, String> {
    parts.into_iter().map(decode).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use highwater_access::{Operation, Principal, Resource, Rule};
    use highwater_proto::{PartitionIndex, TopicId};
    use highwater_topic::config_keys::{Overrides, resolve};
    use uuid::Uuid;

    use super::*;
    use crate::image::{Broker, BrokerState, Listener, Start, Topic};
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
