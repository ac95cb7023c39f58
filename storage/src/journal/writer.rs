//! Gathering, writing and syncing groups.

use std::io::IoSlice;
use std::sync::Arc;

use super::buffer::Buffer;
use super::group::{
    FileHeader, GROUP_HEADER_BYTES, GroupHeader, group_file_bytes, second_header_position,
};
use super::reference::References;
use super::supply::{JournalFile, Supply};
use super::synced_mark;
use super::turn::{Ticket, Turn};
use super::zeros::ZerosAhead;
use crate::config::BLOCK_BYTES;
use crate::error::{Error, Result, Scope};
use crate::fs::{self, Fs, ZEROS};
use crate::log::{Frontier, sync_or_poison};
use crate::mutex::lock;
use crate::poison::Poison;
use crate::purge::{Epoch, PIECE_PAUSE};
use crate::sync::{AtomicBool, AtomicU64, Mutex, Ordering, thread};

/// Buffers kept for later turns.
const SPARE_BUFFERS: usize = 64;
/// The largest buffer kept; an unusually large turn must not hold its memory for ever.
const SPARE_BUFFER_BYTES: usize = 4 << 20;

/// Draws random numbers.
pub(crate) type Random = Arc<Mutex<dyn FnMut() -> u64 + Send>>;

/// Where a journal goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Start {
    /// The number of the next file: above every file there is or was.
    pub(crate) file: u64,
    /// The number of the next group: above every group there is or was.
    pub(crate) group: u64,
}

/// The writing end of the journal. Shared by all threads.
///
/// - Tickets are given in the order in which turns are gathered, and groups are written in that
///   order.
/// - `synced` only moves after the sync of the group that holds the ticket, and never after the
///   journal is poisoned.
pub(crate) struct Journal {
    gathering: Mutex<Gathering>,
    writer: Mutex<Writer>,
    supply: Arc<Supply>,
    fs: Arc<dyn Fs>,
    /// The number of the newest file that is half full.
    half_full_file: AtomicU64,
    synced: AtomicU64,
    /// Whether no later group has marked the last group with records as synced yet.
    unannounced: AtomicBool,
    /// The last synced group with records, until [`Journal::advance_mark`] has noted it; or 0.
    unmarked_group: AtomicU64,
    /// Bytes journaled, referred to or cached since the directory was opened.
    written_bytes: AtomicU64,
    /// The part of those that was referred to.
    referenced_bytes: AtomicU64,
    references: References,
    poison: Arc<Poison>,
}

#[derive(Debug, Default)]
struct Gathering {
    next: Gathered,
    /// The last ticket given.
    ticket: Ticket,
    spare: Vec<Buffer>,
}

/// What waits for the next group.
#[derive(Debug, Default)]
struct Gathered {
    turns: Vec<Buffer>,
    /// What must be synced before those are written.
    segments: Vec<Arc<Frontier>>,
    /// Whether somebody waits for what is here.
    needs_sync: bool,
    /// Whether one of the turns [is patient](Turn::mark_patient).
    is_patient: bool,
}

/// What only the thread that writes a group may touch.
struct Writer {
    supply: Arc<Supply>,
    random: Random,
    current: Option<Current>,
    next_group: u64,
    /// The last group whose sync has ended.
    synced_group: u64,
}

/// The file that is written now.
struct Current {
    open: JournalFile,
    salt: u64,
    position: u64,
    /// Whether the [`synced_mark`] names one of its groups.
    is_marked: bool,
}

impl std::fmt::Debug for Journal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Journal")
            .field("synced", &self.synced)
            .finish_non_exhaustive()
    }
}

impl Journal {
    /// A journal that continues with the group `next_group`, in the next file of `supply`.
    pub(crate) fn new(
        fs: Arc<dyn Fs>,
        supply: Supply,
        random: Random,
        poison: Arc<Poison>,
        references: References,
        next_group: u64,
    ) -> Self {
        let synced_group = next_group - 1;
        let supply = Arc::new(supply);
        let writer = Writer {
            supply: Arc::clone(&supply),
            random,
            current: None,
            next_group,
            synced_group,
        };
        Self {
            gathering: Mutex::default(),
            writer: Mutex::new(writer),
            supply,
            fs,
            half_full_file: AtomicU64::new(0),
            synced: AtomicU64::new(0),
            unannounced: AtomicBool::new(false),
            unmarked_group: AtomicU64::new(0),
            written_bytes: AtomicU64::new(0),
            referenced_bytes: AtomicU64::new(0),
            references,
            poison,
        }
    }

    /// Begins a turn.
    pub(crate) fn turn(&self) -> Turn {
        Turn::new(lock(&self.gathering).spare.pop().unwrap_or_default())
    }

    /// Takes a turn for the next group.
    pub(crate) fn submit(&self, turn: Turn) -> Ticket {
        let parts = turn.into_parts();
        self.written_bytes
            .fetch_add(parts.cached_bytes, Ordering::Relaxed);
        let mut gathering = lock(&self.gathering);
        if self.poison.reason().is_some() {
            // Nothing will ever be written again, so nothing may pile up; the ticket is never done.
            gathering.next.turns.clear();
            gathering.next.segments.clear();
        }
        if parts.records.is_empty() {
            gathering.keep(parts.records);
            return gathering.ticket;
        }
        gathering.next.turns.push(parts.records);
        gathering.next.segments.extend(parts.segments);
        gathering.next.is_patient |= parts.is_patient;
        if parts.needs_sync {
            gathering.ticket.0 += 1;
            gathering.next.needs_sync = true;
        }
        gathering.ticket
    }

    /// Writes and syncs what has gathered.
    ///
    /// # Errors
    /// [`Error::NoSpace`], [`Error::Exhausted`]: nothing was written, and the turns stay queued.
    /// [`Error::Poisoned`], permanently, after any other failure.
    pub(crate) fn sync(&self) -> Result<Ticket> {
        let mut writer = lock(&self.writer);
        self.poison.check(Scope::Directory)?;
        if lock(&self.gathering).next.turns.is_empty() {
            return Ok(self.synced());
        }
        self.write_gathered(&mut writer)
    }

    /// Writes a group that marks the previous one as synced, with the records that need no sync of
    /// their own.
    ///
    /// # Errors
    /// As [`Journal::sync`].
    pub(crate) fn heartbeat(&self) -> Result<()> {
        let mut writer = lock(&self.writer);
        self.poison.check(Scope::Directory)?;
        if self.unannounced.load(Ordering::Acquire) || !lock(&self.gathering).next.turns.is_empty()
        {
            self.write_gathered(&mut writer)?;
        }
        Ok(())
    }

    /// Whether [`Journal::heartbeat`] would write something.
    pub(crate) fn needs_heartbeat(&self) -> bool {
        self.unannounced.load(Ordering::Acquire) || !lock(&self.gathering).next.turns.is_empty()
    }

    /// Brings the [`synced_mark`] up to date. No group waits for that.
    pub(crate) fn advance_mark(&self) {
        let group = self.unmarked_group.swap(0, Ordering::AcqRel);
        if group > 0 && synced_mark::write(&*self.fs, group).is_err() {
            self.unmarked_group.fetch_max(group, Ordering::AcqRel);
        }
    }

    /// The last ticket given.
    pub(crate) fn submitted(&self) -> Ticket {
        lock(&self.gathering).ticket
    }

    /// The highest ticket that is done.
    pub(crate) fn synced(&self) -> Ticket {
        Ticket(self.synced.load(Ordering::Acquire))
    }

    /// Whether somebody waits for what has gathered.
    pub(crate) fn has_unsynced(&self) -> bool {
        lock(&self.gathering).next.needs_sync
    }

    /// Bytes journaled, referred to or cached since the directory was opened.
    pub(crate) fn written_bytes(&self) -> u64 {
        self.written_bytes.load(Ordering::Relaxed)
    }

    /// The part of those that was referred to.
    pub(crate) fn referenced_bytes(&self) -> u64 {
        self.referenced_bytes.load(Ordering::Relaxed)
    }

    /// Starts a new file, so that all later groups are in it and those after it. Returns where it
    /// starts. A file that holds no group yet is as good as a new one.
    ///
    /// # Errors
    /// As [`Journal::sync`].
    pub(crate) fn roll(&self) -> Result<Start> {
        let mut writer = lock(&self.writer);
        self.poison.check(Scope::Directory)?;
        let file = match &writer.current {
            Some(current) if current.position == BLOCK_BYTES => current.open.number,
            _ => writer
                .open_file(BLOCK_BYTES)
                .map_err(|error| self.refuse_or_poison(error))?,
        };
        Ok(Start {
            file,
            group: writer.next_group,
        })
    }

    /// The number of the newest file that is half full.
    pub(crate) fn half_full_file(&self) -> u64 {
        self.half_full_file.load(Ordering::Relaxed)
    }

    /// Gets the next file ready, while groups are written to the current one.
    ///
    /// # Errors
    /// As [`Journal::sync`].
    pub(crate) fn prepare_file(&self) -> Result<()> {
        self.poison.check(Scope::Directory)?;
        let prepared = self.supply.prepare();
        prepared.map_err(|error| self.refuse_or_poison(error.into()))
    }

    /// The last group whose sync has ended.
    pub(crate) fn synced_group(&self) -> u64 {
        lock(&self.writer).synced_group
    }

    /// Releases the files below `file`, which no kept checkpoint needs.
    ///
    /// # Errors
    /// When one cannot be renamed or removed; nothing is in doubt then.
    pub(crate) fn release_below(&self, file: u64) -> fs::Result<()> {
        self.supply.release_below(file)
    }

    /// Whether a file has groups that the purge of `epoch` must remove. Only checkpoints can.
    pub(crate) fn has_due_groups(&self, epoch: Epoch) -> bool {
        let writer = lock(&self.writer);
        let current = writer.current.as_ref();
        let groups = current.and_then(|current| current.open.groups.as_ref());
        groups.is_some_and(|claim| claim.is_due(epoch)) || self.supply.has_due_groups(epoch)
    }

    /// Durably erases the due leftovers after the groups of all files. Blocks.
    ///
    /// # Errors
    /// Those of the disk. A failed sync of the current file poisons the directory.
    pub(crate) fn erase_due(&self, epoch: Epoch) -> Result<()> {
        self.supply.erase_due_in_prepared(epoch)?;
        self.erase_due_in_current(epoch)?;
        Ok(self.supply.erase_due_in_closed(epoch)?)
    }

    /// Works in pieces, between which groups are written.
    fn erase_due_in_current(&self, epoch: Epoch) -> Result<()> {
        let mut writer = lock(&self.writer);
        let number = writer.current.as_ref().map(|current| current.open.number);
        let mut erased_until = 0;
        loop {
            self.poison.check(Scope::Directory)?;
            let current = writer.current.as_mut();
            let Some(current) = current.filter(|current| Some(current.open.number) == number)
            else {
                return Ok(());
            };
            let open = &mut current.open;
            open.leftovers.note_overwritten(current.position);
            if let Some(piece) = open.leftovers.next_due_piece(epoch, erased_until) {
                erased_until = piece.end;
                open.file.erase(piece)?;
            }
            if open.leftovers.next_due_piece(epoch, erased_until).is_none() {
                if erased_until > 0 {
                    // Under the writer's lock, so that this sync cannot hide an error of a group.
                    let synced = open.file.sync_data();
                    synced.map_err(|error| self.poison.set(Scope::Directory, &error))?;
                    open.zeros = ZerosAhead::new(open.file.unwritten());
                    open.leftovers.forget_due(epoch);
                }
                return Ok(());
            }
            drop(writer);
            thread::sleep(PIECE_PAUSE);
            writer = lock(&self.writer);
        }
    }

    fn write_gathered(&self, writer: &mut Writer) -> Result<Ticket> {
        let (mut gathered, ticket) = {
            let mut gathering = lock(&self.gathering);
            (std::mem::take(&mut gathering.next), gathering.ticket)
        };
        let turns = &mut gathered.turns;
        let written = sync_or_poison(&*self.fs, &gathered.segments).and_then(|()| {
            let spared = self.references.replace_frames(&*self.fs, turns);
            self.referenced_bytes.fetch_add(spared, Ordering::Relaxed);
            self.written_bytes.fetch_add(spared, Ordering::Relaxed);
            let written = writer.write_group(turns, gathered.is_patient);
            written.map_err(|error| self.refuse_or_poison(error))
        });
        match written {
            Ok(bytes) => {
                if !turns.is_empty() {
                    writer.mark_synced(&*self.fs);
                    self.unmarked_group
                        .store(writer.synced_group, Ordering::Release);
                }
                // Preparing a file may have failed meanwhile.
                self.poison.check(Scope::Directory)?;
                self.written_bytes.fetch_add(bytes, Ordering::Relaxed);
                // Nothing is lost with an empty group, so none has to vouch for it.
                self.unannounced.store(!turns.is_empty(), Ordering::Release);
                self.synced.store(ticket.0, Ordering::Release);
                if let Some(Current { open, position, .. }) = &writer.current
                    && *position > open.file.len() / 2
                {
                    self.half_full_file.store(open.number, Ordering::Relaxed);
                }
                let mut gathering = lock(&self.gathering);
                turns.drain(..).for_each(|buffer| gathering.keep(buffer));
                Ok(ticket)
            }
            Err(error) => {
                if error.is_retriable() {
                    lock(&self.gathering).put_back(gathered);
                }
                Err(error)
            }
        }
    }

    fn refuse_or_poison(&self, failure: Failure) -> Error {
        match failure {
            Failure::Passes(error) => error.into(),
            Failure::Final(error) => self.poison.set(Scope::Directory, &error),
        }
    }
}

/// How writing failed.
enum Failure {
    /// A transient shortage occurred before any sync. The group is written again at the same
    /// position and starts with the same records, so any part of the first attempt that reached the
    /// disk is harmless.
    Passes(fs::Error),
    /// What is on disk now is not known.
    Final(fs::Error),
}

impl From<fs::Error> for Failure {
    fn from(error: fs::Error) -> Self {
        if error.shortage().is_some() {
            Self::Passes(error)
        } else {
            Self::Final(error)
        }
    }
}

impl Gathering {
    fn keep(&mut self, mut buffer: Buffer) {
        if self.spare.len() < SPARE_BUFFERS && buffer.copied.capacity() <= SPARE_BUFFER_BYTES {
            buffer.truncate(0);
            self.spare.push(buffer);
        }
    }

    /// A heartbeat that fails for lack of space adds no waiters.
    fn put_back(&mut self, mut failed: Gathered) {
        self.next.segments.extend(failed.segments);
        failed.turns.append(&mut self.next.turns);
        self.next.turns = failed.turns;
        self.next.needs_sync |= failed.needs_sync;
    }
}

impl Writer {
    /// Writes one group, syncs it and returns the bytes it took.
    fn write_group(
        &mut self,
        turns: &[Buffer],
        is_patient: bool,
    ) -> std::result::Result<u64, Failure> {
        let records = || turns.iter().flat_map(Buffer::slices);
        let record_bytes: usize = records().map(<[u8]>::len).sum();
        let bytes = group_file_bytes(record_bytes as u64);
        self.make_room(bytes)?;
        let current = self.current.as_mut().expect("made room in it");
        // Do this before the file holds a group, so that a directory that temporarily cannot be
        // opened delays no written data.
        self.supply.sync_name(&mut current.open)?;
        current.zero_ahead(bytes, is_patient)?;
        let header = GroupHeader {
            number: self.next_group,
            synced_through: self.synced_group,
            record_bytes: u32::try_from(record_bytes)
                .expect("turns wait long before 4 GiB have gathered"),
        };
        let head = header.encode(current.salt, records());
        // The filling makes whole pages: a part of one would first have to be read.
        let filling = usize::try_from(bytes).expect("sum of lengths in memory")
            - GROUP_HEADER_BYTES
            - record_bytes;
        let mut slices = Vec::with_capacity(records().count() + 2);
        slices.push(IoSlice::new(&head));
        slices.extend(records().map(IoSlice::new));
        slices.push(IoSlice::new(&ZEROS[..filling]));
        let open = &mut current.open;
        let claim = open.groups.get_or_insert_with(|| self.supply.claim());
        if let Err(error) = (open.file).write_vectored_all_at(&mut slices, current.position) {
            // The next attempt may go to another file.
            let attempted = current.position..current.position + bytes;
            open.leftovers.add(attempted, claim.clone());
            return Err(error.into());
        }
        open.file.sync_data()?;
        current.position += bytes;
        self.synced_group = self.next_group;
        self.next_group += 1;
        Ok(bytes)
    }

    /// Notes the last group outside the journal, once for each file.
    fn mark_synced(&mut self, fs: &dyn Fs) {
        if let Some(current) = self.current.as_mut().filter(|it| !it.is_marked) {
            // After a failure the next group tries again.
            current.is_marked = synced_mark::write(fs, self.synced_group).is_ok();
        }
    }

    fn make_room(&mut self, bytes: u64) -> std::result::Result<(), Failure> {
        let fits = self.current.as_ref().is_some_and(|current| {
            current.position + bytes <= second_header_position(current.open.file.len())
        });
        if fits {
            Ok(())
        } else {
            self.open_file(bytes).map(drop)
        }
    }

    /// Makes the next file, with room for a group of `bytes`, the current one. Returns its number.
    fn open_file(&mut self, bytes: u64) -> std::result::Result<u64, Failure> {
        let salt = lock(&self.random)();
        let open = self.supply.begin(bytes + 2 * BLOCK_BYTES, |open| {
            let header = FileHeader {
                number: open.number,
                salt,
                first_group: self.next_group,
            };
            // Written twice: without the header, groups cannot be told from those of the file's
            // earlier use.
            let mut positions = [0, second_header_position(open.file.len())].into_iter();
            positions.try_for_each(|position| open.file.write_all_at(&header.encode(), position))
        })?;
        let number = open.number;
        let former = self.current.replace(Current {
            open,
            salt,
            position: BLOCK_BYTES,
            is_marked: false,
        });
        if let Some(former) = former {
            self.supply.close(former.open, former.position);
        }
        Ok(number)
    }
}

impl Current {
    /// Writes zeros after the next group, of `bytes`, if that pays.
    fn zero_ahead(&mut self, bytes: u64, is_patient: bool) -> fs::Result<()> {
        let (open, end) = (&mut self.open, self.position + bytes);
        let room = second_header_position(open.file.len()) - end;
        let len = open.zeros.behind(bytes, is_patient, end, room);
        let len = usize::try_from(len).expect("a few blocks");
        if len == 0 {
            return Ok(());
        }
        match open.file.write_all_at(&ZEROS[..len], end) {
            // There may still be room for the group itself.
            Err(error) if error.shortage().is_some() => Ok(()),
            written => written,
        }
    }
}
