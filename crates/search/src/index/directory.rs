//! The index files of one replica: which exist, and how they are added, merged and removed.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_proto::TopicIdPartition;
use highwater_storage::LogId;
use highwater_storage::fs::{self, DirEntry, Fs};

use super::builder::{Builder, MAX_FILE_ENTRIES};
use super::file::{Contents, IndexFile, MAX_BLOCKS};

/// In the data directory.
const ROOT: &str = "index";
/// Raise this when the format of the files or the hash of keys changes. Indexes are then rebuilt.
const FORMAT: u32 = 1;
const SUFFIX: &str = ".index";
/// A file gets its name only when it is complete, so that no search deletes it as corrupt.
const UNFINISHED: &str = "unfinished";

/// The directory with the index of one replica. It need not exist.
#[derive(Clone, Debug)]
pub struct IndexDirectory {
    fs: Arc<dyn Fs>,
    path: PathBuf,
}

impl IndexDirectory {
    /// The directory for a log in one state of compaction. Each `compaction_version` has its own,
    /// because a copy from another replica can bring back records that this one had removed.
    pub fn new(
        fs: Arc<dyn Fs>,
        partition: TopicIdPartition,
        log: LogId,
        compaction_version: u64,
    ) -> Self {
        let TopicIdPartition { topic, index } = partition;
        let log = log.0;
        let name = format!("{topic}-{index}-{log:x}-{compaction_version:x}.v{FORMAT}");
        Self {
            fs,
            path: Path::new(ROOT).join(name),
        }
    }

    /// Relative to the data directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    fn path_of(&self, offsets: &Range<u64>) -> PathBuf {
        let Range { start, end } = offsets;
        self.path.join(format!("{start:020}-{end:020}{SUFFIX}"))
    }

    /// The offsets of the files, sorted. After a crash during a merge, files can overlap.
    pub(super) fn files(&self) -> fs::Result<Vec<Range<u64>>> {
        let entries = list(&*self.fs, &self.path)?;
        let offsets = entries.iter().filter_map(|entry| {
            let (start, end) = entry.name.strip_suffix(SUFFIX)?.split_once('-')?;
            let offsets: Range<u64> = start.parse().ok()?..end.parse().ok()?;
            let is_ours = self.path_of(&offsets).ends_with(&entry.name);
            (is_ours && !offsets.is_empty()).then_some(offsets)
        });
        Ok(offsets.collect())
    }

    /// Reads a file. If the file is invalid, deletes it so that the indexer makes it again.
    pub(super) fn read<T>(
        &self,
        offsets: &Range<u64>,
        read: impl FnOnce(IndexFile) -> Result<T, super::file::Invalid>,
    ) -> Option<T> {
        let path = self.path_of(offsets);
        let outcome = IndexFile::open(&*self.fs, &path).and_then(read);
        if outcome.is_err() && self.fs.remove_file(&path).is_ok() {
            tracing::warn!(?path, "a file of the key index is corrupt, and is rebuilt");
        }
        outcome.ok()
    }

    /// Deletes the files that are of no use for the offsets `held`, and returns the first range of
    /// those offsets that no file covers. That range is empty if all are covered.
    ///
    /// # Errors
    /// The directory cannot be read or changed.
    pub fn tidy(&self, held: Range<u64>) -> fs::Result<Range<u64>> {
        let mut files = self.files()?;
        // A merged file comes before the files that it has replaced.
        files.sort_by_key(|file| (file.start, u64::MAX - file.end));
        let mut covered_end = held.start;
        let mut first_gap = None;
        for file in files {
            if file.end <= covered_end {
                remove_file(&*self.fs, &self.path_of(&file))?;
                continue;
            }
            if file.start > covered_end {
                first_gap.get_or_insert(covered_end..file.start);
            }
            covered_end = file.end;
        }
        let gap = first_gap.unwrap_or(covered_end..held.end);
        Ok(gap.start.min(held.end)..gap.end.min(held.end))
    }

    /// Writes the complete blocks of `builder`. Preceding files that are no larger are merged into
    /// the new one, so each block is rewritten at most eight times.
    ///
    /// # Errors
    /// The directory cannot be read or changed.
    pub fn store(&self, builder: Builder) -> fs::Result<()> {
        let mut contents = builder.into_contents();
        if contents.blocks.is_empty() {
            return Ok(());
        }
        let files = self.files()?;
        let mut replaced = Vec::new();
        while let Some(file) = files.iter().find(|file| file.end == contents.start_offset)
            && let Some(mut merged) = self.read_for_merge(file, &contents)
        {
            merged.append(contents);
            contents = merged;
            replaced.push(file);
        }
        let path = self.path_of(&contents.offsets());
        let bytes = contents.encode(&path);
        let unfinished = self.path.join(UNFINISHED);
        self.fs.create_dir_all(&self.path)?;
        remove_file(&*self.fs, &unfinished)?;
        let file = self.fs.create(&unfinished, bytes.len() as u64)?;
        file.write_all_at(&bytes, 0)?;
        self.fs.rename(&unfinished, &path)?;
        for file in replaced {
            remove_file(&*self.fs, &self.path_of(file))?;
        }
        Ok(())
    }

    /// The contents of a file, if they should be merged with the `later` blocks.
    fn read_for_merge(&self, offsets: &Range<u64>, later: &Contents) -> Option<Contents> {
        self.read(offsets, |file| {
            let fits = file.blocks.len() + later.blocks.len() <= MAX_BLOCKS
                && file.entry_count + later.entries.len() <= MAX_FILE_ENTRIES;
            if !fits || file.blocks.len() > later.blocks.len() {
                return Ok(None);
            }
            file.into_contents(offsets.start).map(Some)
        })?
    }
}

/// Deletes every index whose [path](IndexDirectory::path) is not wanted.
///
/// # Errors
/// A directory cannot be read or removed.
pub fn remove_other_directories(fs: &dyn Fs, is_wanted: impl Fn(&Path) -> bool) -> fs::Result<()> {
    for entry in list(fs, Path::new(ROOT))? {
        let directory = Path::new(ROOT).join(entry.name);
        if !entry.is_dir || is_wanted(&directory) {
            continue;
        }
        for file in list(fs, &directory)? {
            remove_file(fs, &directory.join(file.name))?;
        }
        fs.remove_dir(&directory)?;
    }
    Ok(())
}

/// An operator may delete index files at any time, so a missing directory is an empty one.
fn list(fs: &dyn Fs, directory: &Path) -> fs::Result<Vec<DirEntry>> {
    match fs.list(directory) {
        Err(error) if error.is_not_found() => Ok(Vec::new()),
        listed => listed,
    }
}

fn remove_file(fs: &dyn Fs, path: &Path) -> fs::Result<()> {
    match fs.remove_file(path) {
        Err(error) if error.is_not_found() => Ok(()),
        removed => removed,
    }
}
