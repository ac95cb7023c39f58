//! Files kept for reuse.
//!
//! Overwriting a used file is faster than filling a new one, and its space is already allocated.
//! The pool is emptied at startup, because a crash during a rename may have left a file with two
//! names.
//!
//! Files beyond the reserve count as free space and are deleted when the disk runs short.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::fs::{self, File, Fs};
use crate::mutex::lock;
use crate::purge::{Epoch, Leftovers};
use crate::sync::{Mutex, MutexGuard};

/// Where the files are.
pub(crate) const DIRECTORY: &str = "pool";
/// The pieces into which a file of the reserve is broken.
const PIECES: u64 = 16;

/// The files that wait for their next use, by size.
#[derive(Debug)]
pub(crate) struct Pool {
    fs: Arc<dyn Fs>,
    limit_bytes: u64,
    state: Mutex<State>,
}

/// Whether the reserve may be used.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reserve {
    Keep,
    KeepLast,
    Use,
}

#[derive(Debug)]
struct Pooled {
    path: PathBuf,
    leftovers: Leftovers,
}

#[derive(Debug, Default)]
struct State {
    /// The last file of each size is used first.
    files: BTreeMap<u64, Vec<Pooled>>,
    bytes: u64,
    next_name: u64,
    /// Size and number of the files reserved for when the disk is full.
    reserved: (u64, usize),
    /// What is left of a reserved file that was broken up.
    pieces: Vec<PathBuf>,
}

impl Pool {
    /// An empty pool that keeps up to `limit_bytes`.
    pub(crate) fn open(fs: Arc<dyn Fs>, limit_bytes: u64) -> fs::Result<Self> {
        let directory = Path::new(DIRECTORY);
        fs.create_dir_all(directory)?;
        for entry in fs.list(directory)? {
            if !entry.is_dir {
                fs.remove_file(&directory.join(entry.name))?;
            }
        }
        Ok(Self {
            fs,
            limit_bytes,
            state: Mutex::default(),
        })
    }

    /// A file of `len` bytes at `path`, recycled or new. A recycled file keeps its leftovers.
    /// The reserve is used only if a new file cannot be created. Its last file stays: a checkpoint
    /// needs some of that space, and without one no space is ever freed.
    ///
    /// # Errors
    /// As [`Fs::create`].
    pub(crate) fn take(&self, path: &Path, len: u64) -> fs::Result<(Arc<dyn File>, Leftovers)> {
        if let Some(spare) = self.pop(len, Reserve::Keep) {
            return self.reuse(spare, path, len);
        }
        match self.fs.create(path, len) {
            Err(error) if error.is_no_space() => match self.pop(len, Reserve::KeepLast) {
                Some(reserved) => self.reuse(reserved, path, len),
                None => Err(error),
            },
            created => Ok((created?, Leftovers::default())),
        }
    }

    /// Pools the file at `path`, or removes it if the pool is full. It must no longer be in use.
    /// The pool takes the `leftovers` along with the file.
    pub(crate) fn give(&self, path: &Path, len: u64, leftovers: &mut Leftovers) -> fs::Result<()> {
        let kept = {
            let mut state = self.state();
            if state.bytes + len > self.limit_bytes {
                None
            } else {
                Some(state.next_path())
            }
        };
        let Some(kept) = kept else {
            return self.fs.remove_file(path);
        };
        self.fs.rename(path, &kept)?;
        self.keep(kept, len, std::mem::take(leftovers));
        Ok(())
    }

    /// Durably erases the leftovers that are due. The files stay, because some are the reserve.
    /// Blocks.
    pub(crate) fn erase_due(&self, epoch: Epoch) -> fs::Result<()> {
        loop {
            let Some((len, place, mut pooled)) = self.state().remove_due(epoch) else {
                return Ok(());
            };
            let erased = pooled.leftovers.purge(&*self.fs, &pooled.path, epoch);
            let mut state = self.state();
            state.bytes += len;
            // In its former place, so that the same few files stay in use and get overwritten.
            let files = state.files.entry(len).or_default();
            files.insert(place.min(files.len()), pooled);
            erased?;
        }
    }

    /// Reserves `count` files of `len` bytes, regardless of the limit, for writes that must not run
    /// out of space.
    ///
    /// # Errors
    /// As [`Fs::create`].
    pub(crate) fn reserve(&self, len: u64, count: u64) -> fs::Result<()> {
        let there = {
            let mut state = self.state();
            state.reserved = (len, usize::try_from(count).unwrap_or(usize::MAX));
            state.files.get(&len).map_or(0, Vec::len) as u64
        };
        for _ in there..count {
            let path = self.state().next_path();
            self.fs.create(&path, len)?;
            self.keep(path, len, Leftovers::default());
        }
        while self.remove_piece()? {}
        Ok(())
    }

    /// Runs a write of a small file that may use the space set aside.
    ///
    /// # Errors
    /// The write's error; out of space only once the reserve is used up.
    pub(crate) fn with_reserve<T>(&self, write: impl Fn() -> fs::Result<T>) -> fs::Result<T> {
        loop {
            match write() {
                Err(error) if error.is_no_space() && self.shrink()? => {}
                written => return written,
            }
        }
    }

    /// Frees some space, at last that of the reserve; false when there is none.
    ///
    /// The reserve goes in pieces, because whatever has filled the disk takes all that is left
    /// over, and freeing space takes several small files in a row.
    fn shrink(&self) -> fs::Result<bool> {
        if self.give_back()? || self.remove_piece()? {
            return Ok(true);
        }
        if !self.remove_largest(Reserve::Use)? {
            return Ok(false);
        }
        let piece_bytes = self.state().reserved.0 / PIECES;
        for _ in 1..PIECES {
            let path = self.state().next_path();
            if self.fs.create(&path, piece_bytes).is_err() {
                break;
            }
            self.state().pieces.push(path);
        }
        Ok(true)
    }

    fn remove_piece(&self) -> fs::Result<bool> {
        let piece = self.state().pieces.pop();
        piece.map_or(Ok(false), |path| self.fs.remove_file(&path).map(|()| true))
    }

    /// Gives the space of the largest file back to the disk; false when only the reserve is left.
    pub(crate) fn give_back(&self) -> fs::Result<bool> {
        self.remove_largest(Reserve::Keep)
    }

    /// Bytes that can be given back.
    pub(crate) fn spare_bytes(&self) -> u64 {
        let state = self.state();
        let spare = |(len, files): (&u64, &Vec<Pooled>)| len * state.spare_files(*len, files);
        state.files.iter().map(spare).sum()
    }

    fn remove_largest(&self, reserve: Reserve) -> fs::Result<bool> {
        let largest = {
            let state = self.state();
            let is_there = |(len, files): &(&u64, &Vec<_>)| state.may_take(**len, files, reserve);
            let mut largest_first = state.files.iter().rev();
            largest_first.find(is_there).map(|(len, _)| *len)
        };
        match largest.and_then(|len| self.pop(len, reserve)) {
            Some(pooled) => self.fs.remove_file(&pooled.path).map(|()| true),
            None => Ok(false),
        }
    }

    fn pop(&self, len: u64, reserve: Reserve) -> Option<Pooled> {
        let mut state = self.state();
        if !state.may_take(len, state.files.get(&len)?, reserve) {
            return None;
        }
        let popped = state.files.get_mut(&len)?.pop()?;
        state.bytes -= len;
        Some(popped)
    }

    /// Renames and opens a pooled file. If opening fails, the file returns to the pool.
    fn reuse(
        &self,
        pooled: Pooled,
        path: &Path,
        len: u64,
    ) -> fs::Result<(Arc<dyn File>, Leftovers)> {
        self.fs.rename(&pooled.path, path)?;
        match self.fs.open(path) {
            Ok(file) => Ok((file, pooled.leftovers)),
            Err(error) => {
                self.fs.rename(path, &pooled.path)?;
                self.keep(pooled.path, len, pooled.leftovers);
                Err(error)
            }
        }
    }

    fn keep(&self, path: PathBuf, len: u64, leftovers: Leftovers) {
        let mut state = self.state();
        state.bytes += len;
        let pooled = Pooled { path, leftovers };
        state.files.entry(len).or_default().push(pooled);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // Nothing that can panic runs while the lock is held.
        lock(&self.state)
    }
}

impl State {
    fn next_path(&mut self) -> PathBuf {
        self.next_name += 1;
        Path::new(DIRECTORY).join(format!("{:012}", self.next_name))
    }

    /// Takes out a file whose leftovers are due, and returns it with its size and its place.
    fn remove_due(&mut self, epoch: Epoch) -> Option<(u64, usize, Pooled)> {
        for (len, files) in &mut self.files {
            if let Some(place) = files.iter().position(|file| file.leftovers.has_due(epoch)) {
                self.bytes -= len;
                return Some((*len, place, files.remove(place)));
            }
        }
        None
    }

    /// Whether one of the files of `len` bytes may leave the pool.
    fn may_take(&self, len: u64, files: &[Pooled], reserve: Reserve) -> bool {
        match reserve {
            Reserve::Keep => self.spare_files(len, files) > 0,
            Reserve::KeepLast => files.len() > 1,
            Reserve::Use => !files.is_empty(),
        }
    }

    /// How many of the files of `len` bytes are not reserved.
    fn spare_files(&self, len: u64, files: &[Pooled]) -> u64 {
        let (reserved_len, reserved_count) = self.reserved;
        let kept = if len == reserved_len {
            reserved_count
        } else {
            0
        };
        files.len().saturating_sub(kept) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fs::{Fault, FsOperation, Shortage, SimFs};

    fn give(pool: &Pool, path: &Path, len: u64) {
        pool.give(path, len, &mut Leftovers::default()).unwrap();
    }

    #[test]
    fn file_is_used_again_and_the_limit_holds() {
        let fs: Arc<dyn Fs> = Arc::new(SimFs::new(1));
        let pool = Pool::open(Arc::clone(&fs), 4096).unwrap();
        let (a, b) = (Path::new("a"), Path::new("b"));
        pool.take(a, 4096)
            .unwrap()
            .0
            .write_all_at(b"life", 0)
            .unwrap();
        pool.take(b, 4096).unwrap();
        give(&pool, a, 4096);
        give(&pool, b, 4096);
        assert_eq!(
            fs.list(Path::new(DIRECTORY)).unwrap().len(),
            1,
            "one was removed"
        );
        let mut bytes = [0; 4];
        pool.take(b, 4096)
            .unwrap()
            .0
            .read_exact_at(&mut bytes, 0)
            .unwrap();
        assert_eq!(&bytes, b"life");
        assert_eq!(fs.list(Path::new(DIRECTORY)).unwrap(), []);
    }

    #[test]
    fn the_reserve_is_for_those_who_find_no_other_space() {
        let fs = Arc::new(SimFs::new(1));
        let pool = Pool::open(Arc::<SimFs>::clone(&fs), 1 << 20).unwrap();
        pool.reserve(4096, 2).unwrap();
        let waiting = || fs.list(Path::new(DIRECTORY)).unwrap().len();
        assert_eq!(waiting(), 2);
        // While there is room the reserve stays, and what comes back is used before anything new.
        pool.take(Path::new("a"), 4096).unwrap();
        assert_eq!(waiting(), 2);
        give(&pool, Path::new("a"), 4096);
        assert_eq!(waiting(), 3);
        pool.take(Path::new("b"), 4096).unwrap();
        assert_eq!(waiting(), 2);
        fs.set_capacity_bytes(0);
        pool.take(Path::new("c"), 4096).unwrap();
        assert!(pool.take(Path::new("d"), 4096).err().unwrap().is_no_space());
        assert_eq!(waiting(), 1, "the last is for a checkpoint");
    }

    #[test]
    fn all_but_the_reserve_is_room() {
        let fs = Arc::new(SimFs::new(1));
        let pool = Pool::open(Arc::<SimFs>::clone(&fs), 1 << 20).unwrap();
        pool.reserve(4096, 2).unwrap();
        assert_eq!(pool.spare_bytes(), 0);
        for (name, len) in [("a", 8192), ("b", 4096)] {
            fs.create(Path::new(name), len).unwrap();
            give(&pool, Path::new(name), len);
        }
        assert_eq!(pool.spare_bytes(), 8192 + 4096);
        assert!(pool.give_back().unwrap());
        assert_eq!(pool.spare_bytes(), 4096, "the largest went first");
        assert!(pool.give_back().unwrap() && !pool.give_back().unwrap());
        assert_eq!(fs.list(Path::new(DIRECTORY)).unwrap().len(), 2);
        assert!(pool.shrink().unwrap());
    }

    #[test]
    fn a_file_that_cannot_be_opened_now_waits_on() {
        let fs = Arc::new(SimFs::new(1));
        let pool = Pool::open(Arc::<SimFs>::clone(&fs), 1 << 20).unwrap();
        let path = Path::new("a");
        pool.take(path, 4096).unwrap();
        give(&pool, path, 4096);
        fs.inject(Fault::new(FsOperation::Open, "a").no_handles());
        let refused = pool.take(path, 4096).unwrap_err();
        assert_eq!(refused.shortage(), Some(Shortage::Handles));
        assert_eq!(fs.len(path).unwrap(), None);
        pool.take(path, 4096).unwrap();
        assert_eq!(pool.spare_bytes(), 0);
    }
}
