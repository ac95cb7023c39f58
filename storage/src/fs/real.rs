//! The operating system's files.

use std::fs;
use std::io::{self, IoSlice};
#[cfg(target_os = "linux")]
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt as _, FileExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{FallocateFlags, FlockOperation};
use rustix::io::{Errno, retry_on_intr};

use super::discard::Discard;
use super::mmap::FileMap;
use super::spares::Spares;
use super::write_back::{self, Dirty, WriteBack};
use super::{DirEntry, Error, File, Fs, FsOperation, LockGuard, Map, Result, ZEROS};
use crate::{SlowKind, SlowLog};

/// Slices per `pwritev`; the kernel's own limit.
const MAX_SLICES_PER_WRITE: usize = 1024;

/// A file under `flock`. Closing it is not enough: a child that another thread is starting shares
/// the lock until it runs its program.
struct Locked(fs::File);

impl Drop for Locked {
    fn drop(&mut self) {
        // If this fails, the lock still ends with the last handle.
        let _ = rustix::fs::flock(&self.0, FlockOperation::Unlock);
    }
}

/// A directory of the operating system.
#[derive(Debug)]
pub struct RealFs {
    root: PathBuf,
    spares: Spares,
    write_back: WriteBack,
    discard: Discard,
    slow_log: SlowLog,
}

impl RealFs {
    /// The directory `root`, created with those above it when it is missing.
    ///
    /// # Errors
    /// When it cannot be created.
    pub fn new(root: impl Into<PathBuf>) -> Result<Self> {
        let root = root.into();
        let named = root.ancestors().filter(|path| !path.as_os_str().is_empty());
        let missing: Vec<_> = named.take_while(|path| !path.exists()).collect();
        // It holds records and password verifiers, which other users must not read.
        let mut private = fs::DirBuilder::new();
        private.recursive(true).mode(0o700);
        root.parent()
            .map_or(Ok(()), fs::create_dir_all)
            .and_then(|()| private.create(&root))
            .map_err(|source| Error::new(FsOperation::CreateDir, &root, source))?;
        // A synced file in a directory that is lost is lost as well.
        for path in missing {
            let above = path.parent().filter(|above| !above.as_os_str().is_empty());
            let above = above.unwrap_or(Path::new("."));
            let synced = fs::File::open(above).and_then(|directory| directory.sync_all());
            synced.map_err(|source| Error::new(FsOperation::SyncDir, above, source))?;
        }
        let failed = |source| Error::new(FsOperation::Open, &root, source);
        let slow_log = SlowLog::default();
        Ok(Self {
            spares: Spares::new(&root).map_err(failed)?,
            write_back: WriteBack::spawn(slow_log.clone()).map_err(failed)?,
            discard: Discard::spawn().map_err(failed)?,
            root,
            slow_log,
        })
    }

    fn handle(&self, file: fs::File, len: u64, path: &Path) -> Arc<dyn File> {
        Arc::new(RealFile {
            file: Arc::new(file),
            len,
            path: self.full(path),
            name: path.display().to_string(),
            slow_log: self.slow_log.clone(),
            dirty: Dirty::default(),
            write_back: self.write_back.clone(),
        })
    }

    fn full(&self, path: &Path) -> PathBuf {
        if path.as_os_str().is_empty() {
            self.root.clone()
        } else {
            self.root.join(path)
        }
    }

    fn run<T>(
        &self,
        operation: FsOperation,
        path: &Path,
        body: impl FnOnce(&Path) -> io::Result<T>,
    ) -> Result<T> {
        let full = self.full(path);
        let path = path.display();
        let body = || body(&full);
        let result = match operation {
            FsOperation::SyncDir => self
                .slow_log
                .time(SlowKind::Sync, || format!("{path}/"), body),
            _ => self
                .slow_log
                .time(SlowKind::File, || format!("{operation} {path}"), body),
        };
        result.map_err(|source| Error::new(operation, full, source))
    }
}

impl Fs for RealFs {
    fn create(&self, path: &Path, len: u64) -> Result<Arc<dyn File>> {
        let file = self.run(FsOperation::Create, path, |full| {
            self.spares.lend(|| {
                fs::OpenOptions::new()
                    .read(true)
                    .write(true)
                    .create_new(true)
                    .open(full)
            })
        })?;
        if let Err(refused) = self.run(FsOperation::Allocate, path, |_| allocate(&file, len)) {
            let path = self.full(path);
            // This call created the file and it holds no data, so remove it.
            if let Err(error) = fs::remove_file(&path) {
                tracing::warn!(
                    path = %path.display(),
                    %error,
                    "cannot remove a file after its allocation failed"
                );
            }
            return Err(refused);
        }
        Ok(self.handle(file, len, path))
    }

    fn open(&self, path: &Path) -> Result<Arc<dyn File>> {
        let (file, len) = self.run(FsOperation::Open, path, |full| {
            let open = || fs::OpenOptions::new().read(true).write(true).open(full);
            let file = self.spares.lend(open)?;
            let len = file.metadata()?.len();
            Ok((file, len))
        })?;
        Ok(self.handle(file, len, path))
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        self.run(FsOperation::Rename, from, |full| {
            fs::rename(full, self.full(to))
        })
    }

    fn remove_file(&self, path: &Path) -> Result<()> {
        self.run(FsOperation::RemoveFile, path, |full| fs::remove_file(full))
    }

    fn discard_file(&self, path: &Path) -> Result<()> {
        self.run(FsOperation::RemoveFile, path, |full| {
            self.discard.remove(full)
        })
    }

    fn remove_dir(&self, path: &Path) -> Result<()> {
        self.run(FsOperation::RemoveDir, path, |full| fs::remove_dir(full))
    }

    fn create_dir_all(&self, path: &Path) -> Result<()> {
        self.run(FsOperation::CreateDir, path, |full| {
            fs::create_dir_all(full)
        })
    }

    fn sync_dir(&self, path: &Path) -> Result<()> {
        let directory = self.run(FsOperation::Open, path, |full| {
            self.spares.lend(|| fs::File::open(full))
        })?;
        self.run(FsOperation::SyncDir, path, |_| directory.sync_all())
    }

    fn list(&self, path: &Path) -> Result<Vec<DirEntry>> {
        self.run(FsOperation::List, path, |full| {
            let mut entries = Vec::new();
            for entry in self.spares.lend(|| fs::read_dir(full))? {
                let entry = entry?;
                let is_dir = entry.file_type()?.is_dir();
                if let Ok(name) = entry.file_name().into_string() {
                    entries.push(DirEntry { name, is_dir });
                }
            }
            entries.sort_by(|a, b| a.name.cmp(&b.name));
            Ok(entries)
        })
    }

    fn len(&self, path: &Path) -> Result<Option<u64>> {
        self.run(FsOperation::Stat, path, |full| match fs::metadata(full) {
            Ok(metadata) => Ok(Some(metadata.len())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        })
    }

    fn free_bytes(&self) -> Result<u64> {
        self.run(FsOperation::Stat, Path::new("."), |full| {
            let stat = rustix::fs::statvfs(full)?;
            Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
        })
    }

    fn lock(&self, path: &Path) -> Result<LockGuard> {
        self.run(FsOperation::Lock, path, |full| {
            let file = fs::OpenOptions::new()
                .read(true)
                .write(true)
                .create(true)
                .truncate(false)
                .open(full)?;
            rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive)?;
            Ok(LockGuard::new(Locked(file)))
        })
    }

    fn boot_id(&self) -> Option<String> {
        let id = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
        let id = id.trim();
        (!id.is_empty()).then(|| id.to_owned())
    }

    fn filesystem_id(&self) -> Result<u64> {
        self.run(FsOperation::Stat, Path::new(""), |full| {
            Ok(rustix::fs::statvfs(full)?.f_fsid)
        })
    }

    #[cfg(target_os = "linux")]
    fn is_recyclable(&self, path: &Path) -> bool {
        !super::sendfile::may_be_marked(&self.full(path))
    }

    fn handle_limit(&self) -> Option<u64> {
        rustix::process::getrlimit(rustix::process::Resource::Nofile).current
    }

    fn slow_log(&self) -> Option<SlowLog> {
        Some(self.slow_log.clone())
    }
}

/// Allocates the space of a new file, so that no later write into it meets a full disk. File
/// systems that write nothing in place promise less.
fn allocate(file: &fs::File, len: u64) -> io::Result<()> {
    if len == 0 {
        return Ok(());
    }
    match retry_on_intr(|| rustix::fs::fallocate(file, FallocateFlags::empty(), 0, len)) {
        // The file system has no such operation: write the zeros.
        Err(Errno::OPNOTSUPP | Errno::NOSYS) => write_zeros(file, len)?,
        result => result?,
    }
    // Some systems allocate without changing the size.
    if file.metadata()?.len() != len {
        file.set_len(len)?;
    }
    Ok(())
}

fn write_zeros(file: &fs::File, len: u64) -> io::Result<()> {
    let mut position = 0;
    while position < len {
        let wanted = usize::try_from(len - position)
            .unwrap_or(usize::MAX)
            .min(ZEROS.len());
        file.write_all_at(&ZEROS[..wanted], position)?;
        position += wanted as u64;
    }
    Ok(())
}

/// An open file of the operating system.
#[derive(Debug)]
struct RealFile {
    file: Arc<fs::File>,
    len: u64,
    path: PathBuf,
    /// The path below the root.
    name: String,
    dirty: Dirty,
    write_back: WriteBack,
    slow_log: SlowLog,
}

impl RealFile {
    fn timed<T>(&self, kind: SlowKind, operation: impl FnOnce() -> T) -> T {
        self.slow_log.time(kind, || self.name.clone(), operation)
    }

    fn error(&self, operation: FsOperation, source: impl Into<io::Error>) -> Error {
        Error::new(operation, &self.path, source)
    }

    fn check_range(&self, operation: FsOperation, position: u64, len: usize) -> Result<()> {
        match position.checked_add(len as u64) {
            Some(end) if end <= self.len => Ok(()),
            _ => Err(self.error(operation, io::Error::from(io::ErrorKind::UnexpectedEof))),
        }
    }
}

impl File for RealFile {
    fn len(&self) -> u64 {
        self.len
    }

    fn write_vectored_all_at(&self, buffers: &mut [IoSlice<'_>], position: u64) -> Result<()> {
        let total = buffers.iter().map(|buffer| buffer.len()).sum();
        self.check_range(FsOperation::Write, position, total)?;
        let mut buffers = buffers;
        let mut position = position;
        // Leading empty slices would read as "nothing written".
        IoSlice::advance_slices(&mut buffers, 0);
        while !buffers.is_empty() {
            let count = buffers.len().min(MAX_SLICES_PER_WRITE);
            let write = || rustix::io::pwritev(&self.file, &buffers[..count], position);
            match self.timed(SlowKind::Write, write) {
                Ok(0) => return Err(self.error(FsOperation::Write, io::ErrorKind::WriteZero)),
                Ok(written) => {
                    position += written as u64;
                    IoSlice::advance_slices(&mut buffers, written);
                }
                Err(Errno::INTR) => {}
                Err(error) => return Err(self.error(FsOperation::Write, error)),
            }
        }
        let written = position - total as u64..position;
        self.write_back.written(&self.file, &self.dirty, written);
        Ok(())
    }

    fn read_exact_at(&self, buffer: &mut [u8], position: u64) -> Result<()> {
        self.check_range(FsOperation::Read, position, buffer.len())?;
        self.file
            .read_exact_at(buffer, position)
            .map_err(|source| self.error(FsOperation::Read, source))
    }

    fn sync_data(&self) -> Result<()> {
        self.dirty.clear();
        // A failed sync is never retried: the retry would report success for pages that the first
        // one lost.
        self.timed(SlowKind::Sync, || self.file.sync_data())
            .map_err(|source| self.error(FsOperation::SyncData, source))
    }

    fn begin_sync(&self) {
        self.timed(SlowKind::WriteBack, || {
            write_back::start(&self.file, 0..self.len);
        });
    }

    #[cfg(target_os = "linux")]
    fn release(&self, range: Range<u64>) -> Result<()> {
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        let len = range.end.saturating_sub(range.start);
        match retry_on_intr(|| rustix::fs::fallocate(&self.file, flags, range.start, len)) {
            Err(Errno::OPNOTSUPP | Errno::NOSYS) => Ok(()),
            result => result.map_err(|source| self.error(FsOperation::Release, source)),
        }
    }

    #[cfg(target_os = "linux")]
    fn erase(&self, range: Range<u64>) -> Result<bool> {
        use super::erase::{mark_unwritten, overwrite};

        let first_block = range.start.next_multiple_of(crate::config::BLOCK_BYTES);
        let first_block = first_block.min(range.end);
        let has_marked = match mark_unwritten(&self.file, first_block..range.end) {
            Err(Errno::OPNOTSUPP | Errno::NOSYS) => return overwrite(self, range),
            marked => marked.map_err(|source| self.error(FsOperation::Write, source))?,
        };
        let has_written = overwrite(self, range.start..first_block)?;
        Ok(has_marked || has_written)
    }

    #[cfg(target_os = "linux")]
    fn unwritten(&self) -> super::Unwritten {
        super::Unwritten::of(&self.file).unwrap_or(super::Unwritten::starting_at(self.len))
    }

    fn map(&self) -> Result<Arc<dyn Map>> {
        Ok(Arc::new(FileMap::new(Arc::clone(&self.file), &self.path)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn temporary() -> (tempfile::TempDir, RealFs) {
        let directory = tempfile::tempdir().unwrap();
        let fs = RealFs::new(directory.path().join("data")).unwrap();
        (directory, fs)
    }

    #[test]
    fn a_new_data_directory_is_closed_to_other_users() {
        use std::os::unix::fs::MetadataExt as _;
        let (directory, _fs) = temporary();
        let mode = directory.path().join("data").metadata().unwrap().mode();
        assert_eq!(mode & 0o777, 0o700);
    }

    #[test]
    fn a_lock_ends_although_a_child_has_inherited_its_handle() {
        let (_directory, fs) = temporary();
        let path = Path::new("lock");
        let held = Locked(fs::File::create(fs.full(path)).unwrap());
        rustix::fs::flock(&held.0, FlockOperation::LockExclusive).unwrap();
        let _inherited = held.0.try_clone().unwrap();
        assert!(fs.lock(path).unwrap_err().is_locked());
        drop(held);
        fs.lock(path).map(drop).unwrap();
    }

    #[test]
    fn vectored_write_of_more_slices_than_one_call_takes_arrives_whole() {
        let (_directory, fs) = temporary();
        let file = fs.create(Path::new("file"), 8192).unwrap();
        let bytes: Vec<u8> = (0..2500u32).map(|i| i.to_le_bytes()[0]).collect();
        let mut slices: Vec<_> = bytes
            .chunks(1)
            .flat_map(|chunk| [IoSlice::new(&[]), IoSlice::new(chunk)])
            .collect();
        file.write_vectored_all_at(&mut slices, 100).unwrap();
        let mut read = vec![0; bytes.len()];
        file.read_exact_at(&mut read, 100).unwrap();
        assert_eq!(read, bytes);
    }

    #[test]
    fn system_without_space_is_an_error_that_leaves_no_file() {
        let (_directory, fs) = temporary();
        let error = fs.create(Path::new("file"), 1 << 60).unwrap_err();
        assert_eq!(error.operation(), FsOperation::Allocate);
        assert_eq!(fs.len(Path::new("file")).unwrap(), None);
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn only_pages_in_memory_are_resident() {
        let (_directory, fs) = temporary();
        let file = fs.create(Path::new("file"), 8 << 20).unwrap();
        file.write_all_at(&[7; 10_000], 0).unwrap();
        let map = file.map().unwrap();
        assert!(map.is_resident(5000..10_000));
        assert!(!map.is_resident(5000..8 << 20));
    }

    #[test]
    fn system_says_what_it_knows_of_the_disk() {
        let (_directory, fs) = temporary();
        assert!(fs.free_bytes().unwrap() > 0);
        fs.filesystem_id().unwrap();
    }

    #[test]
    fn released_space_goes_back_to_the_disk_and_the_rest_stays() {
        use std::os::unix::fs::MetadataExt;
        let (directory, fs) = temporary();
        let file = fs.create(Path::new("file"), 1 << 20).unwrap();
        file.write_all_at(b"kept", 65532).unwrap();
        file.release(65536..1 << 20).unwrap();
        let metadata = std::fs::metadata(directory.path().join("data/file")).unwrap();
        assert_eq!(metadata.len(), 1 << 20);
        if cfg!(target_os = "linux") {
            let allocated = metadata.blocks() * 512;
            assert!(allocated < 1 << 19, "{allocated} bytes");
        }
        let mut bytes = [0; 8];
        file.read_exact_at(&mut bytes, 65532).unwrap();
        assert_eq!(&bytes, b"kept\0\0\0\0");
    }
}
