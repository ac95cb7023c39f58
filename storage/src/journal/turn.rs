//! What one turn of a shard writes.

use std::sync::Arc;

use super::buffer::Buffer;
use super::record::{self, Record};
use super::reference::Written;
use crate::LogId;
use crate::frame::EncodedFrame;
use crate::log::Frontier;
use crate::segment::Generation;

/// The sequence number of a submitted turn. Tickets become durable ("done") in order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// The journal records of one turn. All of them become durable together or not at all.
#[derive(Debug, Default)]
pub struct Turn {
    records: Buffer,
    needs_sync: bool,
    is_patient: bool,
    cached_bytes: u64,
    segments: Vec<Arc<Frontier>>,
}

impl Turn {
    /// A turn that writes into `buffer`, which is empty and was used before: the first touch of
    /// memory costs more than the copy.
    pub(super) fn new(buffer: Buffer) -> Self {
        debug_assert!(buffer.is_empty());
        Self {
            records: buffer,
            needs_sync: false,
            is_patient: false,
            cached_bytes: 0,
            segments: Vec::new(),
        }
    }

    /// Whether this turn has no records that must be durable before a response is sent.
    pub fn is_empty(&self) -> bool {
        !self.needs_sync
    }

    /// Says that its records have waited in order to share their cost. The journal then prefers
    /// fewer bytes to a faster sync.
    pub fn mark_patient(&mut self) {
        self.is_patient = true;
    }

    /// Adds a record that must be durable before a response is sent.
    pub(crate) fn add(&mut self, record: &Record) {
        record.encode(&mut self.records.copied);
        self.needs_sync = true;
    }

    /// Adds a record that needs no sync of its own.
    pub(crate) fn add_lazily(&mut self, record: &Record) {
        record.encode(&mut self.records.copied);
    }

    /// Adds frames.
    pub(crate) fn add_frames(
        &mut self,
        log: LogId,
        generation: Generation,
        position: u64,
        frames: &[EncodedFrame],
    ) {
        record::encode_frames(&mut self.records, log, generation, position, frames);
        self.needs_sync = true;
    }

    /// Adds frames that the journal may replace with a reference to their segment.
    pub(crate) fn add_written(&mut self, frames: &[EncodedFrame], written: Written) {
        let (start, frontier) = (self.records.copied.len(), &written.frontier);
        let position = written.end.position - written.bytes;
        self.add_frames(frontier.log().id(), frontier.generation(), position, frames);
        self.records.note_written(start, written);
    }

    /// Counts bytes that bypassed the journal; the next checkpoint must sync them.
    pub(crate) fn count_cached(&mut self, bytes: u64) {
        self.cached_bytes += bytes;
    }

    /// Has these segments synced before the turn's records are written.
    pub(crate) fn sync_first(&mut self, segments: Vec<Arc<Frontier>>) {
        self.segments.extend(segments);
    }

    /// Where the turn stands, for [`Turn::rewind`].
    pub(crate) fn mark(&self) -> Mark {
        Mark {
            len: self.records.copied.len(),
            needs_sync: self.needs_sync,
        }
    }

    /// Takes back what was added since `mark`.
    pub(crate) fn rewind(&mut self, mark: Mark) {
        self.records.truncate(mark.len);
        self.needs_sync = mark.needs_sync;
    }

    pub(super) fn into_parts(self) -> Parts {
        Parts {
            records: self.records,
            needs_sync: self.needs_sync,
            is_patient: self.is_patient,
            cached_bytes: self.cached_bytes,
            segments: self.segments,
        }
    }
}

/// A point in a turn.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Mark {
    len: usize,
    needs_sync: bool,
}

/// A turn as the journal takes it.
#[derive(Debug)]
pub(super) struct Parts {
    pub(super) records: Buffer,
    pub(super) needs_sync: bool,
    pub(super) is_patient: bool,
    pub(super) cached_bytes: u64,
    pub(super) segments: Vec<Arc<Frontier>>,
}
