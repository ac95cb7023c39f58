//! Writes to stdout on a thread of its own: a reader that takes nothing holds up neither signals
//! nor the end of the command.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::FileTypeExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;

use tokio::sync::oneshot;

/// The size of one write: atomic on a pipe, so the number of bytes written is known after each.
const PIECE_BYTES: usize = 4096;

/// Bytes to write, and the channel for the result.
type Request = (Vec<u8>, oneshot::Sender<io::Result<()>>);

/// See the module.
pub(super) struct Writer {
    requests: SyncSender<Request>,
    /// The result of the current write.
    under_way: Option<oneshot::Receiver<io::Result<()>>>,
    written_bytes: Arc<AtomicU64>,
    /// Stdout, if it is a pipe.
    pipe: Option<File>,
}

impl Writer {
    /// Begins to wait for something to write.
    pub(super) fn start() -> io::Result<Self> {
        // Not the standard library's stdout: that gathers lines, and would not say how much of them
        // was written.
        let mut stdout = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        let is_pipe = stdout.metadata()?.file_type().is_fifo();
        let pipe = is_pipe.then(|| stdout.try_clone()).transpose()?;
        let written_bytes = Arc::new(AtomicU64::new(0));
        let written = Arc::clone(&written_bytes);
        let (requests, wanted) = sync_channel::<Request>(1);
        let write = move || {
            for (bytes, ended) in wanted {
                let result = write_counted(&mut stdout, &bytes, &written);
                // The caller may have stopped waiting.
                drop(ended.send(result));
            }
        };
        thread::Builder::new().name("stdout".into()).spawn(write)?;
        Ok(Self {
            requests,
            under_way: None,
            written_bytes,
            pipe,
        })
    }

    /// Writes, and waits for completion. The write continues if the future is dropped: see
    /// [`Writer::finish`].
    pub(super) async fn write(&mut self, bytes: Vec<u8>) -> io::Result<()> {
        self.finish().await?;
        let (ended, under_way) = oneshot::channel();
        self.under_way = Some(under_way);
        // The channel has capacity, since nothing else is being written.
        let sent = self.requests.try_send((bytes, ended));
        sent.map_err(|_| io::Error::from(io::ErrorKind::BrokenPipe))?;
        self.finish().await
    }

    /// Waits for the current write.
    pub(super) async fn finish(&mut self) -> io::Result<()> {
        let Some(under_way) = &mut self.under_way else {
            return Ok(());
        };
        let ended = under_way.await;
        self.under_way = None;
        ended.unwrap_or(Err(io::ErrorKind::BrokenPipe.into()))
    }

    /// Bytes written so far.
    pub(super) fn written_bytes(&self) -> u64 {
        self.written_bytes.load(Ordering::Acquire)
    }

    /// The unread bytes in the pipe, including those of other writers. `None` if stdout is not a
    /// pipe or does not report them.
    pub(super) fn unread_bytes(&self) -> Option<u64> {
        rustix::io::ioctl_fionread(self.pipe.as_ref()?).ok()
    }
}

/// Writes piece by piece and counts the bytes written, even if a write fails midway.
fn write_counted(out: &mut impl Write, mut bytes: &[u8], written: &AtomicU64) -> io::Result<()> {
    while !bytes.is_empty() {
        let piece = &bytes[..bytes.len().min(PIECE_BYTES)];
        match out.write(piece) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(count) => {
                written.fetch_add(count as u64, Ordering::Release);
                bytes = &bytes[count..];
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes some bytes at a time, and no more than there is room for.
    struct Full {
        room: usize,
    }

    impl Write for Full {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let count = bytes.len().min(self.room).min(1000);
            if count == 0 {
                return Err(io::ErrorKind::StorageFull.into());
            }
            self.room -= count;
            Ok(count)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn what_was_written_before_a_failure_is_counted() {
        let written = AtomicU64::new(7);
        let mut out = Full { room: 5_500 };
        write_counted(&mut out, &[0; 5_000], &written).unwrap();
        let error = write_counted(&mut out, &[0; 5_000], &written).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        assert_eq!(written.into_inner(), 5_507);
    }
}
