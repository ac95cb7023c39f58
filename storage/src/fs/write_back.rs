//! Write-back that starts early and in small pieces.
//!
//! Left alone, the kernel gathers what is written to a segment and sends it to the disk in one
//! burst, at the latest when a checkpoint syncs. The journal's next sync, and every acknowledgement
//! with it, queues behind that burst. So it is sent in pieces. A disk may need 5 ms for a new MiB,
//! so pieces are as small as the rate of writes allows.
//!
//! This promises no durability and hides no error: it does what the kernel may do at any time, and
//! a failed write is still reported by the file's next sync. That is why the simulated disk, which
//! keeps any part of the unsynced bytes in a crash, covers it.

use std::ops::Range;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use crate::mutex::lock;
use crate::sync::{Mutex, MutexGuard};
use crate::{SlowKind, SlowLog};

/// The smallest piece. All pieces begin and end at multiples of it.
const SMALL_PIECE_BYTES: u64 = 64 << 10;
/// A piece of this size is sent at once.
const LARGE_PIECE_BYTES: u64 = 1 << 20;
/// The least time from a piece of any file to the next smaller one. Bounds what those cost the
/// processor, and leaves only large ones at high rates.
const SMALL_PIECE_INTERVAL: Duration = Duration::from_millis(2);
/// Requests that wait for a busy disk. Further ones are left to the kernel.
const QUEUED: usize = 256;

/// The thread that starts write-back, which can block. It ends with the last handle.
#[derive(Clone, Debug)]
pub(super) struct WriteBack {
    requests: SyncSender<(Weak<fs::File>, Range<u64>)>,
    last_piece: Arc<Mutex<Instant>>,
}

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
        Ok(Self {
            requests,
            last_piece: Arc::new(Mutex::new(Instant::now())),
        })
    }

    /// Records a write, and schedules write-back of the piece that it completes. Never waits.
    pub(super) fn written(&self, file: &Arc<fs::File>, dirty: &Dirty, range: Range<u64>) {
        let may_be_small = || lock(&self.last_piece).elapsed() >= SMALL_PIECE_INTERVAL;
        if let Some(piece) = dirty.add(range, may_be_small) {
            *lock(&self.last_piece) = Instant::now();
            drop(self.requests.try_send((Arc::downgrade(file), piece)));
        }
    }
}

/// The run of adjacent or overlapping writes that neither a sync nor write-back has taken up.
#[derive(Debug, Default)]
pub(super) struct Dirty(Mutex<Option<Range<u64>>>);

impl Dirty {
    /// The piece to send after a write. Never one for the first write of a run, so there are none
    /// in the journal, where a sync follows at once.
    fn add(&self, written: Range<u64>, may_be_small: impl FnOnce() -> bool) -> Option<Range<u64>> {
        let mut dirty = self.run();
        let continues = |run: &&mut Range<u64>| (run.start..=run.end).contains(&written.start);
        let Some(run) = dirty.as_mut().filter(continues) else {
            *dirty = Some(written);
            return None;
        };
        run.end = run.end.max(written.end);
        let floor = |position| position / SMALL_PIECE_BYTES * SMALL_PIECE_BYTES;
        // The last page may end in padding, which the next write replaces.
        let piece = floor(run.start)..floor(run.end.saturating_sub(1));
        let bytes = piece.end.saturating_sub(piece.start);
        if bytes == 0 || (bytes < LARGE_PIECE_BYTES && !may_be_small()) {
            return None;
        }
        run.start = piece.end;
        Some(piece)
    }

    pub(super) fn clear(&self) {
        *self.run() = None;
    }

    fn run(&self) -> MutexGuard<'_, Option<Range<u64>>> {
        lock(&self.0)
    }
}

#[cfg(target_os = "linux")]
#[allow(unsafe_code, reason = "neither std nor rustix has this system call")]
pub(super) fn start(file: &fs::File, range: Range<u64>) {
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
pub(super) fn start(_: &fs::File, _: Range<u64>) {}

#[cfg(test)]
mod tests {
    use super::*;

    /// The pieces, in KiB, of writes of 50 KiB.
    fn pieces(writes: u64, may_be_small: bool, syncs: bool) -> Vec<Range<u64>> {
        let dirty = Dirty::default();
        let write = |number: u64| {
            if syncs {
                dirty.clear();
            }
            let piece = dirty.add(number * 51_200..(number + 1) * 51_200, || may_be_small)?;
            Some(piece.start / 1024..piece.end / 1024)
        };
        (0..writes).filter_map(write).collect()
    }

    #[test]
    fn each_piece_is_sent_once_unless_syncs_send_it() {
        assert_eq!(pieces(5, true, false), [0..64, 64..128, 128..192]);
        assert_eq!(pieces(50, false, false), [0..1024, 1024..2048]);
        assert_eq!(pieces(50, true, true), []);
    }

    #[test]
    fn writes_that_replace_padding_continue_their_run() {
        let dirty = Dirty::default();
        let writes = [0..61_440, 60_000..65_536, 62_000..63_000, 63_000..69_632];
        let pieces = writes.map(|written| dirty.add(written, || true));
        assert_eq!(pieces, [None, None, None, Some(0..65_536)]);
    }
}
