//! Connections between brokers that end when the other end's certificate is revoked. They last for
//! months, and no user can be blocked in their place.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::{fmt, io};

use rustls::pki_types::{CertificateDer, UnixTime};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tracing::warn;

use super::{Tls, brokers_named};

type Revocation = Pin<Box<dyn Future<Output = ()> + Send + Sync>>;

/// A connection whose reads and writes fail from the revocation on.
pub struct Revocable<S> {
    pub(crate) stream: S,
    revocation: Option<Revocation>,
    is_revoked: bool,
}

impl<S: fmt::Debug> fmt::Debug for Revocable<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.stream.fmt(f)
    }
}

impl<S: Unpin> Revocable<S> {
    /// One that no list ends.
    pub(crate) fn never(stream: S) -> Self {
        Self {
            stream,
            revocation: None,
            is_revoked: false,
        }
    }

    /// One with the broker that has just shown `chain`.
    pub(super) fn of_broker(tls: &Tls, stream: S, chain: Vec<CertificateDer<'static>>) -> Self {
        let (tls, shown_at) = (tls.clone(), UnixTime::now());
        if !tls.source.has_lists_of_brokers() {
            return Self::never(stream);
        }
        let revocation = async move {
            let mut reloads = tls.reloads.subscribe();
            while !tls.current.load().disowns_broker(&chain, shown_at) {
                // `tls` holds the sender.
                drop(reloads.changed().await);
            }
            let brokers = chain.first().map(brokers_named).unwrap_or_default();
            warn!(?brokers, "closed a connection: {REVOKED}");
        };
        Self {
            revocation: Some(Box::pin(revocation)),
            ..Self::never(stream)
        }
    }

    fn checked(&mut self, cx: &mut Context<'_>) -> io::Result<Pin<&mut S>> {
        let has_come = |revocation: &mut Revocation| revocation.as_mut().poll(cx).is_ready();
        self.is_revoked |= self.revocation.take_if(has_come).is_some();
        match self.is_revoked {
            true => Err(io::Error::new(io::ErrorKind::ConnectionAborted, REVOKED)),
            false => Ok(Pin::new(&mut self.stream)),
        }
    }
}

const REVOKED: &str = "the other broker's certificate is revoked (server.tls.peer_revoked), or its \
    authority is no longer trusted";

impl<S: AsyncRead + Unpin> AsyncRead for Revocable<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.checked(cx)?.poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Revocable<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.checked(cx)?.poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.checked(cx)?.poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.checked(cx)?.poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
