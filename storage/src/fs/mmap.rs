//! The read-only mapping of a file, and what happens when the file fails below it.
//!
//! Readers populate a range before they touch it, which turns a disk error into a failed read. But
//! the kernel may drop the pages again, or another program may cut the file short, and then a touch
//! raises SIGBUS. The process cannot go on from there: the slice has passed its check and may be on
//! its way to a client, a follower or the cleaner, which would take any stand-in for its bytes. So
//! a handler names the place and ends the process, which loses no more than a kill does. The next
//! run has checked nothing yet: it meets the damage as a failed read, and repairs it.
#![allow(unsafe_code)]

use std::ffi::{c_int, c_void};
use std::io::{self, IoSlice, Write as _};
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::{fs, mem, ptr};

use bytes::Bytes;

use super::mappings::{self, Registration};
use super::{Error, FsOperation, Map, Result};

/// Bytes read at a time where the kernel cannot populate a mapping by itself.
const FALLBACK_READ_BYTES: usize = 64 * 1024;

const MIN_PAGE_BYTES: usize = 4096;

/// Exit status after a mapped byte could not be read: `EX_IOERR` of sysexits.h.
const UNREADABLE_STATUS: c_int = 74;

/// What SIGBUS did before [`on_bus_error`]. Empty until the first file is mapped.
static FORMER_ACTION: OnceLock<libc::sigaction> = OnceLock::new();

/// A whole file, mapped for reading.
#[derive(Debug)]
pub(super) struct FileMap {
    /// Declared first, so that it is dropped before `map`.
    _registration: Registration,
    map: memmap2::Mmap,
    file: Arc<fs::File>,
    path: PathBuf,
}

impl FileMap {
    /// Maps `file`, of which `path` is the name for errors.
    pub(super) fn new(file: Arc<fs::File>, path: &Path) -> Result<Self> {
        FORMER_ACTION.get_or_init(handle_bus_errors);
        // SAFETY: The mapping is read only and shared. Its file never changes its size (`File` has
        // no way to), so no access faults beyond its end. Bytes change below a `&[u8]` only if a
        // range is written while a slice of it lives; `Map::slice` forbids that, and storage keeps
        // to it by writing each position of a segment once: slices are given out of written frames
        // only, and a file is recycled, or its truncated frames erased, when its last slice has
        // dropped. Other processes are kept out by the directory lock.
        let map = unsafe { memmap2::Mmap::map(&*file) }
            .map_err(|source| Error::new(FsOperation::Map, path, source))?;
        Ok(Self {
            _registration: Registration::new(&map, Arc::clone(&file), path),
            map,
            file,
            path: path.to_owned(),
        })
    }

    fn bounds(&self, range: &Range<u64>) -> Range<usize> {
        assert!(
            range.start <= range.end && range.end <= self.len(),
            "range {range:?} is outside of {} ({} bytes)",
            self.path.display(),
            self.len()
        );
        usize::try_from(range.start).expect("inside the map")
            ..usize::try_from(range.end).expect("inside the map")
    }

    /// Reads `range` through the file, which returns an error where the mapping would raise a
    /// signal.
    fn populate_by_reading(&self, range: Range<u64>) -> io::Result<()> {
        let mut buffer = vec![0; FALLBACK_READ_BYTES];
        let mut position = range.start;
        while position < range.end {
            let wanted = usize::try_from(range.end - position)
                .unwrap_or(usize::MAX)
                .min(buffer.len());
            self.file.read_exact_at(&mut buffer[..wanted], position)?;
            position += wanted as u64;
        }
        Ok(())
    }
}

impl Map for FileMap {
    fn len(&self) -> u64 {
        self.map.len() as u64
    }

    fn slice(self: Arc<Self>, range: Range<u64>) -> Bytes {
        let range = self.bounds(&range);
        Bytes::from_owner(SharedMap(self)).slice(range)
    }

    fn populate(&self, range: Range<u64>) -> Result<()> {
        let bounds = self.bounds(&range);
        if bounds.is_empty() {
            return Ok(());
        }
        #[cfg(target_os = "linux")]
        match self
            .map
            .advise_range(memmap2::Advice::PopulateRead, bounds.start, bounds.len())
        {
            // Kernels before 5.14 do not know the advice.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {}
            result => {
                return result
                    .map_err(|source| Error::new(FsOperation::Populate, &self.path, source));
            }
        }
        self.populate_by_reading(range)
            .map_err(|source| Error::new(FsOperation::Populate, &self.path, source))
    }

    #[cfg(target_os = "linux")]
    fn is_resident(&self, range: Range<u64>) -> bool {
        let bounds = self.bounds(&range);
        // SAFETY: The call takes no pointer.
        let Ok(page_bytes) = usize::try_from(unsafe { libc::sysconf(libc::_SC_PAGESIZE) }) else {
            return false;
        };
        let bytes = &self.map[bounds.start - bounds.start % page_bytes..bounds.end];
        let mut pages = vec![0_u8; bytes.len().div_ceil(page_bytes)];
        let start = bytes.as_ptr().cast_mut().cast();
        // SAFETY: The call does not touch `bytes`. It writes one byte for each of their pages, and
        // `pages` has that length.
        let status = unsafe { libc::mincore(start, bytes.len(), pages.as_mut_ptr()) };
        if status != 0 {
            static WARNING: std::sync::Once = std::sync::Once::new();
            let error = std::io::Error::last_os_error();
            WARNING.call_once(|| {
                tracing::warn!(
                    %error,
                    "the system call mincore fails, so reads of cached records cost more CPU. If a \
                     seccomp filter forbids it, allow it: SystemCallFilter=mincore in systemd"
                );
            });
            return false;
        }
        pages.iter().all(|page| page & 1 == 1)
    }
}

/// What the slices own.
struct SharedMap(Arc<FileMap>);

impl AsRef<[u8]> for SharedMap {
    fn as_ref(&self) -> &[u8] {
        &self.0.map
    }
}

/// Ends the process if `error`, of a write of `slices`, comes from a mapped page that cannot be
/// read. The kernel raises no signal for a page that it touches itself. Without this, only the
/// connection would end, at each attempt of its client, and nobody would learn of the damage.
pub fn exit_if_unreadable(error: &io::Error, slices: &[IoSlice<'_>]) {
    if error.raw_os_error() != Some(libc::EFAULT) {
        return;
    }
    for slice in slices {
        for byte in slice.iter().step_by(MIN_PAGE_BYTES).chain(slice.last()) {
            // SAFETY: The pointer comes from a reference.
            unsafe { ptr::read_volatile(byte) };
        }
    }
}

/// Installs [`on_bus_error`], and returns the action that it replaces.
fn handle_bus_errors() -> libc::sigaction {
    let handler: extern "C" fn(c_int, *mut libc::siginfo_t, *mut c_void) = on_bus_error;
    // SAFETY: All zeros are a valid action, the default one with an empty mask.
    let [mut action, mut former]: [libc::sigaction; 2] = unsafe { mem::zeroed() };
    action.sa_sigaction = handler as libc::sighandler_t;
    action.sa_flags = libc::SA_SIGINFO | libc::SA_ONSTACK;
    // SAFETY: Both pointers are valid, and the handler has the form that SA_SIGINFO asks for.
    let status = unsafe { libc::sigaction(libc::SIGBUS, &action, &mut former) };
    assert_eq!(status, 0, "SIGBUS can be handled");
    former
}

/// Ends the process if a mapped file has failed. Any other SIGBUS, such as a stack overflow on some
/// systems, goes to the former handler.
extern "C" fn on_bus_error(signal: c_int, info: *mut libc::siginfo_t, _context: *mut c_void) {
    // SAFETY: With SA_SIGINFO the kernel passes a valid `info`.
    let (code, address) = unsafe { ((*info).si_code, (*info).si_addr().addr()) };
    // A signal that a process has sent has no address.
    let is_fault = code > 0;
    if is_fault && let Some((mapping, position)) = mappings::find_in_handler(address) {
        report_unreadable(&mapping.path, position);
        // SAFETY: The call takes no pointer, and is allowed in a handler.
        unsafe { libc::_exit(UNREADABLE_STATUS) }
    }
    // SAFETY: The action is valid, and both calls are allowed in a handler.
    unsafe {
        libc::sigaction(signal, FORMER_ACTION.wait(), ptr::null_mut());
        // A fault happens again by itself when the handler returns.
        if !is_fault {
            libc::raise(signal);
        }
    }
}

/// Writes to stderr in one system call, without a lock or an allocation.
fn report_unreadable(path: &Path, position: usize) {
    let mut digits = io::Cursor::new([0; 20]);
    write!(digits, "{position}").expect("a usize has at most 20 digits");
    let parts: [&[u8]; 5] = [
        b"error: cannot read position ",
        digits
            .get_ref()
            .split(|byte| *byte == 0)
            .next()
            .unwrap_or_default(),
        b" of ",
        path.as_os_str().as_bytes(),
        b": the disk has failed there, or another program has cut the file short\n\
          Start the broker again: it checks the file, and repairs it from another replica. \
          Look for disk errors in the kernel's log\n",
    ];
    // SAFETY: Nothing closes stderr.
    let stderr = unsafe { BorrowedFd::borrow_raw(libc::STDERR_FILENO) };
    // There is nobody left to tell of a failure.
    let _ = rustix::io::writev(stderr, &parts.map(IoSlice::new));
}

#[cfg(test)]
mod tests {
    use std::hint::black_box;
    use std::os::unix::net::UnixStream;
    use std::os::unix::process::ExitStatusExt;
    use std::process::{Command, ExitStatus};

    use rustix::process::{Resource, Rlimit};

    use super::*;

    /// Names the file to a test that runs as a child process.
    const FILE_VARIABLE: &str = "MMAP_TEST_FILE";
    const FILE_BYTES: u64 = 1 << 20;

    fn mapped_file(path: &Path) -> Arc<FileMap> {
        let file = fs::File::create_new(path).unwrap();
        file.write_all_at(&[7], FILE_BYTES - 1).unwrap();
        Arc::new(FileMap::new(Arc::new(file), path).unwrap())
    }

    /// Runs the calling test again as a child process, where it does `fatal` with a mapped file.
    /// Returns how that process ended, and its stderr.
    fn end_of(fatal: impl FnOnce(Arc<FileMap>)) -> (ExitStatus, String) {
        if let Some(path) = std::env::var_os(FILE_VARIABLE) {
            let nothing = Rlimit {
                current: Some(0),
                maximum: Some(0),
            };
            rustix::process::setrlimit(Resource::Core, nothing).unwrap();
            fatal(mapped_file(Path::new(&path)));
            panic!("the process goes on");
        }
        let directory = tempfile::tempdir().unwrap();
        let child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", std::thread::current().name().unwrap()])
            .env(FILE_VARIABLE, directory.path().join("segment"))
            .output()
            .unwrap();
        (child.status, String::from_utf8(child.stderr).unwrap())
    }

    #[test]
    fn bytes_lost_before_their_check_are_a_failed_read() {
        let directory = tempfile::tempdir().unwrap();
        let map = mapped_file(&directory.path().join("segment"));
        map.file.set_len(0).unwrap();
        assert!(map.populate(0..FILE_BYTES).unwrap_err().is_unreadable());
    }

    #[test]
    fn bytes_lost_after_their_check_end_the_process_with_their_place() {
        let (status, stderr) = end_of(|map| {
            map.populate(0..FILE_BYTES).unwrap();
            let checked = Arc::clone(&map).slice(0..FILE_BYTES);
            map.file.set_len(0).unwrap();
            black_box(checked[500_000]);
        });
        assert_eq!(status.code(), Some(UNREADABLE_STATUS), "{stderr}");
        assert!(stderr.starts_with("error: cannot read position 500000 of /"));
        assert!(stderr.contains("/segment: the disk has failed"), "{stderr}");
    }

    /// Checks the end of a process that does `send` with bytes which the file has lost.
    fn assert_sending_ends_it(send: impl FnOnce(&UnixStream, &[u8]) -> io::Result<usize>) {
        let (status, stderr) = end_of(|map| {
            let checked = Arc::clone(&map).slice(0..FILE_BYTES);
            map.file.set_len(0).unwrap();
            let (socket, _peer) = UnixStream::pair().unwrap();
            let error = send(&socket, &checked).unwrap_err();
            exit_if_unreadable(&error, &[IoSlice::new(b"header"), IoSlice::new(&checked)]);
        });
        assert_eq!(status.code(), Some(UNREADABLE_STATUS), "{stderr}");
    }

    #[test]
    fn bytes_that_a_write_misses_end_the_process() {
        assert_sending_ends_it(|mut socket, bytes| socket.write(bytes));
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn bytes_that_sendfile_misses_end_the_process() {
        assert_sending_ends_it(|mut socket, bytes| {
            let region = crate::fs::FileRegion::of(bytes).unwrap();
            region.mark();
            match region.is_sendable() {
                true => region.send(std::os::fd::AsFd::as_fd(socket)),
                // The file system has no extended attributes.
                false => socket.write(bytes),
            }
        });
    }

    #[test]
    fn fault_in_another_mapping_is_left_to_the_former_handler() {
        let (status, stderr) = end_of(|map| {
            // SAFETY: The one read of it is meant to fault.
            let other = unsafe { memmap2::Mmap::map(&*map.file) }.unwrap();
            map.file.set_len(0).unwrap();
            black_box(other[0]);
        });
        assert_eq!((status.signal(), &*stderr), (Some(libc::SIGBUS), ""));
    }

    #[test]
    fn stack_overflow_is_still_reported() {
        fn descend(depth: u64) -> u64 {
            match black_box(depth) {
                u64::MAX => 0,
                _ => black_box(descend(depth + 1)),
            }
        }
        let (_, stderr) = end_of(|_map| {
            descend(0);
        });
        assert!(stderr.contains("has overflowed its stack"), "{stderr}");
    }
}
