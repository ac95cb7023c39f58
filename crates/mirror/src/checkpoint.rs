//! The stored state of the copy of one partition.
//!
//! ```text
//! bytes  field                 all integers are big-endian
//!  1     version               4
//!  1     flags                 1: keeps offsets; 2: promoted; 4: carries access control; 8: legacy
//!  4     epoch
//!  8     offset                of this checkpoint in its own log
//! 16     source topic id
//! 16     target topic id
//!  8     producer id
//!  2     producer epoch
//!  8     producer start        the target offset that has sequence number 0
//! text   source cluster id     a text is its length in 4 bytes, and UTF-8
//! text   target cluster id
//!  8     source end
//! mark   source mark           1 byte, 0 if absent; else offset (8), timestamp (8), digest (4)
//! mark   target mark
//!  8     own records from
//!  8     echo producer id      -1 if absent
//!  8     source loss epoch
//!  8     complete at           milliseconds since 1970
//!  4     unshared ranges       each: start (8), end (8)
//!  4     group offsets         each: group id (text), offset (8), metadata (text)
//! 16 *   anchors               source offset, target offset; at least one
//! ```
//!
//! That is the value of a record. Its headers say what is [skipped](crate::skipped).
//!
//! Versions 1 to 3 have the anchors right after the producer start. Versions 1 and 2 also lack the
//! flags and the epoch, and version 2 keeps offsets.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::{Buf, BufMut};
use highwater_proto::batch::{BatchHeader, ProducerStamp, Record};
use highwater_proto::{ProducerEpoch, ProducerId, Sequence, TopicId, crc32c};
use uuid::Uuid;

use crate::offset_map::{Anchor, OffsetMap};
use crate::skipped::Skipped;

const VERSION: u8 = 4;
const KEEPS_OFFSETS: u8 = 1;
const PROMOTED: u8 = 2;
const CARRIES_ACCESS: u8 = 4;
const LEGACY: u8 = 8;
/// Sequence numbers wrap around here.
const SEQUENCES: u64 = 1 << 31;

/// The identity of an idempotent producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Producer {
    /// Its id.
    pub id: ProducerId,
    /// Its epoch.
    pub epoch: ProducerEpoch,
}

impl Producer {
    /// Stands for the producer of a checkpoint that is not stored yet.
    pub(crate) const NONE: Self = Self {
        id: ProducerId(-1),
        epoch: ProducerEpoch(-1),
    };
}

/// A committed offset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Commit {
    /// The next offset that the group reads.
    pub offset: u64,
    /// The text that the consumer stored with it.
    pub metadata: String,
}

/// Which topic is a copy of which. The last checkpoint of partition 0 has the link in force.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Link {
    /// Empty if it is unknown, as in a legacy checkpoint.
    pub(crate) source_cluster: String,
    pub(crate) target_cluster: String,
    /// Nil if it is unknown: Kafka before 2.8 has no topic ids.
    pub(crate) source_topic: TopicId,
    pub(crate) target_topic: TopicId,
    /// Rises each time that the direction is reversed.
    pub(crate) epoch: u32,
    pub(crate) state: LinkState,
    /// Whether the source's access control replaces the target's.
    pub(crate) carries_access: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum LinkState {
    /// Only the mirror writes to the target.
    #[default]
    Following,
    /// The target has its own producers.
    Promoted,
}

impl Link {
    pub(crate) fn is_promoted(&self) -> bool {
        self.state == LinkState::Promoted
    }

    /// Whether it connects the same two topics as the `later` link.
    pub(crate) fn has_topics_of(&self, later: &Self) -> bool {
        let has_source = self.source_topic == later.source_topic || self.source_topic.0.is_nil();
        has_source && self.target_topic == later.target_topic
    }
}

/// Identifies one record, to find out later whether its offset still holds it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Mark {
    pub(crate) offset: u64,
    timestamp_ms: i64,
    digest: u32,
}

impl Mark {
    pub(crate) fn of(record: &Record) -> Self {
        let key = record.key.as_deref().map_or(u32::MAX, crc32c);
        let value = record.value.as_deref().map_or(u32::MAX, crc32c);
        Self {
            offset: record.offset.0,
            timestamp_ms: record.timestamp_ms,
            digest: crc32c(&[key.to_be_bytes(), value.to_be_bytes()].concat()),
        }
    }

    /// The same record at another offset.
    pub(crate) fn at(self, offset: u64) -> Self {
        Self { offset, ..self }
    }

    /// A record without a timestamp matches any: a broker may have given one to its copy.
    pub(crate) fn matches(self, record: &Record) -> bool {
        let other = Self::of(record);
        let lacks_time = self.timestamp_ms < 0 || other.timestamp_ms < 0;
        self.digest == other.digest && (lacks_time || self.timestamp_ms == other.timestamp_ms)
    }
}

/// The last record before a point of the copy, on each side.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tail {
    /// The source's records from this offset on are not copied yet.
    pub(crate) source_end: u64,
    pub(crate) source: Option<Mark>,
    pub(crate) target: Option<Mark>,
}

impl Tail {
    /// The tail after a record that was copied to the offset `target`.
    pub(crate) fn after(original: Mark, target: u64) -> Self {
        Self {
            source_end: original.offset.saturating_add(1),
            source: Some(original),
            target: Some(original.at(target)),
        }
    }
}

/// What a copy has learned, which each checkpoint hands on to the next.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct History {
    /// After a promotion, the target offset at which its own records begin.
    pub(crate) own_from: u64,
    /// In a failback, the producer of the copy in the other direction. A batch of it that arrived
    /// after the promotion lies among the source's own records, and is not copied back.
    pub(crate) echo: Option<ProducerId>,
    /// The source's loss epoch, up to which `unshared` covers its losses.
    pub(crate) source_loss_epoch: u64,
    /// A time at which the target had everything that the source had.
    pub(crate) complete_ms: i64,
    /// Target offsets whose records the source lacks: it never got them before a failover, or has
    /// lost them. No group is moved past them.
    pub(crate) unshared: Vec<Range<u64>>,
    /// The source's group offsets, translated. A promotion returns the groups to them.
    pub(crate) commits: BTreeMap<String, Commit>,
    pub(crate) skipped: Skipped,
}

/// Describes the target's records from the first anchor on, until the next checkpoint takes over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Checkpoint {
    pub(crate) link: Link,
    pub(crate) offset: u64,
    /// If set, every record that both sides have is at the same offset, also from earlier epochs.
    pub(crate) keeps_offsets: bool,
    /// It was stored in version 1, 2 or 3, so its tail has no marks and its history is incomplete.
    pub(crate) is_legacy: bool,
    pub(crate) producer: Producer,
    pub(crate) producer_start: u64,
    pub(crate) map: OffsetMap,
    /// As of the first anchor.
    pub(crate) tail: Tail,
    pub(crate) history: History,
}

impl Checkpoint {
    /// The target offset from which it describes the records.
    pub(crate) fn start(&self) -> u64 {
        self.map.first().target
    }

    /// Whether its producer has stored this batch at the intended offset.
    pub(crate) fn has_written(&self, batch: &BatchHeader) -> bool {
        batch.producer == Some(self.stamp(batch.base_offset.0))
    }

    /// The producer fields of the batch that belongs at the offset `target`.
    pub(crate) fn stamp(&self, target: u64) -> ProducerStamp {
        let sequence = target.wrapping_sub(self.producer_start) % SEQUENCES;
        ProducerStamp {
            id: self.producer.id,
            epoch: self.producer.epoch,
            sequence: Sequence(i32::try_from(sequence).expect("31 bits remain")),
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let link = &self.link;
        let flag = |is_set, flag| if is_set { flag } else { 0 };
        let mut out = vec![VERSION];
        out.put_u8(
            flag(self.keeps_offsets, KEEPS_OFFSETS)
                | flag(link.is_promoted(), PROMOTED)
                | flag(link.carries_access, CARRIES_ACCESS)
                | flag(self.is_legacy, LEGACY),
        );
        out.put_u32(link.epoch);
        out.put_u64(self.offset);
        out.put_slice(link.source_topic.as_bytes());
        out.put_slice(link.target_topic.as_bytes());
        out.put_i64(self.producer.id.0);
        out.put_i16(self.producer.epoch.0);
        out.put_u64(self.producer_start);
        put_text(&mut out, &link.source_cluster);
        put_text(&mut out, &link.target_cluster);
        out.put_u64(self.tail.source_end);
        put_mark(&mut out, self.tail.source);
        put_mark(&mut out, self.tail.target);
        put_history(&mut out, &self.history);
        for anchor in self.map.anchors() {
            out.put_u64(anchor.source);
            out.put_u64(anchor.target);
        }
        out
    }

    /// `None` if the bytes are not a checkpoint of a known version.
    pub(crate) fn decode(mut bytes: &[u8]) -> Option<Self> {
        let bytes = &mut bytes;
        let version = bytes.try_get_u8().ok()?;
        let (flags, epoch) = match version {
            1 => (0, 0),
            2 => (KEEPS_OFFSETS, 0),
            3 | VERSION => (bytes.try_get_u8().ok()?, bytes.try_get_u32().ok()?),
            _ => return None,
        };
        let offset = bytes.try_get_u64().ok()?;
        let mut link = Link {
            source_topic: Uuid::from_u128(bytes.try_get_u128().ok()?).into(),
            target_topic: Uuid::from_u128(bytes.try_get_u128().ok()?).into(),
            epoch,
            carries_access: flags & CARRIES_ACCESS != 0,
            ..Link::default()
        };
        if flags & PROMOTED != 0 {
            link.state = LinkState::Promoted;
        }
        let producer = Producer {
            id: ProducerId(bytes.try_get_i64().ok()?),
            epoch: ProducerEpoch(bytes.try_get_i16().ok()?),
        };
        let producer_start = bytes.try_get_u64().ok()?;
        let mut tail = Tail::default();
        let mut history = History::default();
        if version == VERSION {
            link.source_cluster = take_text(bytes)?;
            link.target_cluster = take_text(bytes)?;
            tail.source_end = bytes.try_get_u64().ok()?;
            tail.source = take_mark(bytes).ok()?;
            tail.target = take_mark(bytes).ok()?;
            history = take_history(bytes)?;
        }
        let map = decode_map(bytes)?;
        if version < VERSION {
            tail.source_end = map.first().source;
            history.own_from = map.first().target;
        }
        Some(Self {
            link,
            offset,
            keeps_offsets: flags & KEEPS_OFFSETS != 0,
            is_legacy: version < VERSION || flags & LEGACY != 0,
            producer,
            producer_start,
            map,
            tail,
            history,
        })
    }
}

fn put_length(out: &mut Vec<u8>, length: usize) {
    out.put_u32(u32::try_from(length).expect("a checkpoint is far smaller than 4 GiB"));
}

fn put_text(out: &mut Vec<u8>, text: &str) {
    put_length(out, text.len());
    out.put_slice(text.as_bytes());
}

fn take_text(bytes: &mut &[u8]) -> Option<String> {
    let length = bytes.try_get_u32().ok()?;
    let text = bytes.split_off(..length as usize)?;
    String::from_utf8(text.to_vec()).ok()
}

fn put_mark(out: &mut Vec<u8>, mark: Option<Mark>) {
    out.put_u8(mark.is_some().into());
    if let Some(mark) = mark {
        out.put_u64(mark.offset);
        out.put_i64(mark.timestamp_ms);
        out.put_u32(mark.digest);
    }
}

fn take_mark(bytes: &mut &[u8]) -> Result<Option<Mark>, bytes::TryGetError> {
    if bytes.try_get_u8()? == 0 {
        return Ok(None);
    }
    Ok(Some(Mark {
        offset: bytes.try_get_u64()?,
        timestamp_ms: bytes.try_get_i64()?,
        digest: bytes.try_get_u32()?,
    }))
}

fn put_history(out: &mut Vec<u8>, history: &History) {
    out.put_u64(history.own_from);
    out.put_i64(history.echo.map_or(-1, |id| id.0));
    out.put_u64(history.source_loss_epoch);
    out.put_i64(history.complete_ms);
    put_length(out, history.unshared.len());
    for range in &history.unshared {
        out.put_u64(range.start);
        out.put_u64(range.end);
    }
    put_length(out, history.commits.len());
    for (group, commit) in &history.commits {
        put_text(out, group);
        out.put_u64(commit.offset);
        put_text(out, &commit.metadata);
    }
}

fn take_history(bytes: &mut &[u8]) -> Option<History> {
    let mut history = History {
        own_from: bytes.try_get_u64().ok()?,
        echo: Some(ProducerId(bytes.try_get_i64().ok()?)).filter(|id| id.0 >= 0),
        source_loss_epoch: bytes.try_get_u64().ok()?,
        complete_ms: bytes.try_get_i64().ok()?,
        ..History::default()
    };
    for _ in 0..bytes.try_get_u32().ok()? {
        let range = bytes.try_get_u64().ok()?..bytes.try_get_u64().ok()?;
        history.unshared.push(range);
    }
    for _ in 0..bytes.try_get_u32().ok()? {
        let group = take_text(bytes)?;
        let commit = Commit {
            offset: bytes.try_get_u64().ok()?,
            metadata: take_text(bytes)?,
        };
        history.commits.insert(group, commit);
    }
    Some(history)
}

fn decode_map(mut bytes: &[u8]) -> Option<OffsetMap> {
    let mut anchors = Vec::new();
    while !bytes.is_empty() {
        anchors.push(Anchor {
            source: bytes.try_get_u64().ok()?,
            target: bytes.try_get_u64().ok()?,
        });
    }
    OffsetMap::from_anchors(anchors)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn long(last: u8) -> [u8; 8] {
        [0, 0, 0, 0, 0, 0, 0, last]
    }

    /// The fields from the offset to the producer start, which all versions have.
    fn common_fields() -> Vec<u8> {
        let topics = [[3; 16], [4; 16]].concat();
        [&long(2)[..], &topics, &long(5), &[0, 6], &long(7)].concat()
    }

    fn checkpoint() -> Checkpoint {
        let mark = Mark {
            offset: 10,
            timestamp_ms: 11,
            digest: 12,
        };
        let commit = Commit {
            offset: 20,
            metadata: "m".into(),
        };
        Checkpoint {
            link: Link {
                source_cluster: "a".into(),
                target_cluster: "b".into(),
                source_topic: Uuid::from_bytes([3; 16]).into(),
                target_topic: Uuid::from_bytes([4; 16]).into(),
                epoch: 1,
                state: LinkState::Promoted,
                carries_access: true,
            },
            offset: 2,
            keeps_offsets: true,
            is_legacy: false,
            producer: Producer {
                id: ProducerId(5),
                epoch: ProducerEpoch(6),
            },
            producer_start: 7,
            map: OffsetMap::new(Anchor {
                source: 9,
                target: 8,
            }),
            tail: Tail {
                source_end: 13,
                source: Some(mark),
                target: None,
            },
            history: History {
                own_from: 14,
                echo: Some(ProducerId(15)),
                source_loss_epoch: 16,
                complete_ms: 17,
                unshared: vec![Range { start: 18, end: 19 }],
                commits: [("g".to_owned(), commit)].into(),
                skipped: Skipped::default(),
            },
        }
    }

    #[test]
    fn the_format_is_pinned() {
        let one = [0, 0, 0, 1];
        let golden = [
            &[4, 7, 0, 0, 0, 1][..],
            &common_fields(),
            b"\0\0\0\x01a\0\0\0\x01b",
            &long(13),
            &[&[1][..], &long(10), &long(11), &[0, 0, 0, 12], &[0]].concat(),
            &[14, 15, 16, 17].map(long).concat(),
            &[&one[..], &long(18), &long(19)].concat(),
            &[&one[..], &one, b"g", &long(20), &one, b"m"].concat(),
            &[9, 8].map(long).concat(),
        ]
        .concat();
        assert_eq!(checkpoint().encode(), golden);
        assert_eq!(Checkpoint::decode(&golden), Some(checkpoint()));
    }

    #[test]
    fn the_digest_is_pinned() {
        let record = Record {
            offset: 0.into(),
            timestamp_ms: 0,
            key: None,
            value: Some("123456789".into()),
            headers: Default::default(),
        };
        let parts = [0xff, 0xff, 0xff, 0xff, 0xe3, 0x06, 0x92, 0x83];
        assert_eq!(Mark::of(&record).digest, crc32c(&parts));
    }

    #[test]
    fn earlier_versions_are_read() {
        let versions = [
            (&[1][..], false, false, 0),
            (&[2], true, false, 0),
            (&[3, 3, 0, 0, 0, 4], true, true, 4),
        ];
        for (head, keeps_offsets, is_promoted, epoch) in versions {
            let bytes = [head, &common_fields(), &long(9), &long(8)].concat();
            let read = Checkpoint::decode(&bytes).unwrap();
            assert!(read.is_legacy && read.link.has_topics_of(&checkpoint().link));
            assert_eq!(read.keeps_offsets, keeps_offsets);
            assert_eq!(read.link.is_promoted(), is_promoted);
            assert_eq!(read.link.epoch, epoch);
            assert_eq!(read.stamp(8), checkpoint().stamp(8));
            assert_eq!(read.map, checkpoint().map);
        }
    }

    #[test]
    fn cut_bytes_and_anchors_out_of_order_are_refused() {
        let bytes = checkpoint().encode();
        assert!((0..bytes.len()).all(|cut| Checkpoint::decode(&bytes[..cut]).is_none()));
        assert_eq!(Checkpoint::decode(&[&bytes[..], &[0; 16]].concat()), None);
    }

    #[test]
    fn sequence_numbers_wrap_around() {
        let sequence = |target| checkpoint().stamp(target).sequence.0;
        assert_eq!(sequence(SEQUENCES + 6), i32::MAX);
        assert_eq!(sequence(SEQUENCES + 7), 0);
    }
}
