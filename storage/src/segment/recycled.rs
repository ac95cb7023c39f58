//! The list of segment files that wait for another use. It does no I/O.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use super::file::Segment;
use crate::purge::Leftovers;

/// The logs that may reuse each other's files, named by the parent of their directories.
pub(super) type Topic = PathBuf;

/// The files in the pool directory.
#[derive(Debug, Default)]
pub(super) struct Pool {
    /// Files that can be given out, by size.
    pub(super) free: BTreeMap<u64, Vec<FreeFile>>,
    pub(super) free_bytes: u64,
    /// Segments that somebody may still read, each with the topic that may reuse its file.
    pub(super) retired: Vec<(Arc<Segment>, Option<Topic>)>,
    /// Names in the pool are never used twice in one run.
    pub(super) next_number: u64,
}

/// A file that no reader uses.
#[derive(Debug)]
pub(super) struct FreeFile {
    pub(super) path: PathBuf,
    pub(super) topic: Topic,
    pub(super) leftovers: Leftovers,
}

impl Pool {
    pub(super) fn put(&mut self, file_bytes: u64, file: FreeFile) {
        self.free.entry(file_bytes).or_default().push(file);
        self.free_bytes += file_bytes;
    }

    /// Takes the newest free file of this size for which `is_wanted` is true.
    pub(super) fn pop(
        &mut self,
        file_bytes: u64,
        is_wanted: impl Fn(&FreeFile) -> bool,
    ) -> Option<FreeFile> {
        let files = self.free.get_mut(&file_bytes)?;
        let place = files.iter().rposition(is_wanted)?;
        self.free_bytes -= file_bytes;
        Some(files.remove(place))
    }

    /// Takes the largest free file for which `is_wanted` is true, and returns it with its size.
    pub(super) fn pop_largest(
        &mut self,
        is_wanted: impl Fn(&FreeFile) -> bool,
    ) -> Option<(u64, FreeFile)> {
        let mut largest_first = self.free.iter().rev();
        let (&file_bytes, _) = largest_first.find(|(_, files)| files.iter().any(&is_wanted))?;
        Some((file_bytes, self.pop(file_bytes, is_wanted)?))
    }

    /// Takes the retired segments that have no other owner, and for which `is_wanted` is true. No
    /// reader can open them or slice them again.
    pub(super) fn take_retired(
        &mut self,
        is_wanted: impl Fn(&Segment) -> bool,
    ) -> Vec<(Segment, Option<Topic>)> {
        let mut taken = Vec::new();
        for (segment, topic) in std::mem::take(&mut self.retired) {
            match Arc::try_unwrap(segment) {
                Ok(segment) if is_wanted(&segment) => taken.push((segment, topic)),
                Ok(segment) => self.retired.push((Arc::new(segment), topic)),
                Err(segment) => self.retired.push((segment, topic)),
            }
        }
        taken
    }
}
