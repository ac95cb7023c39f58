//! Writes what one broker has captured for a point.
//!
//! The frames that a partition has not recorded in the bucket become *pieces*: its tail, or all of
//! a log that is compacted. Small ones share an object, so that slow partitions cost no request
//! each. Large ones are objects of their own. The next point names both kinds again, so that it
//! writes only the frames that are new.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use highwater_consensus::GroupId;
use highwater_controller::backup::PointId;
use highwater_partition::PointState;
use highwater_partition::remote::{Cut, Name, Place};
use highwater_proto::TopicIdPartition;
use highwater_proto::internal::v1 as wire;
use highwater_storage::{Offset, PinnedLog, SplitMix64};
use prost::Message;

use crate::entry::{Contents, Entry, Piece, Records};
use crate::layout::{self, POINTS};
use crate::objects::{Error, Objects};
use crate::root::{Root, write_part};

/// What a leader held when a point was taken.
#[derive(Debug)]
pub struct Capture {
    /// The partition or coordinator.
    pub partition: TopicIdPartition,
    /// Its Raft group.
    pub group: GroupId,
    /// Its epoch in the controller.
    pub epoch: u64,
    /// The pieces of it that points up to this number have written are not named again, because the
    /// bucket may have lost them, or they may hold erased records.
    pub suspect_until: Option<u64>,
    /// What it held.
    pub held: Captured,
}

/// The contents of a [`Capture`].
#[derive(Debug)]
pub enum Captured {
    /// A coordinator's snapshot.
    Groups(Bytes),
    /// A partition whose topic is not backed up.
    LeftOut(Box<PointState>),
    /// Any other.
    Records {
        /// Its state.
        state: Box<PointState>,
        /// Its segments, compacted by no later state than that.
        log: PinnedLog,
        /// Whether it is compacted, and needs no recorded object to be read.
        stays_whole: bool,
    },
}

/// Writes entries, and the pieces that they name.
pub struct Writer<'a> {
    objects: &'a dyn Objects,
    /// The number of the point.
    number: u64,
    folder: Arc<str>,
    chunk_bytes: u64,
    random: SplitMix64,
    /// The path and the bytes of the object for small pieces.
    pack: (String, Vec<u8>),
    entries: wire::PointEntries,
    entry_bytes: u64,
    parts: Vec<wire::PointPart>,
    /// See [`Writer::without_packs_until`].
    last_old_pack: Option<u64>,
}

impl<'a> Writer<'a> {
    /// A piece is an object of its own from this part of `remote.chunk_bytes` on.
    pub const LARGE_PART: u64 = 16;
    /// The same for a piece that has not changed since the last point.
    const IDLE_PART: u64 = 256;
    /// So many points name a shared object. Without a limit, one idle partition would keep the
    /// deleted records of all others in it forever, and a slow one would gather pieces without end.
    const PACK_LIFE: u64 = 12;

    /// A writer of objects of about `chunk_bytes`. `seed` must be random.
    pub fn new(objects: &'a dyn Objects, point: PointId, chunk_bytes: u64, seed: u64) -> Self {
        let mut writer = Self {
            objects,
            number: point.number,
            folder: layout::path_in(POINTS, point).into(),
            chunk_bytes,
            random: SplitMix64::new(seed),
            pack: Default::default(),
            entries: wire::PointEntries::default(),
            entry_bytes: 0,
            parts: Vec::new(),
            last_old_pack: None,
        };
        writer.pack.0 = writer.new_path("pack");
        writer
    }

    /// Names none of the shared objects that points up to this number have written. Otherwise the
    /// pieces of other partitions would keep erased records in the bucket.
    #[must_use]
    pub fn without_packs_until(mut self, number: Option<u64>) -> Self {
        self.last_old_pack = number;
        self
    }

    /// Writes all captures. Returns the parts with their entries, and the groups that have one.
    /// `unreadable` hears why a log is not among them.
    ///
    /// # Errors
    /// [`Error::Unavailable`].
    pub fn write_all(
        mut self,
        captures: Vec<Capture>,
        previous: Option<PointId>,
        mut unreadable: impl FnMut(TopicIdPartition, &str),
    ) -> Result<(Vec<wire::PointPart>, Vec<GroupId>), Error> {
        let groups = BTreeSet::from_iter(captures.iter().map(|it| it.group));
        let is_useful = |entry: &Entry| groups.contains(&entry.group) && entry.records().is_some();
        let earlier = entries_of(self.objects, previous, is_useful)?;
        let mut written = Vec::new();
        for capture in captures {
            let (partition, group) = (capture.partition, capture.group);
            match self.entry(capture, earlier.get(&partition))? {
                Ok(entry) => {
                    self.add(&entry)?;
                    written.push(group);
                }
                Err(reason) => unreadable(partition, &reason),
            }
        }
        Ok((self.finish()?, written))
    }

    /// The inner error says why the log cannot be read.
    fn entry(
        &mut self,
        capture: Capture,
        earlier: Option<&Entry>,
    ) -> Result<Result<Entry, String>, Error> {
        let (group, epoch) = (capture.group, capture.epoch);
        let contents = match capture.held {
            Captured::Groups(snapshot) => Contents::Groups(snapshot),
            Captured::LeftOut(state) => Contents::Records(Box::new(Records {
                state: state.without_tail(),
                pieces: Vec::new(),
                is_cleaned: false,
                is_left_out: true,
            })),
            Captured::Records {
                state,
                log,
                stays_whole,
            } => {
                // Under another group or epoch, the same offsets may hold other records.
                let earlier = earlier.filter(|it| (it.group, it.epoch) == (group, epoch));
                let earlier = earlier.and_then(Entry::records);
                let is_suspect = |piece: &Piece| {
                    let writer = layout::point_at(&piece.path()).map(|id| id.number);
                    capture.suspect_until.is_some() && writer <= capture.suspect_until
                };
                let earlier = earlier.filter(|it| !it.pieces.iter().any(is_suspect));
                match self.records(group, *state, &log, stays_whole, earlier)? {
                    Ok(records) => Contents::Records(Box::new(records)),
                    Err(reason) => return Ok(Err(reason)),
                }
            }
        };
        Ok(Ok(Entry {
            partition: capture.partition,
            group,
            epoch,
            contents,
        }))
    }

    fn records(
        &mut self,
        group: GroupId,
        state: PointState,
        log: &PinnedLog,
        stays_whole: bool,
        earlier: Option<&Records>,
    ) -> Result<Result<Records, String>, Error> {
        let (offsets, stable) = (state.offsets(), state.last_stable_offset());
        let from = match stays_whole {
            true => offsets.start,
            false => state.remote().next_place(offsets.start).offset,
        };
        let mut pieces = earlier.map_or_else(Vec::new, |it| self.reusable(it, &state, log, from));
        let is_cleaned = !log.is_as_proposed(offsets.start)
            || earlier.is_some_and(|it| it.is_cleaned && !pieces.is_empty());
        let is_idle = earlier.is_some_and(|it| it.state.offsets().end == offsets.end);
        let own_part = if is_idle {
            Self::IDLE_PART
        } else {
            Self::LARGE_PART
        };
        let (offset, bytes) = (from, 0);
        let mut place = (pieces.last()).map_or(Place { offset, bytes }, |it| it.object.span.end());
        while place.offset < offsets.end {
            // The next point can use only a piece whose transactions have all ended.
            let upto = if place.offset < stable {
                stable
            } else {
                offsets.end
            };
            let read = |from, max_bytes| log.read(from, upto, max_bytes);
            let name = Name {
                folder: Arc::clone(&self.folder),
                group,
                term: state.term,
                number: pieces.len() as u64,
                random: self.random.next_u64(),
            };
            let cut = Cut::of(read, state.aborted(), place, upto, self.chunk_bytes);
            let cut = cut.map_err(|error| error.to_string());
            let cut =
                cut.and_then(|it| it.ok_or_else(|| format!("it lacks offset {}", place.offset)));
            let (object, bytes) = match cut.and_then(|cut| cut.encode(name)) {
                Ok(encoded) => encoded,
                Err(reason) => return Ok(Err(reason)),
            };
            place = object.span.end();
            let pack = if object.span.size() >= self.chunk_bytes / own_part {
                self.objects.put(&object.to_string(), bytes)?;
                None
            } else {
                Some(self.pack(&bytes)?)
            };
            pieces.push(Piece { object, pack });
        }
        Ok(Ok(Records {
            state,
            pieces,
            is_cleaned,
            is_left_out: false,
        }))
    }

    /// The pieces of the last point with which a log from the offset `from` on can begin.
    ///
    /// They may be less compacted than the log is now. That brings back no deleted key, as long as
    /// the frames after them have lost no tombstone.
    fn reusable(
        &self,
        earlier: &Records,
        state: &PointState,
        log: &PinnedLog,
        from: Offset,
    ) -> Vec<Piece> {
        let stable = earlier
            .state
            .last_stable_offset()
            .min(state.last_stable_offset());
        let pieces = earlier.pieces.iter();
        let pieces = pieces.skip_while(|it| it.object.span.offsets.end <= from);
        let pieces =
            pieces.take_while(|it| self.may_name(it) && it.object.span.offsets.end <= stable);
        let pieces = Vec::from_iter(pieces.cloned());
        let (Some(first), Some(last)) = (pieces.first(), pieces.last()) else {
            return pieces;
        };
        let (first, last) = (&first.object.span, &last.object.span);
        let end = last.offsets.end;
        let keeps_tombstones =
            log.is_as_proposed(state.offsets().start) || state.tombstones_expired_below() <= end;
        // Without syncs, a power loss can take committed frames back.
        let frame = log
            .read(Offset(end.0 - 1), end, 0)
            .unwrap_or_default()
            .frames
            .pop();
        let is_same_log = frame.is_some_and(|frame| frame.term == last.last_term);
        let is_compact = last.bytes.end - first.bytes.start <= 2 * log.bytes() + self.chunk_bytes;
        match first.offsets.start <= from && keeps_tombstones && is_same_log && is_compact {
            true => pieces,
            false => Vec::new(),
        }
    }

    fn may_name(&self, piece: &Piece) -> bool {
        let Some((pack, _)) = &piece.pack else {
            return true;
        };
        layout::point_at(pack).is_some_and(|id| {
            self.number.saturating_sub(id.number) < Self::PACK_LIFE
                && self.last_old_pack.is_none_or(|last| id.number > last)
        })
    }

    fn pack(&mut self, bytes: &[u8]) -> Result<(String, u64), Error> {
        if self.pack.1.len() as u64 >= self.chunk_bytes {
            self.write_pack()?;
        }
        let (path, packed) = &mut self.pack;
        let position = packed.len() as u64;
        packed.extend_from_slice(bytes);
        Ok((path.clone(), position))
    }

    fn write_pack(&mut self) -> Result<(), Error> {
        let next = (self.new_path("pack"), Vec::new());
        let (path, bytes) = std::mem::replace(&mut self.pack, next);
        match bytes.is_empty() {
            true => Ok(()),
            false => self.objects.put(&path, bytes.into()),
        }
    }

    pub(crate) fn add(&mut self, entry: &Entry) -> Result<(), Error> {
        let entry = entry.encode().map_err(Error::Unavailable)?;
        self.entry_bytes += entry.encoded_len() as u64;
        self.entries.entries.push(entry);
        match self.entry_bytes >= self.chunk_bytes {
            true => self.write_entries(),
            false => Ok(()),
        }
    }

    fn write_entries(&mut self) -> Result<(), Error> {
        let bytes = std::mem::take(&mut self.entries).encode_to_vec();
        if std::mem::take(&mut self.entry_bytes) > 0 {
            let part = write_part(self.objects, self.new_path("entries"), bytes.into())?;
            self.parts.push(part);
        }
        Ok(())
    }

    pub(crate) fn finish(mut self) -> Result<Vec<wire::PointPart>, Error> {
        self.write_pack()?;
        self.write_entries()?;
        Ok(self.parts)
    }

    pub(crate) fn new_path(&mut self, kind: &str) -> String {
        format!("{}/{kind}-{:016x}", self.folder, self.random.next_u64())
    }
}

/// The `wanted` entries of a point. One that is lost has none, so that it stops no later point.
pub(crate) fn entries_of(
    objects: &dyn Objects,
    point: Option<PointId>,
    wanted: impl Fn(&Entry) -> bool,
) -> Result<BTreeMap<TopicIdPartition, Entry>, Error> {
    let read = |id| Root::read(objects, id)?.entries(objects, wanted);
    match point.map(read) {
        None | Some(Err(Error::Lost { .. })) => Ok(BTreeMap::new()),
        Some(read) => read,
    }
}
