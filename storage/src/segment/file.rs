//! The shared part of a segment: its file, opened when needed, and what readers know of it.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use super::error::{Error, Hole, Result};
use super::files::SegmentFiles;
use super::index::SparseIndex;
use super::opened::{Mapped, Opened};
use super::removed::Removed;
use super::{SegmentEnd, SegmentSpec, header};
use crate::fs::{self, File, FsOperation, Map};
use crate::mutex::{lock, try_lock};
use crate::sync::{AtomicBool, AtomicU64, Mutex, MutexGuard, Ordering};
use crate::{LogId, RaftIndex};

/// Bytes after the end of a closed segment that are worth giving back to the disk.
const UNUSED_TAIL_BYTES: u64 = 64 * 1024;

/// A segment as its readers share it.
#[derive(Debug)]
pub(crate) struct Segment {
    pub(super) files: Arc<SegmentFiles>,
    log: LogId,
    spec: SegmentSpec,
    place: Mutex<Place>,
    frames: Mutex<Frames>,
    /// Locked after `writing` and before `frames`.
    pub(super) removed: Mutex<Removed>,
    /// Whether bytes were written that no sync covers. Such a file stays open, so that the kernel
    /// can report a write-back error.
    is_dirty: AtomicBool,
    /// Held by a write until it has marked the file dirty and moved the end, so that the file is
    /// not closed in between, and no purge erases the new frames.
    writing: Mutex<()>,
    /// One sync at a time: the second must not answer before the first has ended.
    syncing: Mutex<()>,
    /// Whether a write or sync failed. What is durable is then permanently unknown.
    has_failed: AtomicBool,
    last_used: AtomicU64,
    is_sealed: AtomicBool,
    /// Whether the file was created in this run, so that all of its space is there.
    is_whole: AtomicBool,
}

/// Where the file is, and its handle while it is open.
#[derive(Debug)]
struct Place {
    path: PathBuf,
    opened: Option<Arc<Opened>>,
    /// Every map that was made and may live on in slices.
    maps: Vec<Weak<dyn Map>>,
}

/// What is known of the frames.
#[derive(Debug)]
struct Frames {
    end: SegmentEnd,
    index: SparseIndex,
}

impl Segment {
    /// A segment whose frames end at `end`. Nothing is opened.
    pub(super) fn new(
        files: Arc<SegmentFiles>,
        log: LogId,
        path: PathBuf,
        spec: SegmentSpec,
        end: SegmentEnd,
    ) -> Self {
        let mut index = SparseIndex::new(spec.start());
        index.add(vec![end]);
        Self {
            files,
            log,
            spec,
            place: Mutex::new(Place {
                path,
                opened: None,
                maps: Vec::new(),
            }),
            frames: Mutex::new(Frames { end, index }),
            removed: Mutex::default(),
            is_dirty: AtomicBool::new(false),
            writing: Mutex::default(),
            syncing: Mutex::default(),
            has_failed: AtomicBool::new(false),
            last_used: AtomicU64::new(0),
            is_sealed: AtomicBool::new(false),
            is_whole: AtomicBool::new(false),
        }
    }

    pub(super) fn log(&self) -> LogId {
        self.log
    }

    /// What the segment was opened with.
    pub(crate) fn spec(&self) -> &SegmentSpec {
        &self.spec
    }

    /// Where its frames end now.
    pub(crate) fn end(&self) -> SegmentEnd {
        lock(&self.frames).end
    }

    /// Where its file is.
    pub(crate) fn path(&self) -> PathBuf {
        lock(&self.place).path.clone()
    }

    /// Whether it takes no more frames.
    pub(crate) fn is_sealed(&self) -> bool {
        self.is_sealed.load(Ordering::Acquire)
    }

    /// Whether the entry at `index` is among its frames.
    pub(crate) fn holds(&self, index: RaftIndex) -> bool {
        (self.spec().first_index..self.end().next_index).contains(&index)
    }

    pub(super) fn set_sealed(&self) {
        self.is_sealed.store(true, Ordering::Release);
    }

    /// Whether bytes were written that no [`Segment::sync`] covers.
    pub(crate) fn is_dirty(&self) -> bool {
        self.is_dirty.load(Ordering::Acquire)
    }

    pub(super) fn set_dirty(&self) {
        self.is_dirty.store(true, Ordering::Release);
    }

    /// Keeps the writer from writing, and the file from being closed.
    pub(super) fn lock_writing(&self) -> MutexGuard<'_, ()> {
        lock(&self.writing)
    }

    /// Syncs the frames written so far and returns their end. The name needs a separate directory
    /// sync.
    ///
    /// # Errors
    /// Permanently, after any failed write or sync.
    pub(crate) fn sync(self: &Arc<Self>) -> Result<SegmentEnd> {
        let _syncing = lock(&self.syncing);
        self.check_failed()?;
        let end = self.end();
        self.sync_with(|| self.open())?;
        self.check_failed()?;
        Ok(end)
    }

    /// See [`File::begin_sync`]. A file that is closed has nothing to write.
    pub(crate) fn begin_sync(&self) {
        let opened = lock(&self.place).opened.clone();
        opened.inspect(|opened| opened.file.begin_sync());
    }

    /// Syncs the file so that it can be closed. It opens nothing and waits for no other sync, as
    /// that one may be making room for a file. The next write or sync reports a failure.
    pub(super) fn sync_if_open(&self) {
        let Some(_syncing) = try_lock(&self.syncing) else {
            return;
        };
        let opened = lock(&self.place).opened.clone();
        if let Some(opened) = opened.filter(|_| self.check_failed().is_ok())
            && let Err(error) = self.sync_with(|| Ok(opened))
        {
            tracing::warn!(log = %self.log, %error, "a segment could not be synced");
        }
    }

    /// Syncs the file if it is dirty. The caller holds `syncing`.
    fn sync_with(&self, open: impl FnOnce() -> Result<Arc<Opened>>) -> Result<()> {
        // Cleared before the sync: what is written meanwhile makes it dirty again.
        if !self.is_dirty.swap(false, Ordering::AcqRel) {
            return Ok(());
        }
        let synced = open().and_then(|opened| Ok(opened.file.sync_data()?));
        if synced.is_err() {
            self.has_failed.store(true, Ordering::Release);
            self.set_dirty();
        }
        synced
    }

    /// Whether some of the file's space may have been given back. It is not used again then.
    pub(super) fn may_have_released(&self) -> bool {
        self.has_unused_tail() && !self.is_whole()
    }

    pub(super) fn is_whole(&self) -> bool {
        self.is_whole.load(Ordering::Acquire)
    }

    pub(super) fn has_unused_tail(&self) -> bool {
        self.spec.file_bytes - self.end().position >= UNUSED_TAIL_BYTES
    }

    /// Gives back the space that a segment that was closed early does not need. Only when its end
    /// is durable.
    ///
    /// # Errors
    /// When the disk fails; the frames are as they were.
    pub(crate) fn release_tail(self: &Arc<Self>) -> Result<()> {
        if !self.has_unused_tail() {
            return Ok(());
        }
        self.is_whole.store(false, Ordering::Release);
        let end = self.end().position.next_multiple_of(header::BLOCK_BYTES);
        Ok(self.open()?.file.release(end..self.spec.file_bytes)?)
    }

    fn check_failed(&self) -> Result<()> {
        if self.has_failed.load(Ordering::Acquire) {
            let reason = std::io::Error::other("an earlier write or sync of this segment failed");
            return Err(fs::Error::new(FsOperation::SyncData, self.path(), reason).into());
        }
        Ok(())
    }

    /// Runs a write that extends the segment to `end`, and publishes the bytes to readers. After an
    /// error the segment must not be written again. If the disk was full, the earlier bytes can
    /// still be synced.
    pub(super) fn write(
        self: &Arc<Self>,
        ends: &[SegmentEnd],
        write: impl FnOnce(&dyn File, u64) -> fs::Result<()>,
    ) -> Result<u64> {
        self.check_failed()?;
        if self.is_sealed() {
            let reason = std::io::Error::other("the segment takes no more frames");
            return Err(fs::Error::new(FsOperation::Write, self.path(), reason).into());
        }
        let _writing = self.lock_writing();
        let opened = self.open()?;
        let start = self.end().position;
        let written = write(&*opened.file, start);
        self.set_dirty();
        if let Err(error) = written {
            self.note_unknown_tail();
            if error.shortage().is_some() {
                self.set_sealed();
            } else {
                self.has_failed.store(true, Ordering::Release);
            }
            return Err(error.into());
        }
        if let Some(end) = ends.last() {
            lock(&opened.verified).insert(start..end.position);
            let mut frames = lock(&self.frames);
            for end in ends {
                frames.index.note_end(end);
            }
            frames.end = *end;
        }
        Ok(start)
    }

    /// Takes the frames that the file has up to `end`, unread.
    pub(super) fn extend(&self, end: SegmentEnd) {
        let mut frames = lock(&self.frames);
        frames.index.add(vec![end]);
        frames.end = end;
    }

    /// Moves the end back, for [`Segment::cut`].
    pub(super) fn set_end(&self, end: SegmentEnd) {
        let mut frames = lock(&self.frames);
        frames.index.cut(&end);
        frames.end = end;
    }

    /// The last known position for which `is_before` is true, and the end of the frames.
    pub(super) fn place_before(
        &self,
        is_before: impl Fn(&SegmentEnd) -> bool,
    ) -> (SegmentEnd, SegmentEnd) {
        let frames = lock(&self.frames);
        (frames.index.last_before(is_before), frames.end)
    }

    /// Notes the places that a walk has found, and where it took its last step.
    pub(super) fn add_places(&self, found: Vec<SegmentEnd>, recent: SegmentEnd) {
        let mut frames = lock(&self.frames);
        frames.index.add(found);
        if recent.position <= frames.end.position {
            frames.index.note_recent(recent);
        }
    }

    /// The file's handle.
    pub(super) fn open(self: &Arc<Self>) -> Result<Arc<Opened>> {
        self.note_use();
        let opened = {
            let mut place = lock(&self.place);
            if let Some(opened) = &place.opened {
                return Ok(Arc::clone(opened));
            }
            let file = self.files.fs().open(&place.path).map_err(|error| {
                if error.is_not_found() {
                    self.missing()
                } else {
                    error.into()
                }
            })?;
            self.check_file(&*file, &place.path)?;
            Arc::clone(place.opened.insert(Arc::new(Opened::new(file))))
        };
        self.files.open_files().add(self);
        Ok(opened)
    }

    /// Gives the handle of a file that was just created.
    pub(super) fn set_opened(self: &Arc<Self>, file: Arc<dyn File>) {
        self.note_use();
        self.set_dirty();
        self.is_whole.store(true, Ordering::Release);
        lock(&self.place).opened = Some(Arc::new(Opened::new(file)));
        self.files.open_files().add(self);
    }

    fn check_file(&self, file: &dyn File, path: &Path) -> Result<()> {
        self.check_len(file.len())?;
        let mut fields = [0; header::FIELD_BYTES];
        file.read_exact_at(&mut fields, 0)?;
        if header::decode(&fields) != Some((self.log, self.spec)) {
            // Each frame is verified with the salt, so the rest can still be read.
            tracing::warn!(
                path = %path.display(),
                log = %self.log,
                "the header block of a segment is corrupt"
            );
        }
        Ok(())
    }

    fn check_len(&self, len: u64) -> Result<()> {
        let expected = self.spec.file_bytes;
        if len != expected {
            return Err(self.damaged(format!("the file has {len} bytes instead of {expected}")));
        }
        Ok(())
    }

    /// Checks that the file still has its name. An open one can be read without it, but only until
    /// it is closed.
    pub(super) fn check_name(&self) -> Result<()> {
        let place = lock(&self.place);
        let len = self.files.fs().len(&place.path)?;
        len.map(drop).ok_or_else(|| self.missing())
    }

    fn missing(&self) -> Error {
        self.damaged("the file is missing")
    }

    /// The error that all of the segment is damaged.
    fn damaged(&self, reason: impl std::fmt::Display) -> Error {
        let end = self.end();
        let hole = Hole {
            from: self.spec.first_index,
            to: end.next_index,
            from_offset: self.spec.base_offset,
            to_offset: end.next_offset,
        };
        Error::Damaged {
            hole,
            reason: format!(
                "segment {} of log {}: {reason}",
                self.spec.generation.0, self.log
            ),
        }
    }

    /// The file's handle and map. Blocks on the disk.
    pub(super) fn mapped(self: &Arc<Self>) -> Result<Mapped> {
        let opened = self.open()?;
        let map = opened.map(|new| lock(&self.place).note_map(new))?;
        // The file may have been cut short after it was opened.
        self.check_len(map.len())?;
        Ok(Mapped { opened, map })
    }

    /// The same without waiting. `None` if the file is closed or its place is locked: a thread that
    /// opens or moves the file holds that lock while the disk works.
    pub(super) fn try_mapped(&self) -> Result<Option<Mapped>> {
        let Some(mut place) = try_lock(&self.place) else {
            return Ok(None);
        };
        let Some(opened) = place.opened.clone() else {
            return Ok(None);
        };
        let map = opened.map(|new| place.note_map(new))?;
        drop(place);
        self.check_len(map.len())?;
        self.note_use();
        Ok(Some(Mapped { opened, map }))
    }

    /// Closes the file unless it has bytes that are not durable, or is getting some. Slices keep
    /// their map. Says whether it is closed.
    pub(crate) fn close_if_clean(&self) -> bool {
        let Some(writing) = try_lock(&self.writing).filter(|_| !self.is_dirty()) else {
            return false;
        };
        // Unmapping a GiB takes 30 ms, so it happens outside the locks.
        let opened = lock(&self.place).opened.take();
        drop(writing);
        drop(opened);
        true
    }

    /// Does not wait for a thread that opens or moves the file.
    pub(super) fn may_be_open(&self) -> bool {
        try_lock(&self.place).is_none_or(|place| place.opened.is_some())
    }

    fn note_use(&self) {
        let now = self.files.open_files().tick();
        self.last_used.store(now, Ordering::Relaxed);
    }

    pub(super) fn last_used(&self) -> u64 {
        self.last_used.load(Ordering::Relaxed)
    }

    /// Moves the file. Current readers follow the move.
    pub(super) fn move_to(&self, path: PathBuf) -> fs::Result<()> {
        let mut place = lock(&self.place);
        self.files.fs().rename(&place.path, &path)?;
        place.path = path;
        place.opened = None;
        Ok(())
    }

    /// Puts the file at `copy` in the place of its own, unless that has moved from `original`.
    pub(super) fn rename_over(&self, copy: &Path, original: &Path) -> fs::Result<()> {
        let mut place = lock(&self.place);
        if place.path != original {
            let reason = std::io::Error::other("the segment has left its log");
            return Err(fs::Error::new(FsOperation::Rename, original, reason));
        }
        self.files.fs().rename(copy, original)?;
        let opened = place.opened.take();
        drop(place);
        drop(opened);
        self.is_whole.store(false, Ordering::Release);
        // Places that were found behind a hole lack the timestamps of its frames.
        let mut frames = lock(&self.frames);
        let end = frames.end;
        frames.index = SparseIndex::new(self.spec.start());
        frames.index.add(vec![end]);
        Ok(())
    }

    /// Closes the file, and says whether no slice of it is alive any more. Only for the last owner
    /// of the segment.
    pub(super) fn is_released(&self) -> bool {
        lock(&self.place).opened = None;
        self.has_no_slices()
    }

    /// Whether no map of the file is alive.
    pub(super) fn has_no_slices(&self) -> bool {
        let place = lock(&self.place);
        place.maps.iter().all(|map| map.strong_count() == 0)
    }
}

impl Place {
    fn note_map(&mut self, map: &Arc<dyn Map>) {
        self.maps.retain(|map| map.strong_count() > 0);
        self.maps.push(Arc::downgrade(map));
    }
}

#[cfg(test)]
impl Segment {
    /// Runs `work` under the lock that is held while the file is opened or moved.
    pub(super) fn while_place_is_locked<T>(&self, work: impl FnOnce() -> T) -> T {
        let _place = lock(&self.place);
        work()
    }
}
