//! Write-back that starts early and in small pieces.
//!
//! Left alone, the kernel gathers what is written to a segment and sends it to the disk in one
//! burst, at the latest when a checkpoint syncs. The journal's next sync, and every acknowledgement
//! with it, queues behind that burst. So each piece is sent as soon as it is full.
//!
//! This promises no durability and hides no error: it does what the kernel may do at any time, and
//! a failed write is still reported by the file's next sync. That is why it is no part of
//! [`File`](super::File), and why the simulated disk, which keeps any part of the unsynced bytes in
//! a crash, covers it.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Weak};
use std::{fs, io, thread};

use crate::{SlowKind, SlowLog};

/// Bytes that are sent to the disk together.
const PIECE_BYTES: u64 = 1 << 20;
/// Requests that wait for a busy disk. Further ones are left to the kernel.
const QUEUED: usize = 256;

/// The thread that starts write-back, which can block. It ends with the last handle.
#[derive(Clone, Debug)]
pub(super) struct WriteBack(SyncSender<(Weak<fs::File>, Range<u64>)>);

impl WriteBack {
    pub(super) fn spawn(slow_log: SlowLog) -> io::Result<Self> {
        let (requests, queue) = sync_channel::<(Weak<fs::File>, Range<u64>)>(QUEUED);
        thread::Builder::new()
            .name("write-back".to_owned())
            .spawn(move || {
                for (file, range) in queue {
                    if let Some(file) = file.upgrade() {
                        let bytes = range.end - range.start;
                        let detail = || format!("{bytes} bytes");
                        slow_log.time(SlowKind::WriteBack, detail, || start(&file, range));
                    }
                }
            })?;
        Ok(Self(requests))
    }

    /// Has `range` sent to the disk soon. Never waits.
    pub(super) fn request(&self, file: &Arc<fs::File>, range: Range<u64>) {
        drop(self.0.try_send((Arc::downgrade(file), range)));
    }
}

/// Counts the bytes that were written to a file after its last sync.
#[derive(Debug, Default)]
pub(super) struct Unsynced(AtomicU64);

impl Unsynced {
    /// The pieces that a write has filled. None in a file that is synced often, like the journal.
    pub(super) fn add(&self, written: Range<u64>) -> Option<Range<u64>> {
        let earlier = self
            .0
            .fetch_add(written.end - written.start, Ordering::Relaxed);
        let floor = |position| position / PIECE_BYTES * PIECE_BYTES;
        let full = floor(written.start)..floor(written.end);
        (earlier >= PIECE_BYTES / 2 && !full.is_empty()).then_some(full)
    }

    pub(super) fn clear(&self) {
        self.0.store(0, Ordering::Relaxed);
    }
}

#[cfg(target_os = "linux")]
#[allow(unsafe_code, reason = "neither std nor rustix has this system call")]
fn start(file: &fs::File, range: Range<u64>) {
    use std::os::fd::AsRawFd as _;
    let (from, bytes) = (
        range.start.cast_signed(),
        (range.end - range.start).cast_signed(),
    );
    // A flag that waits would take the file's error away from its next sync.
    // SAFETY: the call takes no pointer, and `file` keeps the descriptor open.
    unsafe { libc::sync_file_range(file.as_raw_fd(), from, bytes, libc::SYNC_FILE_RANGE_WRITE) };
}

#[cfg(not(target_os = "linux"))]
fn start(_: &fs::File, _: Range<u64>) {}

#[cfg(test)]
mod tests {
    use super::*;

    fn pieces(syncs: bool) -> Vec<Range<u64>> {
        let unsynced = Unsynced::default();
        let write = |number: u64| {
            if syncs {
                unsynced.clear();
            }
            unsynced.add(number * 100_000..(number + 1) * 100_000)
        };
        (0..30).filter_map(write).collect()
    }

    #[test]
    fn each_full_piece_is_sent_once_unless_syncs_send_it() {
        assert_eq!(pieces(false), [0..1 << 20, 1 << 20..2 << 20]);
        assert_eq!(pieces(true), []);
    }
}
