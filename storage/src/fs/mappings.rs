//! The mapped files of this process by their addresses. A slice has no other link to its file.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock, PoisonError, RwLock};
use std::time::Duration;

/// How many times, a millisecond apart, [`find_in_handler`] tries to get the lock.
const LOCK_ATTEMPTS: usize = 2000;

type Mappings = BTreeMap<usize, Arc<Mapping>>;

/// No mapped byte is touched under this lock.
static MAPPINGS: RwLock<Mappings> = RwLock::new(BTreeMap::new());

/// A file that is mapped from its start.
#[derive(Debug)]
#[cfg_attr(not(target_os = "linux"), expect(dead_code, reason = "no sendfile"))]
pub(super) struct Mapping {
    pub(super) file: Arc<fs::File>,
    /// Its name when it was opened.
    pub(super) path: PathBuf,
    pub(super) len: usize,
    /// Whether `sendfile` could mark the file. Empty until that was tried.
    pub(super) is_marked: OnceLock<bool>,
}

/// Lets a mapping be found. It must be dropped before the mapping.
#[derive(Debug)]
pub(super) struct Registration {
    address: usize,
}

impl Registration {
    /// `map` shows `file` from its start.
    pub(super) fn new(map: &[u8], file: Arc<fs::File>, path: &Path) -> Self {
        let address = map.as_ptr().addr();
        let mapping = Arc::new(Mapping {
            file,
            path: path.to_owned(),
            len: map.len(),
            is_marked: OnceLock::new(),
        });
        let mut mappings = MAPPINGS.write().unwrap_or_else(PoisonError::into_inner);
        mappings.insert(address, mapping);
        Self { address }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut mappings = MAPPINGS.write().unwrap_or_else(PoisonError::into_inner);
        mappings.remove(&self.address);
    }
}

/// The mapping that holds `address`, and the position of that byte in its file.
#[cfg(target_os = "linux")]
pub(super) fn find(address: usize) -> Option<(Arc<Mapping>, usize)> {
    let mappings = MAPPINGS.read().unwrap_or_else(PoisonError::into_inner);
    find_in(&mappings, address)
}

/// The same for a signal handler. It allocates nothing, and gives up on the lock after a while: if
/// the signal is not about a mapped byte, the interrupted code may hold it.
pub(super) fn find_in_handler(address: usize) -> Option<(Arc<Mapping>, usize)> {
    for _ in 0..LOCK_ATTEMPTS {
        match MAPPINGS.try_read() {
            Ok(mappings) => return find_in(&mappings, address),
            Err(_) => std::thread::sleep(Duration::from_millis(1)),
        }
    }
    None
}

fn find_in(mappings: &Mappings, address: usize) -> Option<(Arc<Mapping>, usize)> {
    let (start, mapping) = mappings.range(..=address).next_back()?;
    let position = address - start;
    (position < mapping.len).then(|| (Arc::clone(mapping), position))
}
