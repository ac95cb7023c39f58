//! Frees large files on a thread of its own.
//!
//! Freeing a cached GiB takes the kernel 400 ms. It does that work when the file has neither name
//! nor handle, so a handle is kept while the name is removed, and closed here. A crash loses
//! nothing: the file system frees such files when it is mounted.

use std::path::Path;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::{fs, io, thread};

/// Smaller files are freed at once.
const LARGE_FILE_BYTES: u64 = 16 << 20;
/// Handles that wait to be closed. Further files are freed by their callers.
const QUEUED: usize = 64;

/// The thread that closes the last handles of files. It ends when this is dropped.
#[derive(Debug)]
pub(super) struct Discard(SyncSender<fs::File>);

impl Discard {
    pub(super) fn spawn() -> io::Result<Self> {
        let (files, queue) = sync_channel(QUEUED);
        thread::Builder::new()
            .name("discard".to_owned())
            .spawn(move || queue.into_iter().for_each(drop))?;
        Ok(Self(files))
    }

    /// Removes the name now, and frees the space soon.
    pub(super) fn remove(&self, path: &Path) -> io::Result<()> {
        let is_large = fs::metadata(path)?.len() >= LARGE_FILE_BYTES;
        let handle = is_large.then(|| fs::File::open(path));
        fs::remove_file(path)?;
        if let Some(Ok(handle)) = handle {
            drop(self.0.try_send(handle));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_go_at_once_and_only_large_files_are_handed_over() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        let (files, queue) = sync_channel(1);
        let discard = Discard(files);
        // The last one finds the queue full.
        for bytes in [1, LARGE_FILE_BYTES, LARGE_FILE_BYTES + 1] {
            fs::File::create(&path).unwrap().set_len(bytes).unwrap();
            discard.remove(&path).unwrap();
            assert!(!path.exists());
        }
        let sizes = queue.try_iter().map(|file| file.metadata().unwrap().len());
        assert_eq!(sizes.collect::<Vec<_>>(), [LARGE_FILE_BYTES]);
    }
}
