//! Blocks that are allocated and were never written.

/// A hint whether writing ahead makes later syncs of a file cheaper.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unwritten {
    /// Where the first such block is, or the size of the file if none is known.
    pub from: u64,
    /// Whether the first sync of one commits a journal of the file system, which takes several
    /// blocks. Otherwise it writes a single block of metadata.
    pub is_journaled: bool,
}

impl Unwritten {
    /// The blocks from `position` on, in a file system with a journal.
    pub fn starting_at(position: u64) -> Self {
        Self {
            from: position,
            is_journaled: true,
        }
    }

    /// Those of a file on ext4 or XFS. Where blocks are copied on write, writing ahead would only
    /// use up the allocation.
    #[cfg(target_os = "linux")]
    pub(super) fn of(file: &std::fs::File) -> Option<Self> {
        const EXT4: rustix::fs::FsWord = 0xef53;
        const XFS: rustix::fs::FsWord = 0x5846_5342;
        let is_journaled = match rustix::fs::fstatfs(file).ok()?.f_type {
            EXT4 => ext4_journal_task(file).is_none_or(|task| task.trim() != "<none>"),
            XFS => true,
            _ => return None,
        };
        let from = rustix::fs::seek(file, rustix::fs::SeekFrom::Hole(0)).ok()?;
        Some(Self { from, is_journaled })
    }
}

#[cfg(target_os = "linux")]
fn ext4_journal_task(file: &std::fs::File) -> Option<String> {
    let device = rustix::fs::fstat(file).ok()?.st_dev;
    let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
    let device = std::fs::read_link(format!("/sys/dev/block/{major}:{minor}")).ok()?;
    let name = device.file_name()?.to_str()?;
    std::fs::read_to_string(format!("/sys/fs/ext4/{name}/journal_task")).ok()
}
