//! A second file for a sealed segment, in which damaged bytes are put right.

use std::path::PathBuf;
use std::sync::Arc;

use super::check::Lost;
use super::error::{Error, Result};
use super::file::Segment;
use super::files::SegmentFiles;
use super::header::{self, BLOCK_BYTES};
use crate::RaftIndex;
use crate::config::BLOCK_LEN;
use crate::fs::{self, File};

/// Ends like the name of a segment, so that a start removes the file as one that nothing names.
const EXTENSION: &str = "new.segment";
/// Bytes that are copied at once.
const COPY_BYTES: u64 = 1 << 20;

/// A copy of a segment's file. Dropping it removes it.
#[derive(Debug)]
pub(crate) struct Replacement {
    files: Arc<SegmentFiles>,
    original: PathBuf,
    path: PathBuf,
    file: Arc<dyn File>,
    /// Only zeros follow.
    used_bytes: u64,
}

impl Segment {
    /// Copies all that can be read of the file. That includes what follows the frames: a crash may
    /// still undo the truncation that cut it off. Blocks.
    ///
    /// # Errors
    /// Those of the disk. No copy is left then.
    pub(crate) fn copy_file(self: &Arc<Self>) -> Result<Replacement> {
        let (fs, original) = (self.files.fs(), self.path());
        let (path, file_bytes) = (original.with_extension(EXTENSION), self.spec().file_bytes);
        if fs.len(&path)?.is_some() {
            fs.remove_file(&path)?;
        }
        let mut copy = Replacement {
            files: Arc::clone(&self.files),
            file: fs.create(&path, file_bytes)?,
            original,
            path,
            used_bytes: self.end().position,
        };
        copy.write(&header::encode(self.log(), self.spec()), 0)?;
        let file = match self.open() {
            // It is missing, or has another size.
            Err(Error::Damaged { .. }) => match fs.open(&copy.original) {
                Err(error) if error.is_not_found() => return Ok(copy),
                file => file?,
            },
            opened => Arc::clone(&opened?.file),
        };
        let (mut position, end) = (BLOCK_BYTES, file_bytes.min(file.len()));
        while position < end {
            let len = COPY_BYTES.min(end - position);
            let mut bytes = vec![0; usize::try_from(len).expect("a MiB at most")];
            read_around_errors(&*file, &mut bytes, position)?;
            if let Some(last) = bytes.iter().rposition(|byte| *byte != 0) {
                copy.write(&bytes[..=last], position)?;
            }
            position += len;
        }
        Ok(copy)
    }

    /// Gives a file of another size the right one, so that the frames that are left can be read.
    /// Blocks.
    ///
    /// # Errors
    /// Those of the disk.
    pub(crate) fn restore_size(self: &Arc<Self>) -> Result<()> {
        let copy = self.copy_file()?;
        copy.file.sync_data()?;
        self.put_in_place(&copy)
    }

    /// Verifies the copy and puts it in the place of the file, durably. Slices keep the old one.
    /// Blocks.
    ///
    /// # Errors
    /// [`Error::Damaged`] if the copy lacks more than the frames in `left`; those of the disk.
    pub(crate) fn replace_file(self: &Arc<Self>, copy: Replacement, left: &[Lost]) -> Result<()> {
        copy.file.sync_data()?;
        let (files, path) = (Arc::clone(&self.files), copy.path.clone());
        let trial = Arc::new(Self::new(files, self.log(), path, *self.spec(), self.end()));
        let is_left = |lost: &Lost| {
            let mut holes = left.iter().map(|left| left.hole);
            holes.any(|hole| hole.from <= lost.hole.from && lost.hole.to <= hole.to)
        };
        let mut lacking = trial.check(RaftIndex(0), u64::MAX)?.lost.into_iter();
        if let Some(lost) = lacking.find(|lost| !is_left(lost)) {
            let (hole, reason) = (lost.hole, lost.reason);
            return Err(Error::Damaged { hole, reason });
        }
        if self.has_unused_tail() {
            let unused = copy.used_bytes.next_multiple_of(BLOCK_BYTES)..self.spec().file_bytes;
            if !unused.is_empty() {
                copy.file.release(unused)?;
            }
        }
        // A crash may bring the old file back after the journal has dropped its frames.
        self.sync()?;
        self.put_in_place(&copy)
    }

    fn put_in_place(self: &Arc<Self>, copy: &Replacement) -> Result<()> {
        self.rename_over(&copy.path, &copy.original)?;
        // The copy may have leftovers that a purge has since erased in the original.
        self.note_unknown_tail();
        let directory = copy.original.parent().unwrap_or(&copy.original);
        Ok(self.files.fs().sync_dir(directory)?)
    }
}

impl Replacement {
    /// # Errors
    /// Those of the disk.
    pub(crate) fn write(&mut self, bytes: &[u8], position: u64) -> Result<()> {
        self.used_bytes = self.used_bytes.max(position + bytes.len() as u64);
        Ok(self.file.write_all_at(bytes, position)?)
    }
}

impl Drop for Replacement {
    fn drop(&mut self) {
        match self.files.fs().remove_file(&self.path) {
            // It is not found after the rename. Otherwise the next start removes it.
            Err(error) if !error.is_not_found() => {
                tracing::warn!(%error, "the copy of a corrupt segment could not be removed");
            }
            _ => {}
        }
    }
}

/// Fills `bytes` from `position`, with zeros for the pages that the disk cannot read.
pub(super) fn read_around_errors(
    file: &dyn File,
    bytes: &mut [u8],
    position: u64,
) -> fs::Result<()> {
    if file.read_exact_at(bytes, position).is_ok() {
        return Ok(());
    }
    for (page, at) in bytes
        .chunks_mut(BLOCK_LEN)
        .zip((position..).step_by(BLOCK_LEN))
    {
        match file.read_exact_at(page, at) {
            Err(error) if error.is_unreadable() => page.fill(0),
            read => read?,
        }
    }
    Ok(())
}
