//! The space that the files of a simulated disk take.

use std::collections::BTreeMap;

use super::disk::Disk;
use super::names::{FileId, Node};

/// Space is taken by every file that has a name or a handle. The sum is kept, because a store asks
/// for it in each turn.
#[derive(Debug, Default)]
pub(super) struct Usage {
    /// How many names and handles each of these files has.
    references: BTreeMap<FileId, usize>,
    bytes: u64,
}

impl Usage {
    /// That of a disk without handles.
    pub(super) fn of(disk: &Disk) -> Self {
        let mut usage = Self::default();
        for (_, node) in disk.names.iter() {
            if let Node::File(id) = node {
                usage.hold(id, disk);
            }
        }
        usage
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// A file has got a name or a handle.
    pub(super) fn hold(&mut self, id: FileId, disk: &Disk) {
        let count = self.references.entry(id).or_default();
        if *count == 0 {
            self.bytes += disk.inode(id).len();
        }
        *count += 1;
    }

    /// A file has lost a name or a handle.
    pub(super) fn release(&mut self, id: FileId, disk: &Disk) {
        let count = self.references.get_mut(&id).expect("it was held");
        *count -= 1;
        if *count == 0 {
            self.references.remove(&id);
            self.bytes -= disk.inode(id).len();
        }
    }

    /// Frees the memory of files that no crash can bring back, once most files are unused.
    pub(super) fn sweep(&self, disk: &mut Disk) {
        if disk.inodes.len() > 2 * self.references.len() {
            let named = disk.names.inodes();
            (disk.inodes).retain(|id, _| named.contains(id) || self.references.contains_key(id));
        }
    }
}
