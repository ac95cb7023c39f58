//! A power loss for the cached partitions of a real broker.
//!
//! The kernel keeps what a killed process wrote. So the segment files are set back to an earlier
//! state, and the mark of the run is removed, which a broker takes for another boot.

use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::data_files::{FileKind, files};
use crate::stamp::Place;

/// What of a partition has reached the disk when the power goes.
#[derive(Debug)]
pub struct OnDisk {
    data_dir: PathBuf,
    place: Place,
    checkpoints: Vec<PathBuf>,
    segments: Vec<(PathBuf, Vec<u8>)>,
}

impl OnDisk {
    /// All that the broker has written so far.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn now(data_dir: &Path, place: Place) -> io::Result<Self> {
        let checkpoints = files(data_dir, FileKind::Checkpoint)?;
        let paths = files(data_dir, FileKind::Segment(place))?.into_iter();
        let segments = paths.map(|path| fs::read(&path).map(|bytes| (path, bytes)));
        Ok(Self {
            data_dir: data_dir.to_owned(),
            place,
            checkpoints,
            segments: segments.collect::<io::Result<_>>()?,
        })
    }

    /// Takes from a killed broker what it wrote since. Returns false if a checkpoint has synced it.
    ///
    /// # Errors
    /// When a file cannot be changed.
    pub fn lose_the_rest(self) -> io::Result<bool> {
        reboot(&self.data_dir)?;
        if files(&self.data_dir, FileKind::Checkpoint)? != self.checkpoints {
            return Ok(false);
        }
        for path in files(&self.data_dir, FileKind::Segment(self.place))? {
            fs::remove_file(path)?;
        }
        for (path, bytes) in self.segments {
            fs::write(path, bytes)?;
        }
        Ok(true)
    }
}

/// Makes a killed broker find another boot, with all that it wrote on the disk.
///
/// # Errors
/// When the mark cannot be removed.
pub fn reboot(data_dir: &Path) -> io::Result<()> {
    fs::remove_file(data_dir.join("run"))
}
