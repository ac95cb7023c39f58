//! Translates the offsets of consumers from the source to the target.

use super::{PartitionCopy, Position, Translation};
use crate::Result;

impl PartitionCopy<'_> {
    /// Whether a consumer at the offset `target` has not reached the end of the target's log.
    pub(crate) fn ends_after(&self, target: u64) -> bool {
        self.has_target
            && self
                .known_position()
                .is_some_and(|it| target < it.next.target)
    }

    /// Where a consumer at the offset `source` continues. `None` unless the position is known.
    pub(crate) async fn translate(&self, source: u64) -> Result<Option<Translation>> {
        let Some(position) = self.known_position() else {
            return Ok(None);
        };
        let next = position.next;
        Ok(Some(Translation {
            target: self.place(&position, source).await?.min(next.target),
            is_final: source <= next.source && !position.must_skip(),
        }))
    }

    /// The target offset behind the last record that both sides have before the offset `source`,
    /// whichever side wrote it. So a group passes over what only the target has only if it has read
    /// something that follows there.
    pub(super) async fn place(&self, position: &Position, source: u64) -> Result<u64> {
        let (last, log) = (position.checkpoint.as_ref(), self.log());
        let last = last.filter(|_| self.has_checkpoints);
        let mut place = None;
        if let Some(last) = last
            && let Some(copy) = log
                .before_source(last, source, position.next.target)
                .await?
        {
            if copy.checkpoint.round == last.round {
                return Ok(copy.next.target);
            }
            place = Some(copy.next.target);
        }
        if let Some(origin) = &position.origin {
            place = place.max(origin.place(&self.context, source).await?);
        }
        if let Some(place) = place {
            return Ok(place);
        }
        // It has read none of them. It begins at the target's start, unless that is past the first.
        let mut first = match last {
            Some(last) => log.first(last).await?.target,
            None => position.next.target,
        };
        if let Some(origin) = &position.origin {
            first = first.min(origin.first(&self.context).await?);
        }
        if self.has_target {
            first = first.min(self.context.target.bounds(&self.target).await?.start);
        }
        Ok(first)
    }
}
