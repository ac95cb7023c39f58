//! The committed offsets of a group.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_proto::internal::v1 as wire;
use highwater_proto::wire::Wire;
use highwater_proto::{TopicId, TopicIdPartition};

use super::command::CommitItem;
use super::size;

/// The offset of a partition as it was committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedOffset {
    /// Offset of the next record to read.
    pub offset: u64,
    /// Leader epoch of the record before it, if the client sent one.
    pub leader_epoch: Option<u64>,
    /// Text stored with the offset.
    pub metadata: String,
    /// When it was committed, in milliseconds since the Unix epoch.
    pub committed_at_ms: i64,
}

/// The committed offsets of one group.
///
/// Invariant: `bytes` is an upper bound on their size in a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Offsets {
    /// Shared with a checkpoint until that has encoded them.
    by_partition: Arc<BTreeMap<TopicIdPartition, CommittedOffset>>,
    bytes: usize,
}

impl Wire<Vec<wire::KeptOffset>> for Offsets {
    fn encode(&self) -> Vec<wire::KeptOffset> {
        self.by_partition.encode()
    }

    fn decode(offsets: Vec<wire::KeptOffset>) -> Result<Self, String> {
        let by_partition: BTreeMap<TopicIdPartition, CommittedOffset> = Wire::decode(offsets)?;
        let sizes = by_partition.values().map(CommittedOffset::size);
        Ok(Self {
            bytes: sizes.sum(),
            by_partition: Arc::new(by_partition),
        })
    }
}

impl CommittedOffset {
    fn size(&self) -> usize {
        size::of_offset(self.metadata.len())
    }
}

impl Offsets {
    pub(super) fn get(&self, partition: TopicIdPartition) -> Option<&CommittedOffset> {
        self.by_partition.get(&partition)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&TopicIdPartition, &CommittedOffset)> {
        self.by_partition.iter()
    }

    pub(super) fn len(&self) -> usize {
        self.by_partition.len()
    }

    /// Upper bound on their size in a snapshot.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether this commit would enlarge the snapshot: the partition is new, or its metadata is
    /// longer.
    pub(super) fn grow_with(&self, partition: TopicIdPartition, metadata: &str) -> bool {
        let before = self.get(partition);
        before.is_none_or(|before| metadata.len() > before.metadata.len())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_partition.is_empty()
    }

    pub(super) fn commit(&mut self, at_ms: i64, offsets: &[CommitItem]) {
        for offset in offsets {
            let committed = offset.committed(at_ms);
            self.bytes += committed.size();
            let before = Arc::make_mut(&mut self.by_partition).insert(offset.partition, committed);
            self.bytes -= before.map_or(0, |before| before.size());
        }
    }

    pub(super) fn remove(&mut self, partitions: &[TopicIdPartition]) {
        for partition in partitions {
            let before = Arc::make_mut(&mut self.by_partition).remove(partition);
            self.bytes -= before.map_or(0, |before| before.size());
        }
    }

    /// Deletes the offsets committed at or before this time.
    pub(super) fn expire(&mut self, committed_until_ms: i64) {
        Arc::make_mut(&mut self.by_partition).retain(|_, offset| {
            let stays = offset.committed_at_ms > committed_until_ms;
            if !stays {
                self.bytes -= offset.size();
            }
            stays
        });
    }

    /// The topics with an offset that was committed after this time.
    pub(super) fn topics_committed_after(&self, time_ms: i64) -> BTreeSet<TopicId> {
        let offsets = self.iter();
        let later = offsets.filter(|(_, offset)| offset.committed_at_ms > time_ms);
        later.map(|(partition, _)| partition.topic).collect()
    }

    /// Whether any offset was committed at or before this time.
    pub(super) fn has_any_until(&self, committed_until_ms: i64) -> bool {
        let mut offsets = self.by_partition.values();
        offsets.any(|offset| offset.committed_at_ms <= committed_until_ms)
    }
}
