//! Writes to a plain socket that take large batches straight from the page cache.

use std::io::{self, IoSlice};
use std::os::fd::AsFd as _;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use highwater_storage::fs::FileRegion;
use socket2::SockRef;
use tokio::io::{AsyncWrite as _, Interest};
use tokio::net::TcpStream;

/// The most slices that one system call takes.
const MAX_SLICES: usize = 1024;

/// A vectored write that does not copy [sendable](FileRegion::is_sendable) slices.
pub(super) fn poll_write(
    socket: &mut TcpStream,
    cx: &mut Context<'_>,
    slices: &[IoSlice<'_>],
) -> Poll<io::Result<usize>> {
    let mut candidates = slices.iter().take(MAX_SLICES).enumerate();
    let first = candidates.find_map(|(at, slice)| {
        let region = FileRegion::of(slice).filter(FileRegion::is_sendable)?;
        Some((&slices[..at], region))
    });
    let Some((before, region)) = first else {
        return Pin::new(socket).poll_write_vectored(cx, slices);
    };
    let socket = &*socket;
    let send = || match before.iter().all(|slice| slice.is_empty()) {
        true => region.send(socket.as_fd()),
        // A header shares its packet with the batch that follows.
        false => SockRef::from(socket).send_vectored_with_flags(before, libc::MSG_MORE),
    };
    loop {
        ready!(socket.poll_write_ready(cx))?;
        match socket.try_io(Interest::WRITABLE, send) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            sent => return Poll::Ready(sent),
        }
    }
}
