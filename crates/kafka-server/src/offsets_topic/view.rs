//! The records of one partition of `__consumer_offsets`: the last one of each key.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;

use bytes::{BufMut as _, Bytes, BytesMut};
use highwater_operations::CommittedOffset;
use highwater_proto::batch::{self, BatchBuilder, Compression, NewRecord};
use highwater_proto::{Offset, TopicId, TopicIdPartition};

use crate::ids;

/// The offsets of a term begin at its number, shifted by this.
const TERM_SHIFT: u32 = 36;
/// Deletions that are kept for readers who are behind.
const MAX_TOMBSTONES: usize = 10_000;
/// The versions of Kafka's `OffsetCommitKey` and `OffsetCommitValue` that all tools read.
const KEY_VERSION: i16 = 1;
const VALUE_VERSION: i16 = 3;

type Commit = (Arc<str>, TopicIdPartition, CommittedOffset);

#[derive(Default)]
pub(super) struct View {
    pub(super) term: u64,
    records: BTreeMap<i64, Record>,
    /// The offset of each commit's record.
    offsets: HashMap<(Arc<str>, TopicIdPartition), i64>,
    tombstones: VecDeque<i64>,
}

struct Record {
    group: Arc<str>,
    topic: Arc<str>,
    partition: u32,
    /// `None`: it was deleted.
    commit: Option<CommittedOffset>,
}

impl View {
    /// The offset after the last record. Without one it is 0, where readers have nothing to skip.
    pub(super) fn end(&self) -> i64 {
        self.records
            .last_key_value()
            .map_or(0, |(last, _)| last + 1)
    }

    /// Appends what differs from the last call. `name_of` is empty for a deleted topic.
    pub(super) fn update(
        &mut self,
        term: u64,
        mut commits: Vec<Commit>,
        name_of: impl Fn(TopicId) -> String,
    ) {
        self.term = term;
        let first = i64::try_from(term.saturating_mul(1 << TERM_SHIFT)).unwrap_or(i64::MAX / 2);
        let mut numbers = self.end().max(first)..;
        let mut names = HashMap::new();
        commits.retain(|(_, at, _)| {
            let name = names
                .entry(at.topic)
                .or_insert_with(|| Arc::<str>::from(name_of(at.topic)));
            !name.is_empty()
        });
        let mut gone = std::mem::take(&mut self.offsets);
        let mut changed = Vec::new();
        for (group, at, commit) in commits {
            let key = (group, at);
            match gone.remove(&key) {
                Some(offset) if self.records[&offset].commit.as_ref() == Some(&commit) => {
                    self.offsets.insert(key, offset);
                }
                old => {
                    old.and_then(|offset| self.records.remove(&offset));
                    changed.push((key, commit));
                }
            }
        }
        // Deletions come first: a topic that was made again has the same key.
        let deleted = Vec::from_iter(gone.values().filter_map(|old| self.records.remove(old)));
        for (record, offset) in deleted.into_iter().zip(&mut numbers) {
            self.records.insert(
                offset,
                Record {
                    commit: None,
                    ..record
                },
            );
            self.tombstones.push_back(offset);
        }
        let excess = self.tombstones.len().saturating_sub(MAX_TOMBSTONES);
        for offset in self.tombstones.drain(..excess) {
            self.records.remove(&offset);
        }
        changed.sort_by_key(|(_, commit)| commit.committed_at_ms);
        for (((group, at), commit), offset) in changed.into_iter().zip(numbers) {
            let record = Record {
                group: Arc::clone(&group),
                topic: Arc::clone(&names[&at.topic]),
                partition: at.index.0,
                commit: Some(commit),
            };
            self.records.insert(offset, record);
            self.offsets.insert((group, at), offset);
        }
    }

    /// A batch for each record from an offset on, until they have `max_bytes`.
    pub(super) fn read(&self, from: i64, max_bytes: u64) -> Vec<Bytes> {
        let mut bytes = 0;
        let batches = self
            .records
            .range(from..)
            .filter_map(|(offset, record)| record.batch(*offset));
        let fitting = batches.take_while(|batch| {
            bytes += batch.len() as u64;
            bytes - (batch.len() as u64) < max_bytes
        });
        fitting.collect()
    }
}

impl Record {
    fn batch(&self, offset: i64) -> Option<Bytes> {
        let mut key = KEY_VERSION.to_be_bytes().to_vec();
        put_text(&mut key, &self.group);
        put_text(&mut key, &self.topic);
        key.put_u32(self.partition);
        let value = self.commit.as_ref().map(|commit| {
            let mut value = VALUE_VERSION.to_be_bytes().to_vec();
            value.put_u64(commit.offset);
            value.put_i32(ids::committed_epoch(commit.leader_epoch));
            put_text(&mut value, &commit.metadata);
            value.put_i64(commit.committed_at_ms);
            value
        });
        let record = NewRecord {
            timestamp_ms: self.commit.as_ref().map_or(-1, |it| it.committed_at_ms),
            key: Some(&key),
            value: value.as_deref(),
            headers: &[],
        };
        let mut builder = BatchBuilder::new();
        builder.append(&record).ok()?;
        // A copy, so that it does not keep the builder's buffer.
        let mut bytes = BytesMut::from(&builder.finish(Compression::None, None).ok()?[..]);
        batch::set_position(
            &mut bytes,
            Offset(offset.unsigned_abs()),
            batch::NO_LEADER_EPOCH,
        )
        .ok()?;
        Some(bytes.freeze())
    }
}

fn put_text(out: &mut Vec<u8>, text: &str) {
    let text = &text[..text.floor_char_boundary(i16::MAX as usize)];
    out.put_i16(i16::try_from(text.len()).unwrap_or(i16::MAX));
    out.put_slice(text.as_bytes());
}

#[cfg(test)]
mod tests {
    use highwater_proto::PartitionIndex;
    use highwater_proto::batch::Records;
    use uuid::Uuid;

    use super::*;

    fn update(view: &mut View, term: u64, commits: &[(&str, u64)]) {
        let at = TopicIdPartition {
            topic: TopicId(Uuid::nil()),
            index: PartitionIndex(2),
        };
        let commit = |(group, offset): &(&str, u64)| {
            let commit = CommittedOffset {
                offset: *offset,
                leader_epoch: None,
                metadata: "m".to_owned(),
                committed_at_ms: 9,
            };
            (Arc::from(*group), at, commit)
        };
        view.update(term, commits.iter().map(commit).collect(), |_| {
            "t".to_owned()
        });
    }

    fn read(view: &View, from: i64) -> Vec<batch::Record> {
        let batches = view.read(from, 1 << 20).into_iter();
        batches
            .flat_map(|it| Records::open(it, 1 << 20).unwrap().map(Result::unwrap))
            .collect()
    }

    #[test]
    fn a_commit_has_the_bytes_of_kafka() {
        let mut view = View::default();
        update(&mut view, 1, &[("g", 7)]);
        let record = read(&view, 0).remove(0);
        assert_eq!(record.key.unwrap(), &b"\0\x01\0\x01g\0\x01t\0\0\0\x02"[..]);
        let value = b"\0\x03\0\0\0\0\0\0\0\x07\xff\xff\xff\xff\0\x01m\0\0\0\0\0\0\0\x09";
        assert_eq!(record.value.unwrap(), &value[..]);
    }

    #[test]
    fn a_reader_gets_the_changes_and_everything_from_a_new_leader() {
        let changes = |view: &View, from| {
            let records = read(view, from).into_iter();
            Vec::from_iter(records.map(|it| (it.key.unwrap()[4], it.value.map(|value| value[9]))))
        };
        let mut view = View::default();
        update(&mut view, 1, &[("a", 1), ("b", 1), ("c", 1)]);
        let position = view.end();
        update(&mut view, 1, &[("a", 1), ("b", 2)]);
        assert_eq!(changes(&view, position), [(b'c', None), (b'b', Some(2))]);
        let mut successor = View::default();
        update(&mut successor, 2, &[("a", 1), ("b", 2)]);
        assert_eq!(
            changes(&successor, view.end()),
            [(b'a', Some(1)), (b'b', Some(2))]
        );
    }
}
