//! Header fields that some of Kafka's clients leave for the broker to fill in.
//!
//! Kafka ignores the epoch and sequence of a batch without a producer id, overwrites the leader
//! epoch and computes the max timestamp itself. Sarama and kafkajs, among others, rely on that.

use bytes::{Bytes, BytesMut};

use super::header::{self, CRC_AT};
use super::{Error, HEADER_BYTES, patch};

const LEADER_EPOCH: std::ops::Range<usize> = 12..16;
const PRODUCER_ID: std::ops::Range<usize> = 43..51;
const EPOCH_AND_SEQUENCE: std::ops::Range<usize> = 51..57;

/// A copy of `batch` in which the field that [`validate`](super::validate()) refused with `error`
/// is filled in. `None` if the error is about anything else, or if the checksum is wrong.
#[must_use]
pub fn normalize(batch: &[u8], error: &Error) -> Option<Bytes> {
    let stored = &batch.get(..HEADER_BYTES)?[CRC_AT..CRC_AT + 4];
    let copy = || (header::checksum(batch).to_be_bytes() == stored).then(|| BytesMut::from(batch));
    let mut normal;
    match error {
        Error::LeaderEpoch { .. } => {
            normal = copy()?;
            normal[LEADER_EPOCH].fill(0xff);
        }
        Error::Producer { .. } if batch[PRODUCER_ID] == [0xff; 8] => {
            normal = copy()?;
            normal[EPOCH_AND_SEQUENCE].fill(0xff);
            patch::rewrite(&mut normal, |_| {}).ok()?;
        }
        Error::MaxTimestamp { greatest, .. } => {
            normal = copy()?;
            patch::rewrite(&mut normal, |header| header.max_timestamp_ms = *greatest).ok()?;
        }
        _ => return None,
    }
    Some(normal.freeze())
}
