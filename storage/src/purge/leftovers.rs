//! The ranges of one file that nothing needs, and that may hold removed records.

use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use super::{Claim, Epoch};
use crate::fs::{self, Fs};

/// Bytes that are erased at once in a file that takes writes. Its writer may wait for one piece.
const PIECE_BYTES: u64 = 1 << 20;
/// The pause between two pieces of such a file, in which its writer gets the lock.
pub(crate) const PIECE_PAUSE: Duration = Duration::from_millis(1);

/// The leftovers of one file. They may overlap.
#[derive(Clone, Debug, Default)]
pub(crate) struct Leftovers(Vec<(Range<u64>, Claim)>);

impl Leftovers {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn add(&mut self, range: Range<u64>, claim: Claim) {
        if !range.is_empty() {
            self.0.push((range, claim));
        }
    }

    /// Notes that the file's current use has overwritten all bytes below `position`.
    pub(crate) fn note_overwritten(&mut self, position: u64) {
        for (range, _) in &mut self.0 {
            range.start = range.start.max(position);
        }
        self.0.retain(|(range, _)| !range.is_empty());
    }

    /// Whether the purge of `epoch` must erase anything here.
    pub(crate) fn has_due(&self, epoch: Epoch) -> bool {
        self.due(epoch).next().is_some()
    }

    /// Whether it must erase all of them.
    pub(crate) fn are_all_due(&self, epoch: Epoch) -> bool {
        self.0.iter().all(|(_, claim)| claim.is_due(epoch))
    }

    /// The first piece at or after `position` that the purge of `epoch` must erase.
    pub(crate) fn next_due_piece(&self, epoch: Epoch, position: u64) -> Option<Range<u64>> {
        let ahead = self.due(epoch).filter(|range| range.end > position);
        let first = ahead.min_by_key(|range| range.start)?;
        let start = first.start.max(position);
        let piece_end = (start + 1).next_multiple_of(PIECE_BYTES);
        Some(start..first.end.min(piece_end))
    }

    /// Forgets what the purge of `epoch` has durably erased.
    pub(crate) fn forget_due(&mut self, epoch: Epoch) {
        self.0.retain(|(_, claim)| !claim.is_due(epoch));
    }

    /// Erases, syncs and forgets the due ranges of the file at `path`. Nothing else may write or
    /// rename the file meanwhile, and it must have no unsynced bytes that matter. Blocks.
    pub(crate) fn purge(&mut self, fs: &dyn Fs, path: &Path, epoch: Epoch) -> fs::Result<()> {
        if !self.has_due(epoch) {
            return Ok(());
        }
        let file = fs.open(path)?;
        for range in self.due(epoch) {
            file.erase(range.clone())?;
        }
        file.sync_data()?;
        self.forget_due(epoch);
        Ok(())
    }

    fn due(&self, epoch: Epoch) -> impl Iterator<Item = &Range<u64>> {
        let due = self.0.iter().filter(move |(_, claim)| claim.is_due(epoch));
        due.map(|(range, _)| range)
    }
}

#[cfg(test)]
mod tests {
    use super::super::Epochs;
    use super::*;

    #[test]
    fn only_old_bytes_that_no_later_use_has_overwritten_are_due() {
        let epochs = Epochs::default();
        let mut leftovers = Leftovers::default();
        leftovers.add(0..3 * PIECE_BYTES, epochs.claim());
        let first = epochs.end_current();
        let used = 2 * PIECE_BYTES - 8;
        leftovers.note_overwritten(used);
        leftovers.add(0..used, epochs.claim());

        let piece_at = |position| leftovers.next_due_piece(first, position);
        assert_eq!(piece_at(0), Some(used..2 * PIECE_BYTES));
        assert_eq!(
            piece_at(2 * PIECE_BYTES),
            Some(2 * PIECE_BYTES..3 * PIECE_BYTES)
        );
        assert_eq!(piece_at(3 * PIECE_BYTES), None);

        assert!(epochs.has_claims_until(first));
        leftovers.forget_due(first);
        assert!(!epochs.has_claims_until(first));
        assert!(epochs.has_claims_until(epochs.end_current()));
    }
}
