//! The stored state of the copy of one partition.
//!
//! ```text
//! bytes  field                 all integers are big-endian
//!  1     version               1; 2 if each record keeps its offset; 3 with the next two fields
//! (1)    flags                 1: each record keeps its offset; 2: final
//! (4)    round
//!  8     offset                of this checkpoint in its own log
//! 16     source topic id
//! 16     target topic id
//!  8     producer id
//!  2     producer epoch
//!  8     producer start        the target offset that has sequence number 0
//! 16 *   anchors               source offset, target offset; at least one
//! ```
//!
//! That is the value of a record. Its headers say what is [skipped](crate::skipped).

use bytes::{Buf, BufMut};
use highwater_proto::batch::{BatchHeader, ProducerStamp};
use highwater_proto::{ProducerEpoch, ProducerId, Sequence, TopicId};
use uuid::Uuid;

use crate::offset_map::{Anchor, OffsetMap};
use crate::skipped::Skipped;

const VERSION: u8 = 1;
/// Older programs must not continue such a copy: they would close its gaps.
const KEEPS_OFFSETS: u8 = 2;
/// Older programs must continue neither a finished copy nor the way back.
const WITH_ROUND: u8 = 3;
const FLAG_KEEPS_OFFSETS: u8 = 1;
const FLAG_FINAL: u8 = 2;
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

/// Describes the target's records from the first anchor on, until the next checkpoint takes over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Checkpoint {
    pub(crate) keeps_offsets: bool,
    /// The copy was finished. Its only anchor has the first source offset that was not copied, and
    /// the offset at which the target's own records begin.
    pub(crate) is_final: bool,
    /// How often the direction has changed between the two topics.
    pub(crate) round: u32,
    pub(crate) offset: u64,
    /// Nil if the copy was finished without its source, before anything had been copied.
    pub(crate) source_topic: TopicId,
    pub(crate) target_topic: TopicId,
    pub(crate) producer: Producer,
    pub(crate) producer_start: u64,
    pub(crate) map: OffsetMap,
    pub(crate) skipped: Skipped,
}

impl Checkpoint {
    /// Whether `topic` is, or may be, the source.
    pub(crate) fn is_from(&self, topic: TopicId) -> bool {
        self.source_topic == topic || self.source_topic.0.is_nil()
    }

    /// Whether it is about the same two topics as the `later` one.
    pub(crate) fn has_topics_of(&self, later: &Self) -> bool {
        self.target_topic == later.target_topic && self.is_from(later.source_topic)
    }

    /// Whether its producer has written this batch, at whatever offset.
    pub(crate) fn has_written(&self, batch: &BatchHeader) -> bool {
        batch.producer.is_some_and(|it| it.id == self.producer.id)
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
        let mut out = Vec::new();
        if self.is_final || self.round > 0 {
            let flag = |is_set, flag| if is_set { flag } else { 0 };
            out.put_u8(WITH_ROUND);
            out.put_u8(
                flag(self.keeps_offsets, FLAG_KEEPS_OFFSETS) | flag(self.is_final, FLAG_FINAL),
            );
            out.put_u32(self.round);
        } else if self.keeps_offsets {
            out.put_u8(KEEPS_OFFSETS);
        } else {
            out.put_u8(VERSION);
        }
        out.put_u64(self.offset);
        out.put_slice(self.source_topic.as_bytes());
        out.put_slice(self.target_topic.as_bytes());
        out.put_i64(self.producer.id.0);
        out.put_i16(self.producer.epoch.0);
        out.put_u64(self.producer_start);
        for anchor in self.map.anchors() {
            out.put_u64(anchor.source);
            out.put_u64(anchor.target);
        }
        out
    }

    /// `None` if the bytes are not a checkpoint of this version.
    pub(crate) fn decode(mut bytes: &[u8]) -> Option<Self> {
        let (flags, round) = match bytes.try_get_u8().ok()? {
            VERSION => (0, 0),
            KEEPS_OFFSETS => (FLAG_KEEPS_OFFSETS, 0),
            WITH_ROUND => (bytes.try_get_u8().ok()?, bytes.try_get_u32().ok()?),
            _ => return None,
        };
        Some(Self {
            keeps_offsets: flags & FLAG_KEEPS_OFFSETS != 0,
            is_final: flags & FLAG_FINAL != 0,
            round,
            offset: bytes.try_get_u64().ok()?,
            source_topic: Uuid::from_u128(bytes.try_get_u128().ok()?).into(),
            target_topic: Uuid::from_u128(bytes.try_get_u128().ok()?).into(),
            producer: Producer {
                id: ProducerId(bytes.try_get_i64().ok()?),
                epoch: ProducerEpoch(bytes.try_get_i16().ok()?),
            },
            producer_start: bytes.try_get_u64().ok()?,
            map: decode_map(bytes)?,
            skipped: Skipped::default(),
        })
    }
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

    fn checkpoint() -> Checkpoint {
        Checkpoint {
            keeps_offsets: false,
            is_final: false,
            round: 0,
            offset: 2,
            source_topic: Uuid::from_bytes([3; 16]).into(),
            target_topic: Uuid::from_bytes([4; 16]).into(),
            producer: Producer {
                id: ProducerId(5),
                epoch: ProducerEpoch(6),
            },
            producer_start: 7,
            map: OffsetMap::new(Anchor {
                source: 9,
                target: 8,
            }),
            skipped: Skipped::default(),
        }
    }

    #[test]
    fn the_format_is_pinned() {
        let long = |last| [0, 0, 0, 0, 0, 0, 0, last];
        let head = [&[1][..], &long(2), &[3; 16], &[4; 16], &long(5), &[0, 6]].concat();
        let golden = [&head[..], &long(7), &long(9), &long(8)].concat();
        assert_eq!(checkpoint().encode(), golden);
        assert_eq!(Checkpoint::decode(&golden), Some(checkpoint()));
        for (start, is_final, round) in [(&[2][..], false, 0), (&[3, 3, 0, 0, 0, 4], true, 4)] {
            let later = Checkpoint {
                keeps_offsets: true,
                is_final,
                round,
                ..checkpoint()
            };
            let golden = [start, &golden[1..]].concat();
            assert_eq!(later.encode(), golden);
            assert_eq!(Checkpoint::decode(&golden), Some(later));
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
