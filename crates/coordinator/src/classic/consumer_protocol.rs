//! Decodes the subscriptions and assignments of groups with the protocol type `consumer`; all other
//! code treats them as opaque. They protect offsets that are in use, and appear in descriptions.

use std::collections::BTreeSet;

use bytes::Bytes;
use highwater_kafka::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, ConsumerProtocolTopicPartitions,
    PROTOCOL_TYPE,
};
use highwater_proto::{CollectTree as _, PartitionIndex, TopicId, TopicIdPartition};

use super::group::{ClassicGroup, Member};
use crate::catalog::{Catalog, CatalogTopic};

/// Memory for decoding one member's bytes.
pub(crate) const DECODE_BYTES: usize = 8 << 20;

/// The topics that the members subscribe to, unless their metadata is opaque.
pub(crate) fn subscribed(group: &ClassicGroup, catalog: &Catalog) -> Option<BTreeSet<TopicId>> {
    let mut topics = BTreeSet::new();
    for member in group.members.values() {
        let names = subscription(group, member)?;
        topics.extend(names.iter().filter_map(|name| catalog.id_of(name)));
    }
    Some(topics)
}

/// The topics that a member subscribes to, unless its metadata is opaque.
pub(super) fn subscription(group: &ClassicGroup, member: &Member) -> Option<BTreeSet<String>> {
    let profile = &member.profile;
    let preferred = &profile.protocols.first()?.metadata;
    let metadata = profile.metadata(&group.generation.protocol);
    let metadata = readable(group, metadata.unwrap_or(preferred))?;
    let decoded = ConsumerProtocolSubscription::decode_prefix(metadata, DECODE_BYTES).ok()?;
    Some(decoded.topics.into_iter().collect_tree())
}

/// The existing partitions in a member's assignment, sorted, unless it is opaque.
pub(super) fn assignment(
    group: &ClassicGroup,
    member: &Member,
    catalog: &Catalog,
) -> Option<Vec<TopicIdPartition>> {
    let bytes = readable(group, &member.assignment)?;
    let decoded = ConsumerProtocolAssignment::decode_prefix(bytes, DECODE_BYTES).ok()?;
    let partitions = existing(decoded.assigned_partitions, catalog);
    Some(partitions.into_iter().collect())
}

/// Those of the listed partitions that exist.
pub(crate) fn existing(
    listed: Vec<ConsumerProtocolTopicPartitions>,
    catalog: &Catalog,
) -> BTreeSet<TopicIdPartition> {
    let mut partitions = BTreeSet::new();
    for of_topic in listed {
        let Some(topic) = catalog.id_of(&of_topic.topic) else {
            continue;
        };
        let count = catalog
            .topic(topic)
            .map_or(0, CatalogTopic::partition_count);
        let indexes = of_topic.partitions.into_iter().flat_map(u32::try_from);
        let indexes = indexes.filter(|index| *index < count).map(PartitionIndex);
        partitions.extend(indexes.map(|index| TopicIdPartition { topic, index }));
    }
    partitions
}

fn readable(group: &ClassicGroup, bytes: &Bytes) -> Option<Bytes> {
    (group.generation.protocol_type == PROTOCOL_TYPE).then(|| bytes.clone())
}
