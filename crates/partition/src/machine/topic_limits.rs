//! Checks a batch against the limits of its topic.

use highwater_consensus::machine::Timestamp;
use highwater_proto::batch::BatchHeader;
use highwater_topic::TopicConfig;

use crate::error::Error;

/// A batch without a timestamp carries this instead.
pub const NO_TIMESTAMP: i64 = -1;

pub(super) fn check_size(config: &TopicConfig, bytes: u64) -> Result<(), Error> {
    if bytes > config.max_message_bytes {
        return Err(Error::MessageTooLarge {
            bytes,
            limit_bytes: config.max_message_bytes,
        });
    }
    Ok(())
}

/// Checks the least and the greatest timestamp against the topic's bounds.
pub(super) fn check_timestamps(
    config: &TopicConfig,
    header: &BatchHeader,
    now: Timestamp,
) -> Result<(), Error> {
    check_timestamp(config, header.base_timestamp_ms, now.0)?;
    check_timestamp(config, header.max_timestamp_ms, now.0)
}

/// Checks one record's timestamp against the topic's bounds.
///
/// # Errors
/// [`Error::InvalidTimestamp`].
pub fn check_timestamp(config: &TopicConfig, timestamp_ms: i64, now_ms: i64) -> Result<(), Error> {
    if timestamp_ms == NO_TIMESTAMP {
        return Ok(());
    }
    let check = |difference: i64, limit_name, limit_ms: u64| match u64::try_from(difference) {
        Ok(difference) if difference > limit_ms => Err(Error::InvalidTimestamp {
            timestamp_ms,
            now_ms,
            limit_name,
            limit_ms,
        }),
        _ => Ok(()),
    };
    let (after, before) = (
        config.timestamp_after_max_ms,
        config.timestamp_before_max_ms,
    );
    check(
        timestamp_ms.saturating_sub(now_ms),
        "message.timestamp.after.max.ms",
        after,
    )?;
    check(
        now_ms.saturating_sub(timestamp_ms),
        "message.timestamp.before.max.ms",
        before,
    )
}
