//! The state folder and its lock.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use super::WRITE_TIMEOUT;
use super::sweep::Sweeps;
use crate::error::{Error, Result};

const LOCK: &str = "highwater.lock";
/// How long a start waits for a call or a read of a copy that has ended.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(30);
const RELEASE_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The folders of copies in this process that have ended, until they are unlocked.
static ENDED: Mutex<Vec<(PathBuf, Weak<Folder>)>> = Mutex::new(Vec::new());

/// It stays locked while the copy runs, and until an abandoned worker, write or sweep ends.
pub(super) struct Folder {
    pub(super) path: PathBuf,
    /// Whether a write to the current database has timed out.
    pub(super) is_stuck: AtomicBool,
    ended_writes: AtomicU64,
    sweeps: Mutex<Sweeps>,
    lock: Mutex<File>,
}

impl Folder {
    /// `None` if another copy has it.
    pub(super) fn lock(path: &Path) -> Result<Option<Self>> {
        await_release(path, || std::thread::sleep(RELEASE_POLL_INTERVAL));
        Ok(try_lock(path)?.map(|file| Self {
            path: path.to_owned(),
            is_stuck: AtomicBool::new(false),
            ended_writes: AtomicU64::new(0),
            sweeps: Mutex::default(),
            lock: Mutex::new(file),
        }))
    }

    /// The copy has ended, so the next one waits for the folder instead of being refused.
    pub(super) fn leave(self: &Arc<Self>) {
        ended().push((self.path.clone(), Arc::downgrade(self)));
    }

    fn held(&self) -> MutexGuard<'_, File> {
        self.lock.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Fails if the lock was deleted. Another copy may then have its files at the same paths.
    pub(super) fn require_lock(&self) -> Result<()> {
        match is_at(&self.held(), &self.path.join(LOCK)) {
            true => Ok(()),
            false => Err(self.damaged("it was deleted while this instance ran".to_owned())),
        }
    }

    /// Takes the lock again if it was deleted.
    pub(super) fn renew_lock(&self) -> Result<()> {
        if self.require_lock().is_err() {
            *self.held() = try_lock(&self.path)?.ok_or_else(|| Error::Store {
                folder: self.path.clone(),
                problem: "it was deleted while this instance ran, and another instance has taken \
                          its place. Start this one again"
                    .to_owned(),
                is_damaged: false,
            })?;
        }
        Ok(())
    }

    /// Calls `wait` until it has the result of a write, or no other write has ended meanwhile. The
    /// workers share the disk, and fjall ends their writes in turn.
    pub(super) fn await_write(&self, mut wait: impl FnMut() -> Option<Result<()>>) -> Result<()> {
        loop {
            let before = self.ended_writes.load(Ordering::Relaxed);
            if let Some(written) = wait() {
                self.ended_writes.fetch_add(1, Ordering::Relaxed);
                return written;
            }
            if self.ended_writes.load(Ordering::Relaxed) == before {
                self.is_stuck.store(true, Ordering::Relaxed);
                return Err(self.stuck());
            }
        }
    }

    pub(super) fn sweeps(&self) -> MutexGuard<'_, Sweeps> {
        let mut sweeps = self.sweeps.lock().unwrap_or_else(PoisonError::into_inner);
        // Nobody may wait for one on a stuck disk.
        if self.is_stuck.load(Ordering::Relaxed) {
            *sweeps = Sweeps::default();
        }
        sweeps
    }

    /// For a copy that writes no more, so a sweep's failure is of no interest.
    pub(super) fn is_sweeping(&self) -> bool {
        self.sweeps().is_running().unwrap_or(false)
    }

    pub(super) fn stuck(&self) -> Error {
        self.damaged(format!("a write did not end within {WRITE_TIMEOUT:?}"))
    }

    fn damaged(&self, problem: String) -> Error {
        Error::Store {
            folder: self.path.clone(),
            problem,
            is_damaged: true,
        }
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        drop(self.held().unlock());
        ended().retain(|(_, folder)| !std::ptr::eq(folder.as_ptr(), self));
    }
}

fn ended() -> MutexGuard<'static, Vec<(PathBuf, Weak<Folder>)>> {
    ENDED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Pauses while a copy that has ended in this process still holds the folder. Its sweep cannot be
/// cancelled, and may take minutes.
pub(super) fn await_release(path: &Path, mut pause: impl FnMut()) {
    let holder = || Some(ended().iter().find(|it| it.0 == path)?.1.clone());
    let mut since = Instant::now();
    while let Some(holder) = holder().filter(|_| since.elapsed() < RELEASE_TIMEOUT) {
        match holder.upgrade() {
            Some(folder) if folder.is_stuck.load(Ordering::Relaxed) => return,
            Some(folder) if folder.is_sweeping() => since = Instant::now(),
            _ => {}
        }
        pause();
    }
}

fn try_lock(folder: &Path) -> Result<Option<File>> {
    let file = fs::create_dir_all(folder).and_then(|()| File::create(folder.join(LOCK)));
    let file = file.map_err(|error| unusable(folder, &error))?;
    match file.try_lock() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => Err(unusable(folder, &error)),
    }
}

#[cfg(unix)]
fn is_at(file: &File, path: &Path) -> bool {
    use std::os::unix::fs::MetadataExt;
    let both = file.metadata().ok().zip(fs::metadata(path).ok());
    both.is_some_and(|(held, found)| (held.dev(), held.ino()) == (found.dev(), found.ino()))
}

#[cfg(not(unix))]
fn is_at(_: &File, path: &Path) -> bool {
    path.exists()
}

pub(super) fn unusable(folder: &Path, error: &io::Error) -> Error {
    let problem = format!(
        "{error}. It holds {} MiB, and must be writable with space for eight times the state. \
         Repair that, or choose another place with `App::state`. While no instance uses the folder \
         it can be deleted, and is rebuilt from the changelog",
        bytes_in(folder) >> 20
    );
    Error::Store {
        folder: folder.to_owned(),
        problem,
        is_damaged: false,
    }
}

fn bytes_in(folder: &Path) -> u64 {
    let size = |entry: fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => bytes_in(&entry.path()),
        metadata => metadata.as_ref().map_or(0, used_bytes),
    };
    fs::read_dir(folder).map_or(0, |entries| entries.flatten().map(size).sum())
}

/// fjall's journal is long and empty.
#[cfg(unix)]
fn used_bytes(file: &fs::Metadata) -> u64 {
    use std::os::unix::fs::MetadataExt;
    file.len().min(file.blocks() * 512)
}

#[cfg(not(unix))]
fn used_bytes(file: &fs::Metadata) -> u64 {
    file.len()
}
