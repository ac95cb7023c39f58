//! Reads and searches the part of a log that is in object storage.
//!
//! Nothing here waits for the bucket. What is not in memory is loaded in the background, and the
//! caller tries again when the partition's readers are woken.

use std::ops::Range;
use std::sync::Arc;

use highwater_consensus::machine::Timestamp;
use highwater_storage::{Batches, Frame, Offset};
use highwater_topic::TopicConfig;

use super::PartitionLog;
use crate::remote::{Footer, Object, Span};
use crate::retention::expired_below;
use crate::{AbortedIndex, PartitionShared};

/// Blocks that are loaded ahead of a sequential reader.
const BLOCKS_AHEAD: usize = 4;

/// Gives the parts of objects. A part that is loaded for a reader stays until it is used.
pub trait Tier: std::fmt::Debug + Send + Sync {
    /// The footer of an object.
    ///
    /// # Errors
    /// See [`TierError`].
    fn footer(
        &self,
        object: &Object,
        reader: &Arc<PartitionShared>,
    ) -> Result<Arc<Footer>, TierError>;

    /// The frames of a block. It counts as in use until it is [released](Self::release).
    ///
    /// # Errors
    /// See [`TierError`].
    fn block(
        &self,
        chunk: &Object,
        block: &Span,
        reader: &Arc<PartitionShared>,
    ) -> Result<Arc<[Frame]>, TierError>;

    /// The reader of a block needs it no more.
    fn release(&self, _chunk: &Object, _block: &Span) {}

    /// Loads a block that will soon be read. False if there is no room for that.
    fn prefetch(&self, _chunk: &Object, _block: &Span, _reader: &Arc<PartitionShared>) -> bool {
        false
    }
}

/// Why a part of an object is not given.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TierError {
    /// It is being loaded. The partition's readers are woken when that ends.
    #[error("the records are still being loaded from object storage")]
    Loading,
    /// It cannot be loaded now.
    #[error("the records are in object storage, which this broker cannot read at the moment")]
    Unavailable,
    /// The object with these offsets is absent or corrupt.
    #[error("offsets {} to {} are missing or corrupt in object storage", .0.start, .0.end.0 - 1)]
    Lost(Range<Offset>),
}

/// What a read is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The next read is likely to continue where it ends.
    Fetch,
    Search,
}

/// A block with the chunk that it is in.
struct Block {
    chunk: Object,
    span: Span,
}

/// Where a descent has ended.
enum Found {
    Object(Object),
    Block(Block),
}

impl Found {
    fn span(self) -> Span {
        match self {
            Self::Object(object) => object.span,
            Self::Block(block) => block.span,
        }
    }
}

/// Which span a descent looks for.
#[derive(Clone, Copy)]
struct Wanted<'a> {
    offsets: &'a Range<Offset>,
    /// Whether the span, or a part of it, may be the one.
    matches: &'a dyn Fn(&Span) -> bool,
    /// Whether the object as a whole is enough of an answer.
    suffices: &'a dyn Fn(&Object) -> bool,
}

impl PartitionLog {
    /// The aborted transactions of the records from `offset` on, and the offset up to which that
    /// index is complete. `None` if a trim has passed the offset.
    ///
    /// # Errors
    /// See [`TierError`].
    #[inline]
    pub fn aborted_from(
        &self,
        offset: Offset,
    ) -> Result<Option<(Arc<AbortedIndex>, Offset)>, TierError> {
        let known = self.shared.transactions();
        if offset < known.log_start {
            return Ok(None);
        }
        if offset >= known.moved_below {
            return Ok(Some((Arc::clone(&known.aborted), Offset(u64::MAX))));
        }
        let found = self.descend(Wanted {
            offsets: &(offset..offset.plus(1)),
            matches: &|_| true,
            suffices: &|object| object.level == 0,
        })?;
        let Some(Found::Object(chunk)) = found else {
            return Ok(None);
        };
        let footer = self.tier()?.footer(&chunk, &self.shared)?;
        Ok(Some((Arc::clone(&footer.aborted), chunk.span.offsets.end)))
    }

    /// The log start by which retention drops evicted records, if it drops any. It needs the bucket
    /// only for a size limit, which waits while that cannot be read.
    pub fn start_by_retention(
        &self,
        config: &TopicConfig,
        now: Option<Timestamp>,
    ) -> Option<Offset> {
        let held = self.start()..self.shared.last_stable_offset();
        let evicted = self.tiered(&held);
        if evicted.is_empty() {
            return None;
        }
        let by_age = expired_below(&self.shared.marks(), config, now);
        let by_size = config.size_limit_bytes().and_then(|limit| {
            let end = self.shared.remote().next_place(held.start);
            let tail = self.local.estimated_bytes(end.offset..Offset(u64::MAX));
            let tail = tail.saturating_sub(self.shared.queues().event_bytes().from(end.offset));
            let surplus = (end.bytes + tail).checked_sub(limit)?;
            let is_kept = |span: &Span| span.bytes.end > surplus;
            let is_whole = |span: &Span| span.bytes.start >= surplus;
            let kept = self.first_span(&evicted, is_kept, is_whole).ok()?;
            Some(kept.map_or(evicted.end, |kept| kept.offsets.start))
        });
        let start = by_age.max(by_size)?.min(evicted.end);
        (start > held.start).then_some(start)
    }

    /// Those of the offsets `held` that only the tier has.
    pub(super) fn tiered(&self, held: &Range<Offset>) -> Range<Offset> {
        match self.shared.remote().end() {
            end if end > held.start => held.start..self.local_start().min(end).min(held.end),
            _ => held.start..held.start,
        }
    }

    /// The first block among `offsets` that `matches`, or a larger span around it that `suffices`.
    /// A span must match whenever a part of it does.
    pub(super) fn first_span(
        &self,
        offsets: &Range<Offset>,
        matches: impl Fn(&Span) -> bool,
        suffices: impl Fn(&Span) -> bool,
    ) -> Result<Option<Span>, TierError> {
        let found = self.descend(Wanted {
            offsets,
            matches: &matches,
            suffices: &|object| suffices(&object.span),
        })?;
        Ok(found.map(Found::span))
    }

    /// Reads as [`LogReader::read`](highwater_storage::LogReader::read) does, within one block.
    /// `None` if no chunk holds `from`.
    pub(super) fn read_tier(
        &self,
        from: Offset,
        upto: Offset,
        max_bytes: u64,
        purpose: Purpose,
    ) -> Result<Option<Batches>, TierError> {
        let Some(Block { chunk, span }) = self.block_at(from)? else {
            return Ok(None);
        };
        let tier = self.tier()?;
        let all = tier.block(&chunk, &span, &self.shared)?;
        let first = all.partition_point(|frame| frame.next_offset() <= from);
        let (mut frames, mut bytes) = (Vec::new(), 0);
        for frame in all[first..]
            .iter()
            .take_while(|frame| frame.base_offset < upto)
        {
            bytes += frame.payload.len() as u64;
            if bytes > max_bytes && !frames.is_empty() {
                break;
            }
            frames.push(frame.clone());
        }
        let next = frames.last().map_or(upto, Frame::next_offset);
        if purpose == Purpose::Search || next >= span.offsets.end.min(upto) {
            tier.release(&chunk, &span);
        }
        // One who only looks at the first records does not get as far as the middle.
        let middle = Offset(span.offsets.start.0.midpoint(span.offsets.end.0));
        if purpose == Purpose::Fetch && (from..next).contains(&middle) {
            self.prefetch(tier, span.offsets.end..upto);
        }
        Ok(Some(Batches { frames }))
    }

    fn prefetch(&self, tier: &dyn Tier, mut offsets: Range<Offset>) {
        for _ in 0..BLOCKS_AHEAD {
            let next = (!offsets.is_empty()).then(|| self.block_at(offsets.start));
            match next {
                Some(Ok(Some(Block { chunk, span })))
                    if tier.prefetch(&chunk, &span, &self.shared) =>
                {
                    offsets.start = span.offsets.end;
                }
                _ => return,
            }
        }
    }

    fn block_at(&self, offset: Offset) -> Result<Option<Block>, TierError> {
        let found = self.descend(Wanted {
            offsets: &(offset..offset.plus(1)),
            matches: &|_| true,
            suffices: &|_| false,
        })?;
        Ok(match found {
            Some(Found::Block(block)) => Some(block),
            _ => None,
        })
    }

    fn descend(&self, wanted: Wanted<'_>) -> Result<Option<Found>, TierError> {
        self.descend_in(self.shared.remote().objects(), wanted)
    }

    fn descend_in(
        &self,
        objects: &[Object],
        wanted: Wanted<'_>,
    ) -> Result<Option<Found>, TierError> {
        let is_wanted = |span: &Span| span.overlaps(wanted.offsets) && (wanted.matches)(span);
        for object in objects.iter().filter(|object| is_wanted(&object.span)) {
            if (wanted.suffices)(object) {
                return Ok(Some(Found::Object(object.clone())));
            }
            let footer = self.tier()?.footer(object, &self.shared)?;
            if let Some(span) = footer.blocks.iter().find(|span| is_wanted(span)) {
                let (chunk, span) = (object.clone(), span.clone());
                return Ok(Some(Found::Block(Block { chunk, span })));
            }
            if let Some(found) = self.descend_in(&footer.objects, wanted)? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    fn tier(&self) -> Result<&dyn Tier, TierError> {
        self.tier.as_deref().ok_or(TierError::Unavailable)
    }
}
