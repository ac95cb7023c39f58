//! Keeps apart the source offsets that had nothing to copy and those that were deleted too early.

use std::ops::Range;

use super::{PartitionCopy, Position};
use crate::offset_map::{Anchor, OffsetMap};
use crate::{Error, Result};

impl PartitionCopy<'_> {
    /// Writes the first checkpoint, which names the source and where it began.
    pub(super) async fn begin(&self, position: &mut Position) -> Result<()> {
        let next = position.next;
        // A partition that was added meanwhile has no record from before the copy.
        if self.has_topic_begun {
            self.note_deleted(position, 0..next.source);
        }
        position.skipped.passed = Some(next);
        let first = match position.keeps_offsets {
            true => Anchor::same(next.target),
            false => next,
        };
        let map = OffsetMap::new(first);
        self.write_checkpoint(position, &map, false).await.map(drop)
    }

    /// Continues at the source's start, after it has refused the position as out of range.
    pub(super) async fn skip_deleted(&self, position: &mut Position, refusal: Error) -> Result<()> {
        let start = self.check_source_reaches(position.next.source).await?.start;
        if position.next.source >= start {
            return Err(Error::transient(refusal.message));
        }
        self.note_deleted(position, position.skipped.owed_from(position.next)..start);
        position.next.source = start;
        self.store_passed(position).await
    }

    fn note_deleted(&self, position: &mut Position, offsets: Range<u64>) {
        if !offsets.is_empty() {
            self.context.note(format!(
                "{}: the source deleted offsets {} to {} before they were copied",
                self.source,
                offsets.start,
                offsets.end - 1
            ));
        }
        position.skipped.add_deleted(offsets);
    }

    /// Stores a position that is ahead of its checkpoint's map: no record may follow.
    pub(super) async fn store_passed(&self, position: &mut Position) -> Result<()> {
        let (Some(last), next) = (position.checkpoint.clone(), position.next) else {
            return Ok(());
        };
        let mapped = Anchor {
            source: last.map.to_source(next.target),
            ..next
        };
        if position.skipped.owed_from(mapped) < next.source {
            position.skipped.passed = Some(next);
        }
        if position.skipped != last.skipped {
            self.check_unchanged(position).await?;
            self.write_checkpoint(position, &last.map, false).await?;
        }
        Ok(())
    }
}
