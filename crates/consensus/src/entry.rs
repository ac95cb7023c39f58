//! The four forms of a log entry: as a machine proposes it, as Raft carries it, as a frame on disk,
//! as a machine applies it.
//!
//! Raft's `Entry.context` is one byte, the frame's kind. The offset count and the max timestamp of
//! a batch are in its header, which only [`content`] parses. A lost frame carries them as the
//! entry's data. A filler is an entry only inside of a log copy: Raft never sees one.

use bytes::Bytes;
use highwater_proto::batch::BatchHeader;
use highwater_storage::{Frame, FrameKind, NewFrame, Offset, RaftIndex, Term};
use raft::eraftpb::{Entry, EntryType};

use super::config::TERM_LIMIT;
use super::machine::{CommittedEntry, EntryKind, NewEntry};

/// The longest membership change accepted from a peer, in bytes. It bounds the parser's recursion.
const MAX_CHANGE_BYTES: usize = 4096;

/// Bytes of a lost frame's data: offset count (u32) and max timestamp (i64), little-endian.
const LOST_BYTES: usize = 12;

/// The max timestamp of a frame without records.
const NO_TIMESTAMP: i64 = -1;

/// What is wrong with an entry.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("entry {index}: {rule}")]
pub(super) struct BadEntry {
    pub(super) index: u64,
    pub(super) rule: &'static str,
}

/// What an entry holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Content {
    NoOp,
    ConfChange,
    Lost {
        offset_count: u32,
        max_timestamp_ms: i64,
    },
    ForMachine(EntryKind),
}

impl Content {
    /// What the entry of a proposal holds.
    pub(super) fn proposed(kind: EntryKind) -> Self {
        match kind {
            EntryKind::Lost { offset_count } => Self::Lost {
                offset_count,
                max_timestamp_ms: NO_TIMESTAMP,
            },
            EntryKind::Batch(_) | EntryKind::Events => Self::ForMachine(kind),
        }
    }
}

/// The entry that carries a proposal; Raft gives it its index and term.
pub(super) fn from_proposal(new: &NewEntry) -> Entry {
    let (kind, data) = match new.kind {
        EntryKind::Batch(_) => (FrameKind::Batch, new.data.clone()),
        EntryKind::Events => (FrameKind::Events, new.data.clone()),
        EntryKind::Lost { offset_count } => {
            (FrameKind::Lost, lost_data(offset_count, NO_TIMESTAMP))
        }
    };
    Entry {
        context: context(kind),
        data,
        ..Entry::default()
    }
}

/// Whether a frame stands for an entry that a repair has given up. Those that skip offsets
/// replace nothing: they have offsets, and fill no bytes.
pub(super) fn is_given_up(frame: &Frame) -> bool {
    frame.kind == FrameKind::Lost && (frame.offset_count == 0 || !frame.payload.is_empty())
}

fn lost_data(offset_count: u32, max_timestamp_ms: i64) -> Bytes {
    let mut data = [0; LOST_BYTES];
    data[..4].copy_from_slice(&offset_count.to_le_bytes());
    data[4..].copy_from_slice(&max_timestamp_ms.to_le_bytes());
    Bytes::copy_from_slice(&data)
}

/// The entry that a frame holds.
pub(super) fn from_frame(frame: Frame) -> Entry {
    let mut entry = Entry {
        index: frame.index.0,
        term: frame.term.0,
        ..Entry::default()
    };
    match frame.kind {
        FrameKind::NoOp => {}
        FrameKind::ConfChange => {
            entry.set_entry_type(EntryType::EntryConfChangeV2);
            entry.data = frame.payload;
        }
        FrameKind::Batch | FrameKind::Events => {
            entry.context = context(frame.kind);
            entry.data = frame.payload;
        }
        FrameKind::Lost => {
            entry.context = context(frame.kind);
            entry.data = lost_data(frame.offset_count, frame.max_timestamp_ms);
        }
        FrameKind::Filler => {
            entry.context = context(frame.kind);
            entry.data = [
                &frame.index.0.to_le_bytes()[..],
                &frame.offset_count.to_le_bytes(),
            ]
            .concat()
            .into();
        }
    }
    entry
}

/// Builds the entry for a kind and data that a peer sent. A filler that begins at `index` gets the
/// index at which it ends.
pub fn from_peer(kind: FrameKind, index: u64, term: u64, data: Bytes) -> Entry {
    let mut entry = Entry {
        index,
        term,
        data,
        ..Entry::default()
    };
    match kind {
        FrameKind::NoOp => {}
        FrameKind::ConfChange => entry.set_entry_type(EntryType::EntryConfChangeV2),
        FrameKind::Batch | FrameKind::Events | FrameKind::Lost => entry.context = context(kind),
        FrameKind::Filler => {
            entry.context = context(kind);
            entry.index = to_filler(&entry).map_or(index, |filler| filler.index.0);
        }
    }
    entry
}

/// The frame of a filler; `None` for any other entry.
pub(super) fn to_filler(entry: &Entry) -> Option<NewFrame> {
    if kind_of(entry) != Some(FrameKind::Filler) {
        return None;
    }
    let (last_index, offset_count) = entry.data.split_first_chunk()?;
    Some(NewFrame {
        index: RaftIndex(u64::from_le_bytes(*last_index)),
        term: Term(entry.term),
        kind: FrameKind::Filler,
        offset_count: u32::from_le_bytes(offset_count.try_into().ok()?),
        max_timestamp_ms: NO_TIMESTAMP,
        payload: Bytes::new(),
    })
}

/// The kind of an entry; `None` if no correct replica writes such an entry.
pub fn kind_of(entry: &Entry) -> Option<FrameKind> {
    kind(entry).ok()
}

/// The frame that keeps an entry.
pub(super) fn to_frame(entry: &Entry, content: Content) -> NewFrame {
    let (kind, offset_count, max_timestamp_ms) = match content {
        Content::NoOp => (FrameKind::NoOp, 0, NO_TIMESTAMP),
        Content::ConfChange => (FrameKind::ConfChange, 0, NO_TIMESTAMP),
        Content::Lost {
            offset_count,
            max_timestamp_ms,
        } => (FrameKind::Lost, offset_count, max_timestamp_ms),
        Content::ForMachine(EntryKind::Lost { offset_count }) => {
            (FrameKind::Lost, offset_count, NO_TIMESTAMP)
        }
        Content::ForMachine(EntryKind::Events) => (FrameKind::Events, 0, NO_TIMESTAMP),
        Content::ForMachine(EntryKind::Batch(facts)) => {
            (FrameKind::Batch, facts.offset_count, facts.max_timestamp_ms)
        }
    };
    NewFrame {
        index: RaftIndex(entry.index),
        term: Term(entry.term),
        kind,
        offset_count,
        max_timestamp_ms,
        payload: match kind {
            FrameKind::NoOp | FrameKind::Lost | FrameKind::Filler => Bytes::new(),
            FrameKind::Batch | FrameKind::ConfChange | FrameKind::Events => entry.data.clone(),
        },
    }
}

/// An entry on its way into the applied state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Committed {
    /// The empty entry of a new leader, or of a membership change that its leader ignored.
    NoOp,
    /// A membership change. Raft has already applied it.
    MembersChanged,
    /// What stands where records were lost.
    Lost {
        base_offset: Offset,
        offset_count: u32,
    },
    /// An entry for the machine.
    ForMachine(CommittedEntry),
}

impl Committed {
    /// The offset after this entry, which starts at `base_offset`.
    pub(super) fn next_offset(&self, base_offset: Offset) -> Offset {
        match self {
            Self::NoOp | Self::MembersChanged => base_offset,
            Self::Lost { offset_count, .. } => base_offset.plus(*offset_count),
            Self::ForMachine(entry) => base_offset.plus(entry.kind.offset_count()),
        }
    }
}

/// What a committed entry at `base_offset` means.
pub(super) fn to_committed(entry: Entry, content: Content, base_offset: Offset) -> Committed {
    match content {
        Content::NoOp => Committed::NoOp,
        Content::ConfChange => Committed::MembersChanged,
        Content::Lost { offset_count, .. } => Committed::Lost {
            base_offset,
            offset_count,
        },
        Content::ForMachine(kind) => Committed::ForMachine(CommittedEntry {
            index: RaftIndex(entry.index),
            term: Term(entry.term),
            kind,
            base_offset,
            data: entry.data,
        }),
    }
}

/// What a committed frame of the log means.
pub(super) fn frame_to_committed(frame: Frame) -> Result<Committed, BadEntry> {
    let base_offset = frame.base_offset;
    let entry = from_frame(frame);
    let content = content(&entry)?;
    Ok(to_committed(entry, content, base_offset))
}

/// Checks an entry that a peer sent.
pub(super) fn check(entry: &Entry, max_bytes: usize) -> Result<Content, BadEntry> {
    let kind = kind(entry)?;
    let bad = |rule| BadEntry {
        index: entry.index,
        rule,
    };
    if entry.term == 0 || entry.term >= TERM_LIMIT {
        return Err(bad("its term is 0, or 2^31 or more"));
    }
    let limit = match kind {
        FrameKind::ConfChange => MAX_CHANGE_BYTES,
        _ => max_bytes,
    };
    if entry.data.len() > limit {
        return Err(bad("it is longer than the limit"));
    }
    content(entry)
}

/// Which kind an entry is.
pub(super) fn kind(entry: &Entry) -> Result<FrameKind, BadEntry> {
    let bad = |rule| BadEntry {
        index: entry.index,
        rule,
    };
    match entry.get_entry_type() {
        EntryType::EntryConfChangeV2 => Ok(FrameKind::ConfChange),
        EntryType::EntryConfChange => Err(bad("it is a membership change in the v1 format")),
        EntryType::EntryNormal if entry.data.is_empty() && entry.context.is_empty() => {
            Ok(FrameKind::NoOp)
        }
        EntryType::EntryNormal => {
            let [code] = entry.context[..] else {
                return Err(bad("its context is not one byte"));
            };
            match FrameKind::from_code(code) {
                Some(FrameKind::NoOp | FrameKind::ConfChange) | None => {
                    Err(bad("its context is an unknown entry kind"))
                }
                Some(kind) => Ok(kind),
            }
        }
    }
}

/// Reads what an entry holds from its bytes.
pub(super) fn content(entry: &Entry) -> Result<Content, BadEntry> {
    let bad = |rule| BadEntry {
        index: entry.index,
        rule,
    };
    match kind(entry)? {
        FrameKind::NoOp => Ok(Content::NoOp),
        FrameKind::Filler => Err(bad("it stands for entries that compaction removed")),
        FrameKind::ConfChange => Ok(Content::ConfChange),
        FrameKind::Events => Ok(Content::ForMachine(EntryKind::Events)),
        FrameKind::Batch => {
            let header =
                BatchHeader::parse(&entry.data).map_err(|_| bad("it is not a record batch"))?;
            Ok(Content::ForMachine(EntryKind::Batch((&header).into())))
        }
        FrameKind::Lost => {
            let data: &[u8; LOST_BYTES] = entry.data[..]
                .try_into()
                .map_err(|_| bad("a lost entry must have 12 bytes"))?;
            let [c0, c1, c2, c3, time @ ..] = *data;
            Ok(Content::Lost {
                offset_count: u32::from_le_bytes([c0, c1, c2, c3]),
                max_timestamp_ms: i64::from_le_bytes(time),
            })
        }
    }
}

fn context(kind: FrameKind) -> Bytes {
    const CODES: &[u8] = &[0, 1, 2, 3, 4, 5, 6];
    let code = usize::from(kind.code());
    Bytes::from_static(&CODES[code..=code])
}

#[cfg(test)]
mod tests {
    use highwater_proto::batch::{BatchBuilder, NewRecord};

    use super::*;

    fn batch() -> Bytes {
        let mut builder = BatchBuilder::new();
        builder.append(&NewRecord::default()).unwrap();
        builder.finish(Default::default(), None).unwrap()
    }

    fn frame(kind: FrameKind, payload: Bytes) -> Frame {
        Frame {
            index: RaftIndex(7),
            term: Term(3),
            kind,
            base_offset: Offset(40),
            offset_count: u32::from(matches!(kind, FrameKind::Lost | FrameKind::Batch)),
            max_timestamp_ms: if kind == FrameKind::Lost { 99 } else { -1 },
            payload,
        }
    }

    #[test]
    fn every_kind_survives_the_way_from_frame_to_entry_and_back() {
        for (kind, payload) in [
            (FrameKind::NoOp, Bytes::new()),
            (FrameKind::ConfChange, Bytes::new()),
            (FrameKind::ConfChange, Bytes::from_static(b"\x08\x01")),
            (FrameKind::Events, Bytes::from_static(b"events")),
            (FrameKind::Lost, Bytes::new()),
        ] {
            let frame = frame(kind, payload);
            let entry = from_frame(frame.clone());
            let again = to_frame(&entry, check(&entry, 1 << 20).unwrap());
            assert_eq!(again.kind, kind);
            assert_eq!(again.payload, frame.payload);
            assert_eq!(again.offset_count, frame.offset_count);
            assert_eq!(again.max_timestamp_ms, frame.max_timestamp_ms);
        }
    }

    #[test]
    fn a_batch_says_itself_how_many_offsets_it_takes() {
        let entry = from_frame(frame(FrameKind::Batch, batch()));
        let content = content(&entry).unwrap();
        let frame = to_frame(&entry, content);
        assert_eq!((frame.kind, frame.offset_count), (FrameKind::Batch, 1));
        let Committed::ForMachine(committed) = to_committed(entry, content, Offset(40)) else {
            panic!("a batch is for the machine");
        };
        assert_eq!(
            (committed.base_offset, committed.kind.offset_count()),
            (Offset(40), 1)
        );
    }

    #[test]
    fn what_is_no_entry_of_ours_is_refused() {
        let good = from_frame(frame(FrameKind::Events, Bytes::from_static(b"events")));
        let with = |change: &dyn Fn(&mut Entry)| {
            let mut entry = good.clone();
            change(&mut entry);
            check(&entry, 16)
        };
        with(&|_| {}).unwrap();
        with(&|e| e.term = TERM_LIMIT).unwrap_err();
        with(&|e| e.term = 0).unwrap_err();
        with(&|e| e.data = Bytes::from_static(&[0; 17])).unwrap_err();
        with(&|e| e.context = Bytes::new()).unwrap_err();
        with(&|e| e.context = Bytes::from_static(&[9])).unwrap_err();
        with(&|e| e.context = Bytes::from_static(&[1])).unwrap_err();
        with(&|e| e.set_entry_type(EntryType::EntryConfChange)).unwrap_err();
    }
}
