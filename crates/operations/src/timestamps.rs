//! The timestamps of a batch's records, of which its partition sees only the header's two.
//!
//! The partition decides, because only it knows whether the batch is a retry of a stored one.

use bytes::Bytes;
use highwater_partition::{NO_TIMESTAMP, check_timestamp};
use highwater_proto::batch::{Records, TimestampType};
use highwater_topic::TopicConfig;

/// The least timestamp of a readable batch, if the topic refuses records for their age. Blocks for
/// as long as decompression takes.
pub(super) fn least_if_bounded(
    topic: &TopicConfig,
    batch: &Bytes,
    max_decompressed_bytes: usize,
) -> Option<i64> {
    let is_bounded = topic.timestamp_type == TimestampType::CreateTime
        && check_timestamp(topic, i64::MIN, 0).is_err();
    if !is_bounded {
        return None;
    }
    let times = of(batch.clone(), max_decompressed_bytes);
    times.filter(|time| *time != NO_TIMESTAMP).min()
}

/// The numbers of the records that the topic refuses at `now_ms`. Blocks likewise.
pub(super) fn out_of_bounds(
    topic: &TopicConfig,
    batch: Bytes,
    now_ms: i64,
    max_decompressed_bytes: usize,
) -> impl Iterator<Item = u64> {
    (0..)
        .zip(of(batch, max_decompressed_bytes))
        .filter(move |(_, time)| check_timestamp(topic, *time, now_ms).is_err())
        .map(|(number, _)| number)
}

fn of(batch: Bytes, max_decompressed_bytes: usize) -> impl Iterator<Item = i64> {
    let most = max_decompressed_bytes.max(batch.len());
    let records = Records::open(batch, most).into_iter().flatten();
    records.map_while(|record| Some(record.ok()?.timestamp_ms))
}
