//! What a topic is known to refuse, so that a file with such a record can be refused as a whole.
//! The broker has the last word: a record passes here if a limit is not known.

use std::time::Duration;

use bytes::Bytes;
use highwater_client::{Admin, BatchBuilder, Compression, Header, NewRecord};
use highwater_formats::InputRecord;
use jiff::Timestamp;
use tokio::time::timeout;

use super::BATCH_BYTES_MAX;

/// How long the configs are waited for. `produce` also works while a broker does not answer.
const PATIENCE: Duration = Duration::from_secs(2);
/// More than a batch adds to its only record, and than a record adds to each of its headers.
const BATCH_OVERHEAD_BYTES: usize = 128;
const HEADER_OVERHEAD_BYTES: usize = 10;

/// The limits of a topic, and the options that change the size of a record.
#[derive(Debug)]
pub(super) struct TopicLimits {
    pub(super) topic: String,
    pub(super) partitions: usize,
    pub(super) compression: Compression,
    /// The headers that are added to each record.
    pub(super) headers: Vec<Header>,
    pub(super) configs: LimitConfigs,
}

/// The configs of a topic that refuse records.
#[derive(Debug, Default)]
pub(super) struct LimitConfigs {
    is_compacted: bool,
    max_batch_bytes: Option<usize>,
    max_future_ms: Option<i64>,
    max_past_ms: Option<i64>,
}

impl LimitConfigs {
    /// Has no limits if the user may not see the configs, or they do not arrive in time.
    pub(super) async fn of(admin: &Admin, topic: &str) -> Self {
        let Ok(Ok(topic)) = timeout(PATIENCE, admin.topic(topic)).await else {
            return Self::default();
        };
        let config = |name: &str| topic.configs.get(name).map_or("", String::as_str);
        let mut limits = Self {
            is_compacted: highwater_proto::compacts(config("cleanup.policy")),
            ..Self::default()
        };
        // Otherwise the broker compresses the batch again, to a size that is not known here.
        if config("compression.type") == "producer" {
            limits.max_batch_bytes = config("max.message.bytes").parse().ok();
        }
        if config("message.timestamp.type") == "CreateTime" {
            limits.max_future_ms = config("message.timestamp.after.max.ms").parse().ok();
            limits.max_past_ms = config("message.timestamp.before.max.ms").parse().ok();
        }
        limits
    }
}

impl TopicLimits {
    /// Says why the topic would refuse the record.
    pub(super) fn check(&self, record: &InputRecord) -> Result<(), String> {
        if let Some(partition) = record.partition
            && partition as usize >= self.partitions
        {
            return Err(format!(
                "the topic has no partition {partition} (UNKNOWN_TOPIC_OR_PARTITION); add \
                 partitions, or leave out --keep-partitions"
            ));
        }
        if self.configs.is_compacted && record.key.is_none() {
            let why = "the record has no key, and the topic is compacted (INVALID_RECORD); give \
                       every record a key";
            return Err(why.to_owned());
        }
        if let Some(timestamp_ms) = record.timestamp_ms {
            self.check_timestamp(timestamp_ms)?;
        }
        self.check_size(record)
    }

    fn check_timestamp(&self, timestamp_ms: i64) -> Result<(), String> {
        // Kafka's -1 stands for a record without a timestamp.
        if timestamp_ms == -1 {
            return Ok(());
        }
        let ahead_ms = timestamp_ms.saturating_sub(Timestamp::now().as_millisecond());
        let (limit_ms, direction, config) = if ahead_ms > 0 {
            let config = "message.timestamp.after.max.ms";
            (self.configs.max_future_ms, "future", config)
        } else {
            let config = "message.timestamp.before.max.ms";
            (self.configs.max_past_ms, "past", config)
        };
        match limit_ms {
            Some(limit_ms) if ahead_ms.saturating_abs() > limit_ms => Err(format!(
                "the timestamp {timestamp_ms} is more than {limit_ms} ms in the {direction} \
                 (INVALID_TIMESTAMP); correct it, or raise the topic's {config}"
            )),
            _ => Ok(()),
        }
    }

    fn check_size(&self, record: &InputRecord) -> Result<(), String> {
        let Some(max_bytes) = self.configs.max_batch_bytes else {
            return Ok(());
        };
        let mut upper_bound = record.bytes() + BATCH_OVERHEAD_BYTES;
        upper_bound += HEADER_OVERHEAD_BYTES * (record.headers.len() + self.headers.len());
        for header in &self.headers {
            upper_bound += header.key.len() + header.value.as_ref().map_or(0, Bytes::len);
        }
        if upper_bound <= max_bytes {
            return Ok(());
        }
        let batch_bytes = self.batch_bytes(record)?;
        if batch_bytes <= max_bytes {
            return Ok(());
        }
        let most_mib = BATCH_BYTES_MAX >> 20;
        let remedy = if batch_bytes > BATCH_BYTES_MAX {
            format!("no topic takes more than {most_mib} MiB: split the record")
        } else {
            format!(
                "to allow it: highwater topic alter {} -c max.message.bytes={most_mib}MiB",
                self.topic
            )
        };
        Err(format!(
            "the record takes {batch_bytes} bytes, and the topic's max.message.bytes is \
             {max_bytes} (MESSAGE_TOO_LARGE); {remedy}"
        ))
    }

    /// The size of a batch that has only this record.
    fn batch_bytes(&self, record: &InputRecord) -> Result<usize, String> {
        let headers = [&self.headers[..], &record.headers[..]].concat();
        let mut builder = BatchBuilder::new();
        let appended = builder.append(&NewRecord {
            timestamp_ms: 0,
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &headers,
        });
        let batch = appended.and_then(|_| builder.finish(self.compression, None));
        match batch {
            Ok(batch) => Ok(batch.len()),
            Err(error) => Err(format!("the record cannot be sent: {error}")),
        }
    }
}
