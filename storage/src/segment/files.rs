//! The segment files of a data directory: how they are created, and which wait for another use.
//!
//! Files of dropped segments move to the pool directory and are reused for new segments of the same
//! size. Their blocks are allocated and written, so overwriting them changes no metadata. A file
//! moves there immediately and is reused once its last slice is dropped. At startup, every file in
//! the pool is free.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::active::ActiveSegment;
use super::error::Result;
use super::file::Segment;
use super::open_files::OpenFiles;
use super::sealed::SealedSegment;
use super::{Generation, SegmentEnd, SegmentSpec, header};
use crate::LogId;
use crate::fs::{self, File, Fs};
use crate::mutex::lock;
use crate::sync::Mutex;

/// The directory of files that wait for another use.
const POOL_DIRECTORY: &str = "recycled";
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
}

/// The segment files of a data directory.
#[derive(Debug)]
pub(crate) struct SegmentFiles {
    fs: Arc<dyn Fs>,
    limits: Limits,
    open: OpenFiles,
    pool: Mutex<Pool>,
}

#[derive(Debug, Default)]
struct Pool {
    /// Files that can be given out, by size.
    free: BTreeMap<u64, Vec<PathBuf>>,
    free_bytes: u64,
    /// Segments that somebody may still read.
    retired: Vec<Arc<Segment>>,
    /// Names in the pool are never used twice in one run.
    next_number: u64,
}

impl SegmentFiles {
    /// The segment files of `fs`. All files in the pool are free; what does not fit its limit is
    /// removed.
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
                files.free(path)?;
            }
        }
        Ok(Arc::new(files))
    }

    pub(super) fn fs(&self) -> &Arc<dyn Fs> {
        &self.fs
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
        let file = self.place(directory, spec.generation, spec.file_bytes)?;
        self.begin(log, path_of(directory, spec.generation), spec, file)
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
    ) -> fs::Result<Arc<dyn File>> {
        self.fs.create_dir_all(directory)?;
        let path = path_of(directory, generation);
        match self.take(file_bytes, &path)? {
            Some(file) => Ok(file),
            None => self.allocate(&path, file_bytes),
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
    ) -> fs::Result<ActiveSegment> {
        let path = path_of(directory, spec.generation);
        match self.fs.open(&path) {
            Ok(file) => self.begin(log, path, spec, file),
            Err(error) => self.fs.discard_file(&path).and(Err(error)),
        }
    }

    fn begin(
        self: &Arc<Self>,
        log: LogId,
        path: PathBuf,
        spec: SegmentSpec,
        file: Arc<dyn File>,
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
        let segment = segment.into_segment();
        let mut path = self.pool_path();
        if segment.may_have_released() {
            path.set_extension(SPARSE_EXTENSION);
        }
        match segment.move_to(path) {
            Err(error) if error.is_not_found() => return Ok(()),
            moved => moved?,
        }
        lock(&self.pool).retired.push(segment);
        self.collect()
    }

    /// Frees the files of retired segments that have no readers left.
    ///
    /// # Errors
    /// When a file that does not fit into the pool cannot be removed.
    pub(crate) fn collect(&self) -> fs::Result<()> {
        let mut unread = Vec::new();
        {
            let pool = &mut *lock(&self.pool);
            for segment in std::mem::take(&mut pool.retired) {
                // The last owner: no reader can open it or slice it again.
                match Arc::try_unwrap(segment) {
                    Ok(segment) if segment.is_released() => unread.push(segment.path()),
                    Ok(segment) => pool.retired.push(Arc::new(segment)),
                    Err(segment) => pool.retired.push(segment),
                }
            }
        }
        unread.into_iter().try_for_each(|path| self.free(path))
    }

    /// Whether a file of so many bytes is free for another use.
    pub(crate) fn has_pooled(&self, file_bytes: u64) -> bool {
        let pool = lock(&self.pool);
        (pool.free.get(&file_bytes)).is_some_and(|files| !files.is_empty())
    }

    /// Gives the space of the largest free file back to the disk; false when there is none.
    ///
    /// # Errors
    /// When it cannot be removed.
    pub(crate) fn give_back(&self) -> fs::Result<bool> {
        let largest = {
            let pool = lock(&self.pool);
            let mut largest_first = pool.free.iter().rev();
            largest_first.find_map(|(len, files)| (!files.is_empty()).then_some(*len))
        };
        match largest.and_then(|len| self.pop(len)) {
            Some(path) => self.fs.remove_file(&path).map(|()| true),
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

    /// A file of the pool under its new name.
    fn take(&self, file_bytes: u64, path: &Path) -> fs::Result<Option<Arc<dyn File>>> {
        if !self.has_pooled(file_bytes) {
            self.collect()?;
        }
        let Some(pooled) = self.pop(file_bytes) else {
            return Ok(None);
        };
        self.fs.rename(&pooled, path)?;
        let opened = self.fs.open(path);
        if opened.is_err() {
            // It waits on, and the name is free.
            self.fs.rename(path, &pooled)?;
            let pool = &mut *lock(&self.pool);
            pool.free.entry(file_bytes).or_default().push(pooled);
            pool.free_bytes += file_bytes;
        }
        opened.map(Some)
    }

    fn pop(&self, file_bytes: u64) -> Option<PathBuf> {
        let pool = &mut *lock(&self.pool);
        let path = pool.free.get_mut(&file_bytes)?.pop()?;
        pool.free_bytes -= file_bytes;
        Some(path)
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
            .try_for_each(|path| self.fs.remove_file(&path))?;
        Ok(bytes)
    }

    /// Puts a file in the pool among the free ones, or removes it.
    fn free(&self, path: PathBuf) -> fs::Result<()> {
        let file_bytes = self.fs.len(&path)?.unwrap_or(0);
        if self.fs.is_recyclable(&path) {
            let pool = &mut *lock(&self.pool);
            if file_bytes > header::BLOCK_BYTES
                && path.extension() != Some(SPARSE_EXTENSION.as_ref())
                && pool.free_bytes + file_bytes <= self.limits.pool_bytes
            {
                pool.free.entry(file_bytes).or_default().push(path);
                pool.free_bytes += file_bytes;
                return Ok(());
            }
        }
        self.fs.discard_file(&path)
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
