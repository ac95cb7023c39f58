//! The stored state of the copy of one partition.
//!
//! ```text
//! bytes  field                 all integers are big-endian
//!  1     version               1, or 2 if each record keeps its offset
//!  8     offset                of this checkpoint in its own log
//! 16     source topic id
//! 16     target topic id
//!  8     producer id
//!  2     producer epoch
//!  8     producer start        the target offset that has sequence number 0
//! 16 *   anchors               source offset, target offset; at least one
//! ```

use bytes::{Buf, BufMut};
use highwater_proto::batch::ProducerStamp;
use highwater_proto::{ProducerEpoch, ProducerId, Sequence, TopicId};
use uuid::Uuid;

use crate::Producer;
use crate::offset_map::{Anchor, OffsetMap};

const VERSION: u8 = 1;
/// Older programs must not continue such a copy: they would close its gaps.
const KEEPS_OFFSETS: u8 = 2;
/// Sequence numbers wrap around here.
const SEQUENCES: u64 = 1 << 31;

/// Describes the target's records from the first anchor on, until the next checkpoint takes over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Checkpoint {
    pub(crate) keeps_offsets: bool,
    pub(crate) offset: u64,
    pub(crate) source_topic: TopicId,
    pub(crate) target_topic: TopicId,
    pub(crate) producer: Producer,
    pub(crate) producer_start: u64,
    pub(crate) map: OffsetMap,
}

impl Checkpoint {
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
        let mut out = vec![if self.keeps_offsets {
            KEEPS_OFFSETS
        } else {
            VERSION
        }];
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
        let version = bytes
            .try_get_u8()
            .ok()
            .filter(|it| [VERSION, KEEPS_OFFSETS].contains(it))?;
        Some(Self {
            keeps_offsets: version == KEEPS_OFFSETS,
            offset: bytes.try_get_u64().ok()?,
            source_topic: Uuid::from_u128(bytes.try_get_u128().ok()?).into(),
            target_topic: Uuid::from_u128(bytes.try_get_u128().ok()?).into(),
            producer: Producer {
                id: ProducerId(bytes.try_get_i64().ok()?),
                epoch: ProducerEpoch(bytes.try_get_i16().ok()?),
            },
            producer_start: bytes.try_get_u64().ok()?,
            map: decode_map(bytes)?,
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
        }
    }

    #[test]
    fn the_format_is_pinned() {
        let long = |last| [0, 0, 0, 0, 0, 0, 0, last];
        let head = [&[1][..], &long(2), &[3; 16], &[4; 16], &long(5), &[0, 6]].concat();
        let golden = [&head[..], &long(7), &long(9), &long(8)].concat();
        assert_eq!(checkpoint().encode(), golden);
        assert_eq!(Checkpoint::decode(&golden), Some(checkpoint()));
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
