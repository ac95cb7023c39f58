//! Differential checkpoints, which hold only the logs that differ from a *base*.
//!
//! A base is a whole checkpoint under another name. Even and odd checkpoints have different bases,
//! so that the two which are kept share no file, and either can stand in for the other. A new base
//! is written when the difference would be more than half of the whole.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::file::{Contents, DIRECTORY, Difference, read_file, write_durably};
use crate::LogId;
use crate::cursor::Cursor;
use crate::error::{Error, Result};
use crate::fs::{self, Fs};

/// How the names of bases end.
pub(super) const EXTENSION: &str = ".base";

/// Names a base. An attempt that is repeated writes other bytes under another name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BaseName {
    /// The checkpoint that wrote it.
    pub(crate) number: u64,
    /// Of the whole file.
    pub(crate) crc: u32,
}

impl BaseName {
    pub(crate) fn path(self) -> PathBuf {
        Path::new(DIRECTORY).join(format!("{:012}-{:08x}{EXTENSION}", self.number, self.crc))
    }
}

/// A base that a retained checkpoint needs.
#[derive(Clone, Debug)]
pub(super) struct Base {
    pub(super) name: BaseName,
    /// Empty if an earlier run wrote it: nothing new builds on it.
    logs: Arc<BTreeMap<LogId, Bytes>>,
}

impl Base {
    pub(super) fn of_earlier_run(name: BaseName) -> Self {
        Self {
            name,
            logs: Arc::default(),
        }
    }

    /// Makes the logs of a checkpoint durable as a base.
    ///
    /// # Errors
    /// If a write fails.
    pub(super) fn write(fs: &dyn Fs, whole: &Contents) -> fs::Result<Self> {
        let bytes = whole.encode();
        let name = BaseName {
            number: whole.number,
            crc: crc32fast::hash(&bytes),
        };
        write_durably(fs, &name.path(), &bytes)?;
        let logs = Arc::new(by_id(&whole.logs));
        Ok(Self { name, logs })
    }

    /// A checkpoint as its difference from this base.
    pub(super) fn difference(&self, whole: &Contents) -> Contents {
        let mut now = by_id(&whole.logs);
        let gone = self.logs.keys().filter(|log| !now.contains_key(log));
        let difference = Difference {
            base: self.name,
            gone: gone.copied().collect(),
        };
        now.retain(|log, entry| self.logs.get(log) != Some(entry));
        Contents {
            logs: now.into_values().collect(),
            difference: Some(difference),
            deleted: whole.deleted.clone(),
            ..*whole
        }
    }

    /// Whether a checkpoint is better written as a difference from this base than as a new one.
    pub(super) fn is_close_to(&self, whole: &Contents) -> bool {
        let bytes = |contents: &Contents| contents.logs.iter().map(Bytes::len).sum::<usize>();
        2 * bytes(&self.difference(whole)) <= bytes(whole)
    }
}

/// Adds the logs of its base to a differential checkpoint.
///
/// # Errors
/// [`Error::Corrupt`] if the base is damaged or unreadable.
pub(super) fn complete(fs: &dyn Fs, contents: &mut Contents) -> Result<()> {
    let Some(Difference { base, gone }) = &contents.difference else {
        return Ok(());
    };
    let earlier = read_file(fs, &base.path(), base.number)?;
    if earlier.difference.is_some() {
        return Err(Error::Corrupt {
            path: base.path().display().to_string(),
            reason: "it is not whole".to_owned(),
        });
    }
    let mut logs = by_id(&earlier.logs);
    for log in gone {
        logs.remove(log);
    }
    logs.extend(by_id(&contents.logs));
    contents.logs = logs.into_values().collect();
    Ok(())
}

/// An entry begins with the id of its log. One that is too short for that is refused when it is
/// decoded.
fn by_id(entries: &[Bytes]) -> BTreeMap<LogId, Bytes> {
    let id = |entry: &Bytes| LogId(Cursor::new(entry.clone()).u64().unwrap_or(u64::MAX));
    entries.iter().map(|it| (id(it), it.clone())).collect()
}
