//! Checks a batch against the limits of its topic.

use highwater_consensus::machine::Timestamp;
use highwater_proto::batch::BatchHeader;
use highwater_topic::TopicConfig;

use crate::error::Error;

/// A batch without a timestamp carries this instead.
const NO_TIMESTAMP: i64 = -1;

pub(super) fn check_size(config: &TopicConfig, bytes: u64) -> Result<(), Error> {
    if bytes > config.max_message_bytes {
        return Err(Error::MessageTooLarge {
            bytes,
            limit_bytes: config.max_message_bytes,
        });
    }
    Ok(())
}

/// Checks the first and the greatest timestamp against the topic's bounds. Other timestamps in a
/// compressed batch are not checked; only time-based retention and lookup depend on them.
pub(super) fn check_timestamps(
    config: &TopicConfig,
    header: &BatchHeader,
    now: Timestamp,
) -> Result<(), Error> {
    let refuse = |timestamp_ms, limit_name, limit_ms| {
        Err(Error::InvalidTimestamp {
            timestamp_ms,
            now_ms: now.0,
            limit_name,
            limit_ms,
        })
    };
    let exceeds = |difference: i64, limit_ms: u64| {
        u64::try_from(difference).is_ok_and(|difference| difference > limit_ms)
    };
    for timestamp_ms in [header.base_timestamp_ms, header.max_timestamp_ms] {
        if timestamp_ms == NO_TIMESTAMP {
            continue;
        }
        let limit_ms = config.timestamp_after_max_ms;
        if exceeds(timestamp_ms.saturating_sub(now.0), limit_ms) {
            return refuse(timestamp_ms, "message.timestamp.after.max.ms", limit_ms);
        }
        let limit_ms = config.timestamp_before_max_ms;
        if exceeds(now.0.saturating_sub(timestamp_ms), limit_ms) {
            return refuse(timestamp_ms, "message.timestamp.before.max.ms", limit_ms);
        }
    }
    Ok(())
}
