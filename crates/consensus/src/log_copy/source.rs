//! The source side of a log copy.

use highwater_storage::{
    Error as StorageError, Frame, FrameKind, LogReader, Offset, RaftIndex, StagedFrom,
};
use raft::eraftpb::Entry;

use crate::entry;

/// The frames of a replica's log up to an applied index. Reads bypass the replica's shard.
#[derive(Debug)]
pub struct Source {
    pub(crate) reader: LogReader,
    pub(crate) begins: StagedFrom,
    /// Whether the log has the frames that were offloaded, and not those of a compaction.
    pub(crate) may_skip: bool,
    pub(crate) upto: RaftIndex,
    pub(crate) total_bytes: u64,
    /// Frames that are in no file.
    pub(crate) unfiled: Vec<Frame>,
}

/// Why a replica gives nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SourceRefusal {
    /// It is not on this broker, or failed.
    #[error("that replica is not running on this broker")]
    NotHere,
    /// The requester is not a member of the group according to the state applied here.
    #[error("the requesting replica is not a member of the group")]
    NoMember,
    /// This replica has not applied all requested entries yet, nor has it them as the leader.
    #[error("the source has not applied that index yet")]
    NotYet,
    /// The log starts above the requested index, or was compacted by a later state.
    #[error("the log begins above that index")]
    Past,
}

impl Source {
    /// Leaves out the records below `tail`, where that is allowed. The offer must know them to be
    /// offloaded. Blocks.
    #[must_use]
    pub fn without_offloaded(mut self, tail: Offset) -> Self {
        if !self.may_skip || tail <= self.begins.offset {
            return self;
        }
        // If the frame before it cannot be read, all are copied.
        let found = self.reader.read(Offset(tail.0 - 1), tail, 0);
        let before = found.ok().and_then(|mut found| found.frames.pop());
        if let Some(before) = before.filter(|it| it.next_offset() == tail && it.index <= self.upto)
        {
            self.begins = StagedFrom {
                index: before.index.next(),
                offset: tail,
                term_before: before.term,
                ..self.begins
            };
            self.total_bytes = self.reader.estimated_bytes(tail..Offset(u64::MAX));
        }
        self
    }

    /// Where the log begins.
    pub fn begins(&self) -> StagedFrom {
        self.begins
    }

    /// Bytes of the whole log.
    pub fn total_bytes(&self) -> u64 {
        self.total_bytes
    }

    /// The entries from `from` on that fit into `max_bytes` of payload, but at least one. Returns
    /// none at the end, or if the log lacks `from`. Blocks.
    ///
    /// # Errors
    /// [`StorageError::Compacted`] if the log start has advanced or the log was rewritten: ask for
    /// another source. Unreadable data stops the source replica.
    pub fn read(&self, from: RaftIndex, max_bytes: u64) -> Result<Vec<Entry>, StorageError> {
        if from > self.upto {
            return Ok(Vec::new());
        }
        let frames = self.read_frames(from, max_bytes)?;
        let cleaned = self.reader.cleaned();
        if cleaned != self.begins.cleaned {
            return Err(StorageError::Compacted {
                index: from,
                first: cleaned.rewritten_below,
            });
        }
        // A filler has the last of the indexes that it stands for.
        let covers = |first: &Frame| {
            first.index == from || (first.kind == FrameKind::Filler && first.index > from)
        };
        if !frames.first().is_some_and(covers) {
            return Ok(Vec::new());
        }
        Ok(frames.into_iter().map(entry::from_frame).collect())
    }

    fn read_frames(&self, from: RaftIndex, max_bytes: u64) -> Result<Vec<Frame>, StorageError> {
        match self.reader.entries(from, self.upto.next(), max_bytes) {
            Err(error @ StorageError::Compacted { .. }) => {
                let wanted = |frame: &&Frame| from <= frame.index && frame.index <= self.upto;
                let found: Vec<_> = self.unfiled.iter().filter(wanted).cloned().collect();
                match found.first() {
                    Some(first) if first.index == from => Ok(found),
                    _ => Err(error),
                }
            }
            read => read,
        }
    }
}
