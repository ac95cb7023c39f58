//! Keeps unreferenced segment files that may hold the only copy of some records.
//!
//! Most unreferenced files are the remains of a logged deletion or of a crash, and an intact log
//! has no use for them. But a log that lacks entries cannot tell that about a file which may have
//! them, and no log can tell it about a file with a name that the store never gives. Such files
//! move to [`DIRECTORY`], where they stay until the operator removes them.

use std::path::Path;

use super::frames::{is_first_intact, walk_until};
use crate::directory::Directory;
use crate::fs::{self, File, Fs};
use crate::log::{Damage, Log};
use crate::segment::{Generation, SegmentSpec, header, path_of};
use crate::store::RecoveredLog;
use crate::{FrameKind, RaftIndex};

/// The top-level directory of the files that are kept.
pub(crate) const DIRECTORY: &str = "quarantine";

/// Whether an unreferenced file in the directory of a log must not be deleted.
pub(super) fn must_keep(fs: &dyn Fs, path: &Path, recovered: &RecoveredLog) -> fs::Result<bool> {
    if !has_segment_name(path) {
        return Ok(true);
    }
    let file = fs.open(path)?;
    let Some((log, spec)) = header::read(&*file) else {
        return Ok(recovered.damage.is_some() && !begins_with_zeros(&*file)?);
    };
    // A recycled file has the header of its former log until it is used.
    let is_own = log == recovered.log.id();
    if let Some(damage) = &recovered.damage
        && let Some(last) = walk_until(&*file, &spec, |_| false)?
    {
        let is_beyond_end = is_own && last.index > recovered.log.last_index();
        if overlaps_a_hole(damage, &spec, last.index) || (damage.unknown_tail && is_beyond_end) {
            return Ok(true);
        }
    }
    if !is_own || !was_given_up(&recovered.log, &spec) {
        return Ok(false);
    }
    // A file that begins with the placeholder itself was written after the repair.
    let first = walk_until(&*file, &spec, |_| true)?;
    if first.is_some_and(|first| first.kind == FrameKind::Lost) {
        return Ok(false);
    }
    is_first_intact(&*file, &spec)
}

/// Moves a file of a log to the quarantine, durably.
pub(super) fn keep(directory: &Directory, path: &Path, log: &Log) -> fs::Result<()> {
    let fs = &*directory.fs;
    let name = path.file_name().unwrap_or_default().display();
    // The same name can come here several times.
    let unique = format!("log-{}-{:016x}-{name}", log.id(), directory.random());
    let target = Path::new(DIRECTORY).join(unique);
    directory.pool.with_reserve(|| {
        fs.create_dir_all(Path::new(DIRECTORY))?;
        fs.sync_dir(Path::new(""))?;
        fs.rename(path, &target)
    })?;
    tracing::warn!(
        from = %path.display(),
        to = %target.display(),
        "a segment file does not fit its log and is moved to the quarantine"
    );
    fs.sync_dir(Path::new(DIRECTORY))
}

/// The paths of the files in the quarantine.
pub(crate) fn list(fs: &dyn Fs) -> fs::Result<Vec<String>> {
    let entries = match fs.list(Path::new(DIRECTORY)) {
        Err(error) if error.is_not_found() => vec![],
        entries => entries?,
    };
    let paths = entries
        .iter()
        .map(|entry| format!("{DIRECTORY}/{}", entry.name));
    Ok(paths.collect())
}

fn has_segment_name(path: &Path) -> bool {
    let number = path
        .file_stem()
        .and_then(|stem| stem.to_str()?.parse().ok());
    match (path.parent(), number) {
        (Some(directory), Some(number)) => path == path_of(directory, Generation(number)),
        _ => false,
    }
}

/// Whether the file was created and nothing was written to it.
fn begins_with_zeros(file: &dyn File) -> fs::Result<bool> {
    let length = file.len().min(2 * header::BLOCK_BYTES);
    let mut bytes = vec![0; usize::try_from(length).expect("two pages")];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(bytes.iter().all(|byte| *byte == 0))
}

fn overlaps_a_hole(damage: &Damage, spec: &SegmentSpec, last: RaftIndex) -> bool {
    let mut holes = damage.missing.iter();
    holes.any(|hole| spec.first_index < hole.to && hole.from <= last)
}

/// Whether a repair has replaced the entry with which the file begins by a placeholder.
fn was_given_up(log: &Log, spec: &SegmentSpec) -> bool {
    let index = spec.first_index;
    if index < log.first_index() || index > log.last_index() {
        return false;
    }
    // In a compacted log, the frame that covers `index` can be a filler with a later index.
    match log.read(index, log.last_index().next(), 0) {
        Ok(frames) => frames
            .first()
            .is_some_and(|frame| frame.kind == FrameKind::Lost),
        // The log's own copy cannot be read.
        Err(_) => true,
    }
}
