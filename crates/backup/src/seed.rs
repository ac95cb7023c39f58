//! Turns an entry into the log and the state with which a restored group begins.
//!
//! Every first replica does so by itself, and all get the same. The frames keep their offsets and
//! terms. They are numbered anew, because the entries between them are not in the bucket.

use std::ops::Range;

use bytes::Bytes;
use highwater_storage::{Cleaned, FrameKind, NewFrame, Offset, RaftIndex, StagedFrom, Term};

use crate::entry::{Contents, Entry, Records};
use crate::objects::{Error, Objects};

/// The index before the first frame. It is not 0, or a later replica would take the frames for
/// the group's whole history.
const BEFORE: RaftIndex = RaftIndex(1);
/// Frames that stand for records which were left out. No log has as many offsets as they can take.
const MOST_HOLES: usize = 1 << 16;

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

    /// Loads the frames, and gives them to `append` in order.
    ///
    /// # Errors
    /// Those of the bucket, and of `append`.
    pub fn sow(
        self,
        objects: &dyn Objects,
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
        let (offsets, snapshot) = match self.0.map(|entry| &entry.contents) {
            None => (end..end, Bytes::new()),
            Some(Contents::Groups(snapshot)) => (end..end, snapshot.clone()),
            Some(Contents::Records(records)) => {
                let mut aborted = Vec::new();
                for piece in &records.pieces {
                    let (frames, footer) = piece.open(objects)?;
                    give(frames.into_iter().map(NewFrame::from).collect())?;
                    aborted.push(footer.aborted);
                    end = piece.object.span.offsets.end;
                }
                let state = records.state.clone();
                let (last_term, hole) = (state.term, end..state.offsets().end);
                let unusable = |reason| Error::lost("with its state", reason);
                let restored = state.restored(&aborted).map_err(unusable)?;
                let holes = holes(hole).map_err(unusable)?.into_iter();
                let holes = holes.map(|count| (FrameKind::Lost, count, Bytes::new()));
                let aborts = restored.aborts.into_iter();
                let aborts = aborts.map(|marker| (FrameKind::Batch, 1, marker));
                let frame = |(kind, offset_count, payload)| NewFrame {
                    index: BEFORE,
                    term: last_term,
                    kind,
                    offset_count,
                    max_timestamp_ms: -1,
                    payload,
                };
                give(holes.chain(aborts).map(frame).collect())?;
                (restored.offsets, restored.snapshot)
            }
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

/// The offset counts of the frames that stand for these offsets.
fn holes(mut offsets: Range<Offset>) -> Result<Vec<u32>, String> {
    let mut counts = Vec::new();
    while !offsets.is_empty() {
        if counts.len() == MOST_HOLES {
            return Err("it has too many offsets".to_owned());
        }
        let count = u32::try_from(offsets.end.0 - offsets.start.0).unwrap_or(u32::MAX);
        offsets.start = offsets.start.plus(count);
        counts.push(count);
    }
    Ok(counts)
}
