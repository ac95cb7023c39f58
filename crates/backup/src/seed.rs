//! Turns an entry into the log and the state with which a restored group begins.
//!
//! Every first replica does so by itself, and all get the same. The frames keep their offsets and
//! terms. They are numbered anew, because the entries between them are not in the bucket.

use std::ops::Range;

use bytes::Bytes;
use highwater_consensus::machine::NewEntry;
use highwater_partition::{PointState, RestoreGap, RestoredState};
use highwater_storage::{Cleaned, FrameKind, NewFrame, Offset, RaftIndex, StagedFrom, Term};

use crate::entry::{Contents, Entry, Records};
use crate::objects::{Error, Objects};

/// The index before the first frame. It is not 0, or a later replica would take the frames for
/// the group's whole history.
const BEFORE: RaftIndex = RaftIndex(1);
/// No log has so many offsets. It bounds the frames that stand for records which were left out.
const MOST_LEFT_OUT: u64 = 1 << 48;

/// What a restored partition or coordinator begins with.
#[derive(Clone, Copy, Debug)]
pub struct Seed<'a>(Option<&'a Entry>);

/// The state after a seed's frames.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sown {
    /// Its index.
    pub index: RaftIndex,
    /// The term of the entry there.
    pub term: Term,
    /// The term of the leader that was captured.
    pub last_term: Term,
    /// The offsets of the log.
    pub offsets: Range<Offset>,
    /// The machine's snapshot.
    pub snapshot: Bytes,
}

impl<'a> Seed<'a> {
    /// Without an entry, the partition or coordinator begins empty.
    pub fn of(entry: Option<&'a Entry>) -> Self {
        Self(entry)
    }

    fn records(self) -> Option<&'a Records> {
        self.0?.records()
    }

    /// Where the frames of a partition begin.
    pub fn begins(self) -> StagedFrom {
        let records = self.records();
        let first = records.and_then(|it| it.pieces.first());
        let first = first.map(|it| &it.object.span);
        let (offset, term_before) = match (first, records) {
            (Some(span), _) => (span.offsets.start, span.first_term),
            (None, Some(records)) => (records.tail_start(), records.state.term),
            (None, None) => (Offset(0), Term(1)),
        };
        let pieces = records.iter().flat_map(|it| &it.pieces);
        let last =
            RaftIndex(pieces.fold(BEFORE.0, |at, it| at.saturating_add(it.object.span.frames)));
        let cleaned = Cleaned {
            version: last.0,
            rewritten_below: last.next(),
            compacted_below: last.next(),
            as_of: last,
            ..Cleaned::NEVER
        };
        let is_cleaned = first.is_some() && records.is_some_and(|it| it.is_cleaned);
        StagedFrom {
            index: BEFORE.next(),
            offset,
            term_before,
            cleaned: if is_cleaned { cleaned } else { Cleaned::NEVER },
        }
    }

    /// Loads the frames, and gives them to `append` in order. A partition skips the `gap` after
    /// them. A coordinator has no offsets, so it must be given none.
    ///
    /// # Errors
    /// Those of the bucket, and of `append`.
    pub fn sow(
        self,
        objects: &dyn Objects,
        gap: Option<RestoreGap>,
        mut append: impl FnMut(&[NewFrame]) -> Result<(), Error>,
    ) -> Result<Sown, Error> {
        let begins = self.begins();
        let (mut index, mut term, mut end) = (BEFORE, begins.term_before, begins.offset);
        let mut give = |mut frames: Vec<NewFrame>| {
            for frame in &mut frames {
                (index, term) = (index.next(), frame.term);
                frame.index = index;
            }
            append(&frames)
        };
        let mut aborted = Vec::new();
        let state = match self.0.map(|entry| &entry.contents) {
            None => gap.map(|_| PointState::of_offsets(begins.term_before, end..end)),
            Some(Contents::Groups(_)) => None,
            Some(Contents::Records(records)) => {
                for piece in &records.pieces {
                    let (frames, footer) = piece.open(objects)?;
                    give(frames.into_iter().map(NewFrame::from).collect())?;
                    aborted.push(footer.aborted);
                    end = piece.object.span.offsets.end;
                }
                Some(records.state.clone())
            }
        };
        let (offsets, snapshot) = match (state, self.0.map(|entry| &entry.contents)) {
            (Some(state), _) => {
                let unusable = |reason| Error::lost("with its state", reason);
                let last_term = state.term;
                let left_out = state.offsets().end.0.saturating_sub(end.0);
                if left_out > MOST_LEFT_OUT {
                    return Err(unusable("it has too many offsets".to_owned()));
                }
                let restored = state.restored(&aborted, gap).map_err(unusable)?;
                give(last_frames(last_term, left_out, &restored))?;
                (restored.offsets, restored.snapshot)
            }
            (None, Some(Contents::Groups(snapshot))) => (end..end, snapshot.clone()),
            (None, _) => (end..end, Bytes::new()),
        };
        Ok(Sown {
            index,
            term,
            last_term: self.records().map_or(term, |records| records.state.term),
            offsets,
            snapshot,
        })
    }
}

/// The frames after those in the bucket: the offsets of records that the point has `left_out`, the
/// markers that abort its open transactions, and the gap. They have no indexes yet.
fn last_frames(term: Term, left_out: u64, restored: &RestoredState) -> Vec<NewFrame> {
    let frame = |kind, offset_count, payload| NewFrame {
        index: BEFORE,
        term,
        kind,
        offset_count,
        max_timestamp_ms: -1,
        payload,
    };
    let lost = |entry: NewEntry| frame(FrameKind::Lost, entry.kind.offset_count(), Bytes::new());
    let abort = |marker: &Bytes| frame(FrameKind::Batch, 1, marker.clone());
    NewEntry::skipping(left_out)
        .map(lost)
        .chain(restored.aborts.iter().map(abort))
        .chain(NewEntry::skipping(restored.skipped).map(lost))
        .collect()
}
