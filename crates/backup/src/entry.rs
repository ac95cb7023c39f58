//! What a point has of one partition or coordinator.

use std::ops::Range;

use bytes::Bytes;
use highwater_consensus::GroupId;
use highwater_partition::PointState;
use highwater_partition::remote::{Footer, Object};
use highwater_proto::internal::v1 as wire;
use highwater_proto::{PartitionIndex, TopicId, TopicIdPartition};
use highwater_storage::{Frame, Offset, Term};

use crate::layout;
use crate::objects::{Error, Objects, read};

/// One partition or coordinator in a point.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Which.
    pub partition: TopicIdPartition,
    /// Its Raft group.
    pub group: GroupId,
    /// Its epoch in the controller.
    pub epoch: u64,
    /// What it held.
    pub contents: Contents,
}

/// What an entry holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Contents {
    /// A coordinator's snapshot.
    Groups(Bytes),
    /// A partition.
    Records(Box<Records>),
}

/// The records of a partition: those in the objects that its state has recorded, and the pieces.
///
/// Invariant: the pieces follow each other, leave no gap after those objects or the log start, and
/// end with the log. Only one that is left out has none instead.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Records {
    /// The leader's state.
    pub state: PointState,
    /// The frames that a restored replica has on its disk.
    pub pieces: Vec<Piece>,
    /// Whether compaction may have changed them.
    pub is_cleaned: bool,
    /// Whether the topic is not backed up, so that only the recorded objects have records.
    pub is_left_out: bool,
}

/// A chunk or page, and where it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    /// The chunk or page.
    pub object: Object,
    /// The object in which it lies among others, and its position there.
    pub pack: Option<(String, u64)>,
}

impl Piece {
    /// One that is an object of its own.
    pub(crate) fn of(object: Object) -> Self {
        Self { object, pack: None }
    }

    /// The object of the bucket that it is in.
    pub fn path(&self) -> String {
        let pack = self.pack.as_ref();
        pack.map_or_else(|| self.object.to_string(), |(path, _)| path.clone())
    }

    /// The least size of that object.
    pub(crate) fn end(&self) -> u64 {
        self.place(self.object.footer_range()).end
    }

    pub(crate) fn footer(&self, objects: &dyn Objects) -> Result<Footer, Error> {
        let range = self.place(self.object.footer_range());
        let decode = |bytes: Bytes| Footer::decode(&self.object, &bytes);
        read(objects, &self.path(), Some(range), decode)
    }

    pub(crate) fn open(&self, objects: &dyn Objects) -> Result<(Vec<Frame>, Footer), Error> {
        let range = self.place(0..self.object.footer_range().end);
        let decode = |bytes| self.object.open(&bytes);
        read(objects, &self.path(), Some(range), decode)
    }

    fn place(&self, range: Range<u64>) -> Range<u64> {
        let position = self.pack.as_ref().map_or(0, |(_, position)| *position);
        position.saturating_add(range.start)..position.saturating_add(range.end)
    }

    fn encode(&self) -> wire::PointPiece {
        let (pack, position) = self.pack.clone().unwrap_or_default();
        wire::PointPiece {
            chunk: Some(self.object.encode()),
            pack,
            position,
        }
    }

    fn decode(piece: wire::PointPiece) -> Result<Self, String> {
        let pack = Some(piece.pack).filter(|path| !path.is_empty());
        let pack = pack.map(layout::checked).transpose()?;
        Ok(Self {
            object: Object::decode(piece.chunk.unwrap_or_default(), None)?,
            pack: pack.map(|path| (path, piece.position)),
        })
    }
}

impl Records {
    /// The offset after the records that the recorded objects have, or the log start.
    pub(crate) fn tail_start(&self) -> Offset {
        let log_start = self.state.offsets().start;
        self.state.remote().next_place(log_start).offset
    }

    /// Whether a restore needs the recorded objects. That of a compacted log which its pieces hold
    /// whole does not.
    pub(crate) fn needs_recorded(&self) -> bool {
        let first = self.pieces.first().map(|it| it.object.span.offsets.start);
        !(self.is_cleaned && first.is_some_and(|first| first <= self.state.offsets().start))
    }

    /// The offset after the last record that a restore brings back.
    pub fn end(&self) -> Offset {
        if self.is_left_out {
            self.tail_start()
        } else {
            self.state.offsets().end
        }
    }

    /// The number of offsets that a restore brings back, without the skipped ones.
    pub fn count(&self) -> u64 {
        let start = self.state.offsets().start;
        self.state.losses().records_in(start.0..self.end().0)
    }

    /// An estimate of their bytes.
    pub fn bytes(&self) -> u64 {
        let (state, tail) = (&self.state, self.tail_start());
        let pieces = self.pieces.iter().map(|it| it.object.span.bytes_from(tail));
        pieces.fold(
            state.remote().bytes(state.offsets().start),
            u64::saturating_add,
        )
    }

    fn check(&self) -> Result<(), String> {
        let (tail, end) = (self.tail_start(), self.state.offsets().end);
        let spans = Vec::from_iter(self.pieces.iter().map(|it| &it.object.span));
        let is_whole = match (spans.first(), spans.last()) {
            (Some(first), Some(last)) => first.offsets.start <= tail && last.offsets.end == end,
            _ => tail == end || self.is_left_out,
        };
        let follow = spans.windows(2).all(|it| it[0].end() == it[1].start());
        match is_whole && follow && self.pieces.iter().all(|it| it.object.level == 0) {
            true => Ok(()),
            false => Err("the pieces of a partition do not make its log".to_owned()),
        }
    }
}

impl Entry {
    /// Its records, unless it is a coordinator.
    pub fn records(&self) -> Option<&Records> {
        match &self.contents {
            Contents::Records(records) => Some(records),
            Contents::Groups(_) => None,
        }
    }

    pub(crate) fn encode(&self) -> Result<wire::PointEntry, String> {
        let entry = wire::PointEntry {
            topic_id: Bytes::copy_from_slice(self.partition.topic.as_bytes()),
            partition: self.partition.index.0,
            group_id: self.group.0,
            epoch: self.epoch,
            ..wire::PointEntry::default()
        };
        Ok(match &self.contents {
            Contents::Groups(snapshot) => wire::PointEntry {
                is_coordinator: true,
                state: snapshot.clone(),
                ..entry
            },
            Contents::Records(records) => {
                records.check()?;
                wire::PointEntry {
                    term: records.state.term.0,
                    state: records.state.encode(),
                    pieces: records.pieces.iter().map(Piece::encode).collect(),
                    is_cleaned: records.is_cleaned,
                    is_left_out: records.is_left_out,
                    ..entry
                }
            }
        })
    }

    /// Decodes an entry.
    ///
    /// # Errors
    /// Why no broker writes such a one.
    pub fn decode(entry: wire::PointEntry) -> Result<Self, String> {
        let topic = TopicId::from_slice(&entry.topic_id).ok_or("an entry names no topic")?;
        let index = PartitionIndex(entry.partition);
        let contents = if entry.is_coordinator {
            // A slice would keep the whole part in memory.
            Contents::Groups(Bytes::copy_from_slice(&entry.state))
        } else {
            let state = PointState::decode(Term(entry.term), &entry.state);
            let pieces = entry.pieces.into_iter().map(Piece::decode);
            let records = Records {
                state: state.map_err(|bad| bad.reason)?,
                pieces: pieces.collect::<Result<_, _>>()?,
                is_cleaned: entry.is_cleaned,
                is_left_out: entry.is_left_out,
            };
            records.check()?;
            Contents::Records(Box::new(records))
        };
        Ok(Self {
            partition: TopicIdPartition { topic, index },
            group: GroupId(entry.group_id),
            epoch: entry.epoch,
            contents,
        })
    }
}
