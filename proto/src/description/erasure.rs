//! Erasures of keys.

use crate::v1;
use crate::wire::{enumerations, records};

/// The size of the digest by which an erasure knows a key.
pub const ERASURE_DIGEST_BYTES: usize = 16;

/// An erasure, as one broker knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ErasureStatus {
    /// Counts the requests of the cluster.
    pub id: u64,
    /// When it was requested, in milliseconds since the Unix epoch.
    pub requested_ms: i64,
    /// When it was completed.
    pub completed_ms: Option<i64>,
    /// The names of its topics. Empty if it only erases the bytes of removed records.
    pub topics: Vec<String>,
    /// The number of its keys.
    pub key_count: u64,
    /// Its current step.
    pub step: ErasureStep,
    /// The brokers that have not finished the step.
    pub awaited_brokers: Vec<u32>,
    /// In [`ErasureStep::Backups`]: how many older restore points are still kept.
    pub old_points: u64,
    /// The bytes that this broker has read in the step.
    pub read_bytes: u64,
    /// What this broker waits for.
    pub obstacles: Vec<String>,
}

/// The steps of an erasure, in their order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ErasureStep {
    /// The brokers rewrite their segments and chunks.
    #[default]
    Rewrite,
    /// The brokers read their logs again, and purge their disks. A match leads back to `Rewrite`.
    Confirm,
    /// Older restore points and objects have yet to leave the bucket.
    Backups,
    /// Nothing is left.
    Complete,
}

/// What a search for erased records has read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ErasureCheck {
    /// Bytes.
    pub bytes: u64,
    /// Records.
    pub records: u64,
    /// The records among them that should be erased.
    pub matches: u64,
    /// The partition or the object of the first match.
    pub first_match: Option<String>,
    /// Where to continue. Empty if all is read.
    pub position: String,
}

impl ErasureCheck {
    /// Adds what was read next.
    pub fn add(&mut self, next: Self) {
        self.bytes += next.bytes;
        self.records += next.records;
        self.matches += next.matches;
        self.first_match = self.first_match.take().or(next.first_match);
        self.position = next.position;
    }
}

records! {
    ErasureStatus as v1::ErasureStatus {
        id,
        requested_ms,
        completed_ms,
        topics,
        key_count,
        step,
        awaited_brokers: awaited_broker_ids,
        old_points,
        read_bytes,
        obstacles
    }
    ErasureCheck as v1::VerifyErasureResponse { bytes, records, matches, first_match, position }
}

enumerations! {
    ErasureStep as v1::ErasureStep { Rewrite, Confirm, Backups, Complete }
        else |_| Err("an erasure has an unknown step".to_owned());
}
