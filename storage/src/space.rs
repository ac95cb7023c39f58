//! Decides whether the disk has space for more records, for both admission and reporting.
//!
//! Records are refused while free space is below a minimum, the *floor*. Pooled files count as
//! free, because they are deleted on demand. A new segment is shrunk to stay above the floor. If
//! even the smallest does not fit, records are refused until somewhat more than that is free; this
//! hysteresis prevents flapping.
//!
//! A quota or similar limit can make an allocation fail although the system reports free space.
//! After two such failures, records are refused until [`Gauge::try_again`] can create a file of
//! that size.

use std::path::Path;
use std::sync::Arc;

use crate::error::{Error, Result};
use crate::fs::{self, Fs};
use crate::sync::{AtomicBool, AtomicU32, AtomicU64, Ordering};

/// A temporary file that probes for space. After a crash it is removed with the pool's files.
const PROBE: &str = "pool/room";
/// Consecutive failed allocations, despite reported free space, that indicate a quota. A single one
/// may be a race with another user of the disk.
const DENIALS: u32 = 2;
/// The hysteresis after a refusal is at most the floor divided by this.
const RETURN_PART: u64 = 8;

/// The state of the disk space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// Bytes that can still be allocated.
    pub free_bytes: u64,
    /// Bytes of files that wait to be used again, and are given up when the disk runs short.
    pub spare_bytes: u64,
    /// Bytes below which produce is refused.
    pub floor_bytes: u64,
    /// Whether produce is refused now.
    pub refusing: bool,
}

/// Enforces the floor: the space kept for work that must continue while produce is refused.
#[derive(Debug)]
pub(crate) struct Gauge {
    fs: Arc<dyn Fs>,
    floor_bytes: u64,
    /// Bytes above the floor that must be free before records are taken again; 0 while none were
    /// refused.
    refused_bytes: AtomicU64,
    /// Consecutive allocations that failed despite reported free space.
    denials: AtomicU32,
    /// Whether produce was refused at the last check.
    was_refusing: AtomicBool,
}

impl Gauge {
    pub(crate) fn new(fs: Arc<dyn Fs>, floor_bytes: u64) -> Self {
        Self {
            fs,
            floor_bytes,
            refused_bytes: AtomicU64::new(0),
            denials: AtomicU32::new(0),
            was_refusing: AtomicBool::new(false),
        }
    }

    /// The current space, given `spare_bytes` in the pools. Unknown free space counts as 0.
    pub(crate) fn read(&self, spare_bytes: u64) -> Space {
        let free_bytes = self.free_bytes();
        let refused_bytes = self.refused_bytes.load(Ordering::Relaxed);
        let wanted_bytes = self.floor_bytes.saturating_add(refused_bytes);
        let refusing = free_bytes.saturating_add(spare_bytes) < wanted_bytes || self.is_denied();
        if !refusing {
            self.refused_bytes.store(0, Ordering::Relaxed);
        }
        self.was_refusing.store(refusing, Ordering::Relaxed);
        Space {
            free_bytes,
            spare_bytes,
            floor_bytes: self.floor_bytes,
            refusing,
        }
    }

    /// Whether produce was refused at the last check.
    pub(crate) fn was_refusing(&self) -> bool {
        self.was_refusing.load(Ordering::Relaxed)
    }

    /// Whether less is free than records need, not counting what the pools hold.
    pub(crate) fn is_short(&self) -> bool {
        let refused_bytes = self.refused_bytes.load(Ordering::Relaxed);
        self.free_bytes() < self.floor_bytes.saturating_add(refused_bytes)
    }

    /// # Errors
    /// [`Error::NoSpace`] when `bytes` more would go below the floor.
    pub(crate) fn check(&self, bytes: u64) -> Result<()> {
        let free_bytes = self.free_bytes();
        if free_bytes >= self.floor_bytes.saturating_add(bytes) {
            return Ok(());
        }
        Err(Error::NoSpace {
            reason: format!(
                "{free_bytes} bytes are free, {} must stay free, {bytes} are needed",
                self.floor_bytes
            ),
        })
    }

    /// Records that a segment of `wanted_bytes` did not fit, even when shrunk to `least_bytes`.
    pub(crate) fn refused(&self, least_bytes: u64, wanted_bytes: u64) {
        let bytes = wanted_bytes
            .min(self.floor_bytes / RETURN_PART)
            .max(least_bytes);
        self.refused_bytes.fetch_max(bytes, Ordering::Relaxed);
        self.was_refusing.store(true, Ordering::Relaxed);
        if self.check(least_bytes).is_ok() {
            // The disk reports enough free space.
            self.denials.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Records that a segment was allocated.
    pub(crate) fn granted(&self) {
        if self.denials.load(Ordering::Relaxed) > 0 {
            self.denials.store(0, Ordering::Relaxed);
        }
    }

    /// If allocations failed despite reported free space, probes whether they still do.
    ///
    /// # Errors
    /// When the file of the trial cannot be removed.
    pub(crate) fn try_again(&self) -> fs::Result<()> {
        if !self.is_denied() {
            return Ok(());
        }
        let probe = Path::new(PROBE);
        if self.fs.len(probe)?.is_some() {
            self.fs.remove_file(probe)?;
        }
        let bytes = self.refused_bytes.load(Ordering::Relaxed);
        if self.fs.create(probe, bytes).is_ok() {
            self.fs.remove_file(probe)?;
            self.granted();
        }
        Ok(())
    }

    fn is_denied(&self) -> bool {
        self.denials.load(Ordering::Relaxed) >= DENIALS
    }

    fn free_bytes(&self) -> u64 {
        self.fs.free_bytes().unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read the free disk space");
            0
        })
    }
}
