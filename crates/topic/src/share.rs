//! The configuration in force on a share group, as values.

use crate::OffsetReset;

/// The first pause before a retry in a native group. With the default delivery limit, a job
/// outlasts an outage of 15 seconds.
const NATIVE_BACKOFF_MS: u64 = 1_000;

/// A share group's configuration, with defaults filled in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareConfig {
    /// `share.auto.offset.reset`; `None`: it depends on how the group was founded.
    pub offset_reset: Option<OffsetReset>,
    /// `share.isolation.level` is `read_committed`; `None`: likewise.
    pub read_committed: Option<bool>,
    /// `share.record.lock.duration.ms`.
    pub lock_ms: u32,
    /// `share.delivery.count.limit`.
    pub delivery_limit: u32,
    /// `share.partition.max.record.locks`.
    pub max_locks: u32,
    /// `share.renew.acknowledge.enable`.
    pub allows_renewal: bool,
    /// `share.session.timeout.ms`.
    pub session_timeout_ms: u32,
    /// `share.heartbeat.interval.ms`.
    pub heartbeat_interval_ms: u32,
    /// `errors.deadletterqueue.topic.name`.
    pub dead_letter_topic: Option<String>,
    /// The login of whoever named that topic, as the brokers have encoded it. Dead letters are
    /// copied with its permissions.
    pub dead_letter_author: Option<String>,
    /// `queue.dead.letters.keep`: whether a queue without a dead-letter topic keeps the records
    /// that it gives up.
    pub keeps_dead_letters: bool,
    /// `errors.deadletterqueue.copy.record.enable`: whether a dead letter has the record's key,
    /// value and headers.
    pub copies_dead_records: bool,
    /// `queue.retry.backoff.ms`; `None`: it depends on whether the group is native.
    pub backoff_ms: Option<u64>,
    /// `queue.retry.backoff.max.ms`.
    pub max_backoff_ms: u64,
    /// `queue.delay.ms`.
    pub delay_ms: u64,
    /// `queue.delay.header`.
    pub delay_header: Option<String>,
    /// `queue.order` is `key`.
    pub orders_by_key: bool,
}

impl ShareConfig {
    /// Where a new queue begins. A group that was created over gRPC is *native*.
    pub fn start(&self, is_native: bool) -> OffsetReset {
        self.offset_reset.unwrap_or(match is_native {
            true => OffsetReset::Earliest,
            false => OffsetReset::Latest,
        })
    }

    /// Whether the records of open and aborted transactions are left out.
    pub fn reads_committed(&self, is_native: bool) -> bool {
        self.read_committed.unwrap_or(is_native)
    }

    /// The pause after a record's delivery with this number has failed.
    pub fn backoff_after_ms(&self, deliveries: u32, is_native: bool) -> u64 {
        let factor = 2u64.saturating_pow(deliveries.saturating_sub(1));
        let default_ms = if is_native { NATIVE_BACKOFF_MS } else { 0 };
        let first_ms = self
            .backoff_ms
            .unwrap_or(default_ms.min(self.max_backoff_ms));
        let most = self.max_backoff_ms.max(first_ms);
        first_ms.saturating_mul(factor).min(most)
    }

    /// Whether a queue must look at each record before it delivers it.
    pub fn looks_at_records(&self) -> bool {
        self.orders_by_key || self.delay_ms > 0 || self.delay_header.is_some()
    }
}

impl Default for ShareConfig {
    /// Kafka's defaults, where it has the config.
    fn default() -> Self {
        Self {
            offset_reset: None,
            read_committed: None,
            lock_ms: 30_000,
            delivery_limit: 5,
            max_locks: 2_000,
            allows_renewal: true,
            session_timeout_ms: 45_000,
            heartbeat_interval_ms: 5_000,
            dead_letter_topic: None,
            dead_letter_author: None,
            keeps_dead_letters: true,
            copies_dead_records: true,
            backoff_ms: None,
            max_backoff_ms: 300_000,
            delay_ms: 0,
            delay_header: None,
            orders_by_key: false,
        }
    }
}
