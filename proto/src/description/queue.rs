//! The queues of share groups, and the configs of groups.

use crate::wire::{enumerations, records, zero_as_none};
use crate::{lag, v1};

/// Where a queue stands. `lost`, `accepted`, `rejected` and `exhausted` count from its last reset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueState {
    /// The first offset that is not done.
    pub start_offset: u64,
    /// The first offset that was never looked at.
    pub next_offset: u64,
    /// Records that can be delivered. All offsets from `next_offset` to the end count as such.
    pub available: u64,
    /// Records that a worker holds.
    pub locked: u64,
    /// Records that wait for their back-off or due time, or for the end of an open transaction.
    pub waiting: u64,
    /// Records that wait for an earlier one of their key.
    pub blocked: u64,
    /// Records that wait for their copy to the dead-letter topic.
    pub dead: u64,
    /// Dead letters that the queue keeps until they are replayed or discarded. They are not part of
    /// its [`lag`](Self::lag).
    pub dead_letters: u64,
    /// The offset at which the queue was opened or last reset. It has skipped earlier records.
    pub initial_offset: u64,
    /// Offsets that retention or a trim has removed before they were done.
    pub lost: u64,
    /// Records that were accepted.
    pub accepted: u64,
    /// Records that were rejected.
    pub rejected: u64,
    /// Records that reached the delivery limit.
    pub exhausted: u64,
    /// The timestamp of the oldest record that is not done, in milliseconds since the Unix epoch.
    /// `None` if there is none, or it is not on the leader's disk.
    pub oldest_timestamp_ms: Option<i64>,
    /// How often that record was delivered.
    pub oldest_delivery_count: u32,
    /// What keeps records from being delivered.
    pub obstacle: Option<QueueObstacle>,
    /// With [`QueueObstacle::KeyBlocked`], the record that the first blocked one waits for.
    pub blocking_offset: u64,
    /// When the next waiting record is due, in milliseconds since the Unix epoch.
    pub next_due_ms: Option<i64>,
    /// Why dead letters cannot be written.
    pub dead_letter_error: Option<String>,
    /// Whether it leaves out the records of open and aborted transactions.
    pub reads_committed: bool,
    /// The epoch of the leader that answered.
    pub leader_epoch: u64,
}

/// What keeps the records of a queue from being delivered or finished.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum QueueObstacle {
    /// Workers hold `share.partition.max.record.locks` records.
    LocksFull,
    /// It has too many unfinished records to look at further ones.
    QueueFull,
    /// Records wait for an earlier one of their key.
    KeyBlocked,
    /// Records wait for their back-off or due time.
    BackingOff,
    /// Dead letters cannot be written.
    DeadLetterBlocked,
    /// The broker named an obstacle that this version of the client does not know.
    Unknown,
}

/// A record that a queue has given up. The record itself is still in
/// its partition, where a consumer can read it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadLetter {
    /// The offset of the record.
    pub offset: u64,
    /// How often it was delivered.
    pub delivery_count: u32,
    /// Why it was given up.
    pub reason: String,
    /// When, to the minute, in milliseconds since the Unix epoch; 0 if that is not known.
    pub timestamp_ms: i64,
}

/// A config of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct GroupConfig {
    /// Its name, such as `share.delivery.count.limit`.
    pub name: String,
    /// Its value. Empty for `share.auto.offset.reset`, `share.isolation.level` and
    /// `queue.retry.backoff.ms` unless they are set: their defaults depend on
    /// [`GroupDescription::is_native`](super::GroupDescription::is_native).
    pub value: String,
    /// Whether the group sets it. Otherwise it has its default.
    #[cfg_attr(
        feature = "serde",
        serde(rename = "source", serialize_with = "super::json::config_source")
    )]
    pub is_set: bool,
    /// What it means.
    #[cfg_attr(feature = "serde", serde(rename = "documentation"))]
    pub help: String,
}

impl QueueState {
    /// Number of records that are not done.
    #[must_use]
    pub fn lag(&self) -> u64 {
        lag::of_queue(&v1::QueueState {
            available: self.available,
            locked: self.locked,
            waiting: self.waiting,
            blocked: self.blocked,
            dead: self.dead,
            ..v1::QueueState::default()
        })
    }
}

impl GroupConfig {
    /// Where the value comes from: `group` or `default`.
    #[must_use]
    pub fn source(&self) -> &'static str {
        config_source(self.is_set)
    }
}

pub(super) fn config_source(is_set: bool) -> &'static str {
    if is_set { "group" } else { "default" }
}

records! {
    QueueState as v1::QueueState {
        start_offset, next_offset, available, locked, waiting, blocked, dead, dead_letters,
        initial_offset, lost, accepted, rejected, exhausted, oldest_timestamp_ms,
        oldest_delivery_count, obstacle with zero_as_none, blocking_offset, next_due_ms,
        dead_letter_error with zero_as_none, reads_committed, leader_epoch
    }
    DeadLetter as v1::DeadLetter { offset, delivery_count, reason, timestamp_ms }
    GroupConfig as v1::GroupConfig { name, value, is_set, help }
}

enumerations! {
    QueueObstacle as v1::QueueObstacle {
        LocksFull, QueueFull, KeyBlocked, BackingOff, DeadLetterBlocked, Unknown: Unspecified
    } else |_| Ok(QueueObstacle::Unknown);
}
