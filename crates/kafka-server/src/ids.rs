//! Ids and numbers in Kafka's forms: signed, and -1 for none.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use highwater_operations::{Isolation, PartitionName};
use highwater_proto::{BrokerId, PartitionIndex, TopicId, TopicIdPartition};
use highwater_storage::Offset;
use uuid::Uuid;

/// A broker's id. A broker whose id does not fit cannot open a Kafka listener.
pub(super) fn node_id(broker: BrokerId) -> i32 {
    i32::try_from(broker.0).unwrap_or(-1)
}

/// The cluster's id in 22 characters.
pub(super) fn cluster_id(id: Uuid) -> String {
    URL_SAFE_NO_PAD.encode(id)
}

/// The topic id of a request, in which zero means none.
pub(super) fn topic_id(id: Uuid) -> Option<TopicId> {
    (!id.is_nil()).then_some(TopicId(id))
}

/// A partition by its topic's name. A negative number becomes one that no topic has.
pub(super) fn partition(topic: &str, index: i32) -> PartitionName<'_> {
    PartitionName {
        topic,
        topic_id: None,
        partition: index.cast_unsigned(),
    }
}

/// The same by its topic's id.
pub(super) fn identity(topic: Uuid, index: i32) -> TopicIdPartition {
    TopicIdPartition {
        topic: TopicId(topic),
        index: PartitionIndex(index.cast_unsigned()),
    }
}

/// An offset. It fits, because record batches hold it signed.
pub(super) fn offset(offset: Offset) -> i64 {
    offset.0.cast_signed()
}

/// A term as a leader epoch. Term 0 means that none is known; clients would take it for an old one
/// and ignore the leader.
pub(super) fn leader_epoch(term: u64) -> i32 {
    i32::try_from(term)
        .ok()
        .filter(|epoch| *epoch > 0)
        .unwrap_or(-1)
}

/// The term that a request names, if any. Some clients send 0 for none, and no leader has that.
pub(super) fn known_term(leader_epoch: i32) -> Option<u64> {
    u64::try_from(leader_epoch).ok().filter(|term| *term > 0)
}

/// The leader epoch of a committed offset, as its client sent it.
pub(super) fn committed_epoch(epoch: Option<u64>) -> i32 {
    epoch.and_then(|epoch| epoch.try_into().ok()).unwrap_or(-1)
}

/// An isolation level.
pub(super) fn isolation(level: i8) -> Isolation {
    match level {
        0 => Isolation::Uncommitted,
        _ => Isolation::Committed,
    }
}
