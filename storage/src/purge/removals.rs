//! The directories from which files with removed records were deleted without a sync.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use crate::fs::{self, Fs};
use crate::mutex::lock;
use crate::sync::Mutex;

/// A power loss could bring the deleted files back, so a purge syncs these directories.
#[derive(Debug, Default)]
pub(crate) struct UnsyncedRemovals(Mutex<BTreeSet<PathBuf>>);

impl UnsyncedRemovals {
    pub(crate) fn add(&self, directory: &Path) {
        lock(&self.0).insert(directory.to_owned());
    }

    /// Syncs each directory, or its nearest ancestor if the directory was removed too. Blocks.
    pub(super) fn sync(&self, fs: &dyn Fs) -> fs::Result<()> {
        let mut directories = std::mem::take(&mut *lock(&self.0));
        while let Some(directory) = directories.pop_last() {
            match fs.sync_dir(&directory) {
                Ok(()) => {}
                Err(error) if error.is_not_found() => {
                    directories.extend(directory.parent().map(Path::to_owned));
                }
                Err(error) => {
                    directories.insert(directory);
                    lock(&self.0).append(&mut directories);
                    return Err(error);
                }
            }
        }
        Ok(())
    }
}
