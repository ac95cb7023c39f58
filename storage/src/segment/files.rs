//! The segment files of a data directory: how they are created, and which wait for another use.
//!
//! Files of dropped segments move to the pool directory and are reused for new segments of the same
//! size. Their blocks are allocated and written, so overwriting them changes no metadata. A file
//! moves there immediately and is reused once its last slice is dropped.
//!
//! A reused file keeps its old bytes, so it goes only to a log of the same [`Topic`]. Files that
//! have no topic to go to, such as those found at startup, are removed.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::active::ActiveSegment;
use super::error::Result;
use super::file::Segment;
use super::open_files::OpenFiles;
use super::recycled::{FreeFile, Pool, Topic};
use super::removed::WithLeftovers;
use super::sealed::SealedSegment;
use super::{Generation, SegmentEnd, SegmentSpec, header};
use crate::LogId;
use crate::fs::{self, File, Fs};
use crate::mutex::lock;
use crate::purge::{Epoch, Epochs, Leftovers};
use crate::sync::Mutex;

/// The directory of files that wait for another use.
pub(crate) const POOL_DIRECTORY: &str = "recycled";
/// Marks a file that has given some of its space back. It waits only for its readers, and is not
/// used again.
const SPARSE_EXTENSION: &str = "sparse";

/// Limits on segment files.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// How many files without unsynced bytes may be open.
    pub(crate) open_files: usize,
    /// Bytes of files that may wait for another use.
    pub(crate) pool_bytes: u64,
    /// Whether all logs count as one topic.
    pub(crate) shares_files: bool,
}

/// The segment files of a data directory.
#[derive(Debug)]
pub(crate) struct SegmentFiles {
    fs: Arc<dyn Fs>,
    limits: Limits,
    open: OpenFiles,
    pool: Mutex<Pool>,
    epochs: Arc<Epochs>,
    pub(super) with_leftovers: WithLeftovers,
}

impl SegmentFiles {
    /// The segment files of `fs`. The files in the pool are removed, unless all logs share files
    /// and the pool has room for them.
    ///
    /// # Errors
    /// When the pool cannot be read.
    pub(crate) fn open(fs: Arc<dyn Fs>, limits: Limits) -> fs::Result<Arc<Self>> {
        fs.create_dir_all(Path::new(POOL_DIRECTORY))?;
        let files = Self {
            open: OpenFiles::new(limits.open_files, fs.handle_limit()),
            fs,
            limits,
            pool: Mutex::default(),
            epochs: Arc::default(),
            with_leftovers: WithLeftovers::default(),
        };
        for entry in files.fs.list(Path::new(POOL_DIRECTORY))? {
            let path = Path::new(POOL_DIRECTORY).join(&entry.name);
            if let Some(number) = entry
                .name
                .strip_suffix(".segment")
                .and_then(|number| number.parse::<u64>().ok())
            {
                let pool = &mut *lock(&files.pool);
                pool.next_number = pool.next_number.max(number.saturating_add(1));
            }
            if !entry.is_dir {
                let mut leftovers = Leftovers::default();
                let file_bytes = files.fs.len(&path)?.unwrap_or(0);
                leftovers.add(0..file_bytes, files.epochs.claim());
                files.free(path, file_bytes, files.shared_topic(), leftovers)?;
            }
        }
        Ok(Arc::new(files))
    }

    pub(super) fn fs(&self) -> &Arc<dyn Fs> {
        &self.fs
    }

    /// The epochs of the data directory's purges.
    pub(crate) fn epochs(&self) -> &Arc<Epochs> {
        &self.epochs
    }

    /// Creates the file of a segment, out of the pool where it can. Neither bytes nor name are
    /// durable.
    ///
    /// # Errors
    /// Then no file is there. [`fs::Error::shortage`] says whether it may succeed later.
    pub(crate) fn create(
        self: &Arc<Self>,
        log: LogId,
        directory: &Path,
        spec: SegmentSpec,
    ) -> fs::Result<ActiveSegment> {
        let (file, leftovers) = self.place(directory, spec.generation, spec.file_bytes)?;
        let path = path_of(directory, spec.generation);
        self.begin(log, path, spec, file, leftovers)
    }

    /// Puts a file under the name of a segment, and writes nothing into it.
    ///
    /// # Errors
    /// As [`SegmentFiles::create`].
    pub(crate) fn place(
        &self,
        directory: &Path,
        generation: Generation,
        file_bytes: u64,
    ) -> fs::Result<(Arc<dyn File>, Leftovers)> {
        self.fs.create_dir_all(directory)?;
        let path = path_of(directory, generation);
        match self.take(directory, file_bytes, &path)? {
            Some(reused) => Ok(reused),
            None => Ok((self.allocate(&path, file_bytes)?, Leftovers::default())),
        }
    }

    /// Makes a segment of a file from [`SegmentFiles::place`].
    ///
    /// # Errors
    /// As [`SegmentFiles::create`].
    pub(crate) fn adopt(
        self: &Arc<Self>,
        log: LogId,
        directory: &Path,
        spec: SegmentSpec,
        leftovers: Leftovers,
    ) -> fs::Result<ActiveSegment> {
        let path = path_of(directory, spec.generation);
        match self.fs.open(&path) {
            Ok(file) => self.begin(log, path, spec, file, leftovers),
            Err(error) => self.fs.discard_file(&path).and(Err(error)),
        }
    }

    fn begin(
        self: &Arc<Self>,
        log: LogId,
        path: PathBuf,
        spec: SegmentSpec,
        file: Arc<dyn File>,
        leftovers: Leftovers,
    ) -> fs::Result<ActiveSegment> {
        if let Err(error) = file.write_all_at(&header::encode(log, &spec), 0) {
            drop(file);
            // Not into the pool: on some file systems it takes room to write a file again.
            self.fs.remove_file(&path)?;
            return Err(error);
        }
        let segment = Arc::new(Segment::new(
            Arc::clone(self),
            log,
            path,
            spec,
            spec.start(),
        ));
        segment.set_opened(file);
        segment.inherit(leftovers);
        Ok(ActiveSegment::new(segment))
    }

    /// Reopens a segment to continue writing at `durable`. Creates a missing file if it held
    /// nothing durable yet.
    ///
    /// # Errors
    /// [`super::Error::Damaged`] when frames below `durable` cannot be there.
    pub(crate) fn reopen(
        self: &Arc<Self>,
        log: LogId,
        directory: &Path,
        spec: SegmentSpec,
        durable: SegmentEnd,
    ) -> Result<ActiveSegment> {
        let path = path_of(directory, spec.generation);
        let is_empty = durable.position == spec.start().position;
        if is_empty && self.fs.len(&path)? != Some(spec.file_bytes) {
            return Ok(self.create(log, directory, spec)?);
        }
        let segment = Arc::new(Segment::new(
            Arc::clone(self),
            log,
            path.clone(),
            spec,
            durable,
        ));
        if is_empty {
            let file = self.fs.open(&path)?;
            file.write_all_at(&header::encode(log, &spec), 0)?;
            segment.set_opened(file);
        } else {
            segment.open()?;
        }
        Ok(ActiveSegment::new(segment))
    }

    /// A segment that takes no more frames and ends at `end`. Nothing is opened before it is read.
    pub(crate) fn sealed(
        self: &Arc<Self>,
        log: LogId,
        directory: &Path,
        spec: SegmentSpec,
        end: SegmentEnd,
    ) -> SealedSegment {
        let path = path_of(directory, spec.generation);
        SealedSegment::new(Arc::new(Segment::new(
            Arc::clone(self),
            log,
            path,
            spec,
            end,
        )))
    }

    /// Makes the names in `directory`, and the names that lead to it, durable.
    ///
    /// # Errors
    /// When a directory cannot be synced.
    pub(crate) fn sync_directory(&self, directory: &Path) -> fs::Result<()> {
        directory
            .ancestors()
            .try_for_each(|ancestor| self.fs.sync_dir(ancestor))
    }

    /// Retires the file of a segment that left its log. It is reused once it has no readers.
    ///
    /// # Errors
    /// If the file cannot be moved. It then stays in place, unreferenced.
    pub(crate) fn retire(&self, segment: SealedSegment) -> fs::Result<()> {
        let path = segment.segment().path();
        let topic = path.parent().map(|directory| self.topic_of(directory));
        self.retire_for(segment, topic)
    }

    /// The same for a segment whose topic may be gone. Its file is reused only if all logs share
    /// files.
    ///
    /// # Errors
    /// As [`SegmentFiles::retire`].
    pub(crate) fn discard(&self, segment: SealedSegment) -> fs::Result<()> {
        self.retire_for(segment, self.shared_topic())
    }

    fn retire_for(&self, segment: SealedSegment, topic: Option<Topic>) -> fs::Result<()> {
        let segment = segment.into_segment();
        segment.claim_frames();
        let mut path = self.pool_path();
        if segment.may_have_released() {
            path.set_extension(SPARSE_EXTENSION);
        }
        match segment.move_to(path) {
            Err(error) if error.is_not_found() => return Ok(()),
            moved => moved?,
        }
        lock(&self.pool).retired.push((segment, topic));
        self.collect()
    }

    /// Frees the files of retired segments that have no readers left.
    ///
    /// # Errors
    /// When a file that does not fit into the pool cannot be removed.
    pub(crate) fn collect(&self) -> fs::Result<()> {
        let unread = lock(&self.pool).take_retired(Segment::is_released);
        for (segment, topic) in unread {
            let path = segment.path();
            let file_bytes = self.fs.len(&path)?.unwrap_or(0);
            self.free(path, file_bytes, topic, segment.take_leftovers())?;
        }
        Ok(())
    }

    /// Deletes the files in the pool whose frames the purge of `epoch` must remove, and erases the
    /// due leftovers of the others. A file stays while a reader may still open it. Slices do not
    /// need its name.
    ///
    /// # Errors
    /// When a file cannot be removed or written. It stays in the pool.
    pub(crate) fn purge_pool(&self, epoch: Epoch) -> fs::Result<()> {
        let retired = lock(&self.pool).take_retired(|segment| segment.has_due_bytes(epoch));
        let mut result = Ok(());
        for (segment, topic) in retired {
            if let Err(error) = self.delete(&segment.path()) {
                lock(&self.pool).retired.push((Arc::new(segment), topic));
                result = Err(error);
            }
        }
        let pop_due = || lock(&self.pool).pop_largest(|file| file.leftovers.has_due(epoch));
        while let Some((file_bytes, mut file)) = pop_due() {
            let is_obsolete = file.leftovers.are_all_due(epoch);
            let purged = if is_obsolete {
                self.delete(&file.path)
            } else {
                file.leftovers.purge(&*self.fs, &file.path, epoch)
            };
            if !is_obsolete || purged.is_err() {
                lock(&self.pool).put(file_bytes, file);
            }
            purged?;
        }
        result
    }

    fn delete(&self, path: &Path) -> fs::Result<()> {
        match self.fs.discard_file(path) {
            Err(error) if error.is_not_found() => Ok(()),
            deleted => deleted,
        }
    }

    /// Whether a file of so many bytes is free for the log in `directory`.
    pub(crate) fn has_pooled(&self, directory: &Path, file_bytes: u64) -> bool {
        let topic = self.topic_of(directory);
        let pool = lock(&self.pool);
        let mut files = pool.free.get(&file_bytes).into_iter().flatten();
        files.any(|file| file.topic == topic)
    }

    /// Gives the space of the largest free file back to the disk; false when there is none.
    ///
    /// # Errors
    /// When it cannot be removed.
    pub(crate) fn give_back(&self) -> fs::Result<bool> {
        let largest = lock(&self.pool).pop_largest(|_| true);
        match largest {
            Some((_, file)) => self.fs.remove_file(&file.path).map(|()| true),
            None => Ok(false),
        }
    }

    /// Bytes of files that are free for another use: space that needs no allocation.
    pub(crate) fn pool_bytes(&self) -> u64 {
        lock(&self.pool).free_bytes
    }

    /// Those that are open.
    pub(crate) fn open_files(&self) -> &OpenFiles {
        &self.open
    }

    /// A file of the pool under its new name, which is in `directory`.
    fn take(
        &self,
        directory: &Path,
        file_bytes: u64,
        path: &Path,
    ) -> fs::Result<Option<(Arc<dyn File>, Leftovers)>> {
        if !self.has_pooled(directory, file_bytes) {
            self.collect()?;
        }
        let topic = self.topic_of(directory);
        let Some(pooled) = lock(&self.pool).pop(file_bytes, |file| file.topic == topic) else {
            return Ok(None);
        };
        self.fs.rename(&pooled.path, path)?;
        match self.fs.open(path) {
            Ok(file) => Ok(Some((file, pooled.leftovers))),
            Err(error) => {
                // It waits on, and the name is free.
                self.fs.rename(path, &pooled.path)?;
                lock(&self.pool).put(file_bytes, pooled);
                Err(error)
            }
        }
    }

    fn allocate(&self, path: &Path, file_bytes: u64) -> fs::Result<Arc<dyn File>> {
        let created = self.fs.create(path, file_bytes);
        match created {
            // A file that no durable metadata references is left over from a crash.
            Err(error) if error.is_already_exists() => self.fs.remove_file(path)?,
            Err(error) if error.is_no_space() && self.empty_pool()? > 0 => {}
            created => return created,
        }
        self.fs.create(path, file_bytes)
    }

    /// Removes all free files and says how many bytes that gave back.
    fn empty_pool(&self) -> fs::Result<u64> {
        let (free, bytes) = {
            let pool = &mut *lock(&self.pool);
            (
                std::mem::take(&mut pool.free),
                std::mem::take(&mut pool.free_bytes),
            )
        };
        free.into_values()
            .flatten()
            .try_for_each(|file| self.fs.remove_file(&file.path))?;
        Ok(bytes)
    }

    /// Puts a file in the pool among the free ones, or removes it.
    fn free(
        &self,
        path: PathBuf,
        file_bytes: u64,
        topic: Option<Topic>,
        leftovers: Leftovers,
    ) -> fs::Result<()> {
        if let Some(topic) = topic
            && self.fs.is_recyclable(&path)
        {
            let pool = &mut *lock(&self.pool);
            if file_bytes > header::BLOCK_BYTES
                && path.extension() != Some(SPARSE_EXTENSION.as_ref())
                && pool.free_bytes + file_bytes <= self.limits.pool_bytes
            {
                let file = FreeFile {
                    path,
                    topic,
                    leftovers,
                };
                pool.put(file_bytes, file);
                return Ok(());
            }
        }
        self.fs.discard_file(&path)
    }

    /// The topic of the log in `directory`.
    fn topic_of(&self, directory: &Path) -> Topic {
        let own = || directory.parent().unwrap_or(directory).to_owned();
        self.shared_topic().unwrap_or_else(own)
    }

    /// The topic of all logs, if they share files.
    fn shared_topic(&self) -> Option<Topic> {
        self.limits.shares_files.then(Topic::new)
    }

    fn pool_path(&self) -> PathBuf {
        let pool = &mut *lock(&self.pool);
        pool.next_number += 1;
        Path::new(POOL_DIRECTORY).join(format!("{:020}.segment", pool.next_number))
    }
}

/// The name of a segment's file.
pub(crate) fn path_of(directory: &Path, generation: Generation) -> PathBuf {
    directory.join(format!("{:010}.segment", generation.0))
}

/// The size of a log's next segment file: `first_bytes` at first, then twice the last, up to
/// `max_bytes`; more only for a frame that would not fit. A multiple of 4 KiB.
pub(crate) fn next_file_bytes(
    last: Option<u64>,
    first_bytes: u64,
    max_bytes: u64,
    frame_bytes: u64,
) -> u64 {
    let wanted = last
        .map_or(first_bytes, |last| last.saturating_mul(2))
        .max(first_bytes)
        .min(max_bytes);
    let needed = header::BLOCK_BYTES + frame_bytes;
    let fitting = if needed > wanted {
        needed.checked_next_power_of_two().unwrap_or(needed)
    } else {
        wanted
    };
    fitting.next_multiple_of(header::BLOCK_BYTES)
}
