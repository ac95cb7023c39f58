//! Cutting a log's suffix off.

use super::log::Log;
use crate::error::{Error, Result};
use crate::journal::{Record, Turn};
use crate::{Offset, RaftIndex};

impl Log {
    /// Removes the frames from `first_removed` on. The segment is closed: what follows goes to
    /// another place. Nothing happens above the last index. Reads the disk where the frames before
    /// are not in memory.
    ///
    /// # Errors
    /// [`Error::Invalid`] at or below the commit index or below the first index; a retriable one:
    /// nothing was removed; [`Error::Poisoned`].
    pub fn truncate_suffix(&mut self, turn: &mut Turn, first_removed: RaftIndex) -> Result<()> {
        self.check_writable()?;
        if first_removed >= self.next_index {
            return Ok(());
        }
        if first_removed <= self.hard_state.commit || first_removed < self.start.index {
            return Err(Error::invalid(format!(
                "cannot remove index {first_removed} of log {}: it is committed or gone (first {}, \
                 commit {})",
                self.id(),
                self.start.index,
                self.hard_state.commit
            )));
        }
        self.seal_active();
        self.shorten_file(first_removed)?;
        self.next_offset = self.cut(first_removed);
        self.next_index = first_removed;
        self.shared
            .forget_damage(|range| range.missing.from >= first_removed);
        self.terms.retain(|(index, _)| *index < first_removed);
        self.note_truncated(turn, first_removed);
        Ok(())
    }

    /// Records that the log ends before `first_removed`, whatever its files hold.
    pub(super) fn note_truncated(&mut self, turn: &mut Turn, first_removed: RaftIndex) {
        // A generation of its own, so that nothing goes where the removed frames were.
        let next = self.next_generation;
        self.next_generation = next.next();
        turn.add(&Record::Truncated {
            log: self.id(),
            next,
            first_removed,
        });
        self.wrote_journal = true;
        self.shared.note_change();
        self.directory.note_leaving();
        self.directory.note_removal();
        self.show();
    }

    /// Seals the log's new last file. This is the only part of a truncation that can fail.
    fn shorten_file(&mut self, first_removed: RaftIndex) -> Result<()> {
        let ends_in_head = self
            .heads
            .first()
            .is_some_and(|head| head.spec().first_index < first_removed);
        let mut newest_first = self.sealed.iter_mut().rev();
        let last = newest_first.find(|last| last.segment.spec().first_index < first_removed);
        if let Some(last) = last.filter(|_| !ends_in_head)
            && last.segment.end().next_index > first_removed
        {
            last.segment
                .truncate(first_removed)
                .map_err(|error| self.shared.write_error(error))?;
        }
        Ok(())
    }

    /// Removes the frames from `first_removed` on from all segments, and returns the next offset.
    fn cut(&mut self, first_removed: RaftIndex) -> Offset {
        let mut next_offset = self.next_offset;
        while let Some(head) = self.heads.last_mut() {
            next_offset = head.spec().base_offset;
            if head.spec().first_index < first_removed {
                head.truncate(first_removed);
                return next_offset;
            }
            self.heads.pop();
        }
        while let Some(last) = self.sealed.last_mut() {
            if last.segment.spec().first_index < first_removed {
                let end = last.segment.end();
                // Behind a gap, the offset is that of the first frame removed.
                let is_before_gap = end.next_index < first_removed;
                return if is_before_gap {
                    next_offset
                } else {
                    end.next_offset
                };
            }
            next_offset = last.segment.spec().base_offset;
            self.retired.add(self.sealed.pop());
        }
        next_offset
    }
}
