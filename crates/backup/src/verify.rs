//! Checks that the bucket has what a point names.

use std::ops::Range;

use highwater_consensus::GroupId;
use highwater_controller::backup::{Backup, Damage};
use highwater_proto::{SortIndirect as _, TopicId, TopicIdPartition};
use highwater_storage::Offset;

use crate::entry::{Entry, Piece, Records};
use crate::layout;
use crate::objects::{Error, Objects, side_by_side};
use crate::root::Root;

/// Objects that are read at a time.
const AT_ONCE: usize = 8;
/// Lost objects after which a call ends, so that its answer stays small.
const ENOUGH_LOST: usize = 1_000;

/// A place among the objects of a point. It means the same partition in a later one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The Raft group of an entry. A new partition gets a higher one than all others.
    pub entry: u64,
    /// In the recorded objects of that entry, an offset. After them, [`Position::PIECES`] plus a
    /// count of its pieces.
    pub object: u64,
}

/// What is to be checked.
#[derive(Clone, Copy, Debug, Default)]
pub struct Scope {
    /// Where to begin.
    pub from: Position,
    /// Whether every byte is read, and not only the footer of each object.
    pub reads: bool,
    /// The only topic; `None`: all.
    pub topic: Option<TopicId>,
}

/// What one call has checked.
#[derive(Debug, Default)]
pub struct Verified {
    /// Chunks.
    pub objects: u64,
    /// Their bytes.
    pub bytes: u64,
    /// What is absent or damaged.
    pub lost: Vec<Lost>,
    /// Where to go on; `None` if all is checked.
    pub position: Option<Position>,
}

/// An object that a point names and the bucket lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lost {
    /// Its partition.
    pub partition: TopicIdPartition,
    /// The Raft group of that partition.
    pub group: GroupId,
    /// Whether a restore must load it. Otherwise only its readers need it.
    pub is_piece: bool,
    /// Its offsets.
    pub offsets: Range<Offset>,
    /// Its path.
    pub path: String,
    /// What was found.
    pub reason: String,
}

impl Position {
    /// Above every offset.
    pub const PIECES: u64 = 1 << 63;

    /// Where to go on in another point, whose pieces may be others.
    #[must_use]
    pub fn in_another_point(self) -> Self {
        let object = self.object.min(Self::PIECES);
        Self { object, ..self }
    }
}

/// What the controller should learn of the objects that were found `lost` in one of its points.
/// Earlier points are not read: those that may name the same objects count as damaged.
pub fn damage_of(backup: &Backup, point: u64, lost: &[Lost], reads: bool) -> Damage {
    let first_to_name = |lost: &Lost| layout::point_at(&lost.path).map_or(0, |id| id.number);
    let is_newest = backup.kept.last().is_some_and(|it| it.id.number == point);
    let first = match lost.iter().map(first_to_name).min() {
        Some(first) if is_newest => first.min(point),
        _ => point,
    };
    let numbers = backup.kept.iter().map(|it| it.id.number);
    Damage {
        points: numbers
            .filter(|number| (first..=point).contains(number))
            .collect(),
        groups: lost.iter().map(|it| it.group).collect(),
        reads,
    }
}

/// Checks objects until all are checked or it `is_enough`.
///
/// # Errors
/// [`Error::Unavailable`]; [`Error::Lost`] if the entries themselves are.
pub fn verify(
    objects: &dyn Objects,
    root: &Root,
    Scope { from, reads, topic }: Scope,
    is_enough: impl Fn() -> bool,
) -> Result<Verified, Error> {
    let mut done = Verified::default();
    let entries = root.entries(objects, |entry| {
        entry.records().is_some() && topic.is_none_or(|topic| entry.partition.topic == topic)
    })?;
    let mut numbered = Vec::from_iter(entries.values().map(|entry| (entry.group.0, entry)));
    numbered.sort_indirect_by_key(|(number, _)| *number);
    let mut entries = numbered
        .into_iter()
        .skip_while(|(number, _)| *number < from.entry)
        .peekable();
    // The next object is the last.
    let mut unread: Vec<Unread<'_>> = Vec::new();
    loop {
        while unread.len() < AT_ONCE
            && let Some((number, entry)) = entries.next()
        {
            unread.splice(..0, first_of(number, entry).into_iter().rev());
        }
        unread.retain(|it| it.is_needed() && it.end() > from);
        let Some(next) = unread.last() else {
            match entries.peek() {
                Some(_) => continue,
                None => return Ok(done),
            }
        };
        if done.objects > 0 && is_enough() || done.lost.len() >= ENOUGH_LOST {
            done.position = Some(next.at.max(from));
            return Ok(done);
        }
        let chunks = unread
            .iter()
            .rev()
            .take_while(|it| it.piece.object.level == 0);
        let count = chunks.count().clamp(1, AT_ONCE);
        let batch = unread.split_off(unread.len() - count);
        let checked = side_by_side(objects, &batch, |one| one.check(objects, reads));
        for (one, listed) in batch.iter().zip(checked) {
            match listed {
                Ok(listed) => unread.extend(listed.into_iter().rev()),
                Err(Error::Lost { path, reason }) => done.lost.push(Lost {
                    partition: one.entry.partition,
                    group: one.entry.group,
                    is_piece: one.at.object >= Position::PIECES,
                    offsets: one.piece.object.span.offsets.clone(),
                    path,
                    reason,
                }),
                Err(error) => return Err(error),
            }
            if one.piece.object.level == 0 {
                done.objects += 1;
                done.bytes += one.piece.object.span.size();
            }
        }
    }
}

/// An object that is yet to be checked.
struct Unread<'a> {
    at: Position,
    entry: &'a Entry,
    piece: Piece,
}

impl<'a> Unread<'a> {
    fn recorded(number: u64, entry: &'a Entry, piece: Piece) -> Self {
        let at = Position {
            entry: number,
            object: piece.object.span.offsets.start.0,
        };
        Self { at, entry, piece }
    }

    /// A page also lists chunks that have expired.
    fn is_needed(&self) -> bool {
        let log_start = |records: &Records| records.state.offsets().start;
        Some(self.piece.object.span.offsets.end) > self.entry.records().map(log_start)
    }

    fn end(&self) -> Position {
        let object = match self.at.object < Position::PIECES {
            true => self.piece.object.span.offsets.end.0,
            false => self.at.object + 1,
        };
        Position { object, ..self.at }
    }

    /// Returns what it lists.
    fn check(&self, objects: &dyn Objects, reads: bool) -> Result<Vec<Self>, Error> {
        let footer = match reads {
            true => self.piece.open(objects)?.1,
            false => self.piece.footer(objects)?,
        };
        let listed = footer.objects.into_iter().map(Piece::of);
        Ok(Vec::from_iter(listed.map(|piece| {
            Self::recorded(self.at.entry, self.entry, piece)
        })))
    }
}

/// The objects that an entry names itself.
fn first_of(number: u64, entry: &Entry) -> Vec<Unread<'_>> {
    let Some(records) = entry.records() else {
        return Vec::new();
    };
    let recorded = records.state.remote().objects().iter().cloned();
    let recorded = recorded.filter(|_| records.needs_recorded());
    let recorded = recorded.map(|object| Unread::recorded(number, entry, Piece::of(object)));
    let pieces = (Position::PIECES..).zip(records.pieces.iter().cloned());
    let pieces = pieces.map(|(object, piece)| Unread {
        at: Position {
            entry: number,
            object,
        },
        entry,
        piece,
    });
    recorded.chain(pieces).collect()
}
