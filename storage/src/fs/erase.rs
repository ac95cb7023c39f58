//! Makes a range of a file read as zeros.

use std::ops::Range;

use super::{File, Result, ZEROS};

/// Writes zeros over the parts of `range` that hold anything else. Returns whether there were any.
pub(super) fn overwrite(file: &(impl File + ?Sized), range: Range<u64>) -> Result<bool> {
    let mut has_written = false;
    let mut bytes = Vec::new();
    for position in range.clone().step_by(ZEROS.len()) {
        let left = usize::try_from(range.end - position).unwrap_or(usize::MAX);
        let zeros = &ZEROS[..left.min(ZEROS.len())];
        bytes.resize(zeros.len(), 0);
        file.read_exact_at(&mut bytes, position)?;
        if bytes != zeros {
            file.write_all_at(zeros, position)?;
            has_written = true;
        }
    }
    Ok(has_written)
}

/// Marks the written blocks of `range` as unwritten. They stay allocated, and no data goes to the
/// disk. Holes stay holes. Returns whether there were such blocks.
///
/// # Errors
/// `OPNOTSUPP` or `NOSYS` if the file system has no such operation.
#[cfg(target_os = "linux")]
pub(super) fn mark_unwritten(file: &std::fs::File, range: Range<u64>) -> rustix::io::Result<bool> {
    use rustix::fs::{FallocateFlags, SeekFrom, fallocate, seek};
    use rustix::io::{Errno, retry_on_intr};

    let flags = FallocateFlags::ZERO_RANGE | FallocateFlags::KEEP_SIZE;
    let mut has_marked = false;
    let mut position = range.start;
    while position < range.end {
        let start = match seek(file, SeekFrom::Data(position)) {
            Ok(start) if start < range.end => start,
            Ok(_) | Err(Errno::NXIO) => break,
            Err(error) => return Err(error),
        };
        let hole = seek(file, SeekFrom::Hole(start))?;
        // The kernel may have dropped a cached page of zeros between the two calls.
        position = hole.clamp(start + 1, range.end);
        retry_on_intr(|| fallocate(file, flags, start, position - start))?;
        has_marked = true;
    }
    Ok(has_marked)
}
