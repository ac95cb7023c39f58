//! Connections that end when the other end's certificate is revoked. A connection can last for
//! months, so a check in the handshake is not enough.

use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::{fmt, io};

use rustls::pki_types::{CertificateDer, UnixTime};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tracing::warn;

use super::material::Material;
use super::{Tls, brokers_named};

type Revocation = Pin<Box<dyn Future<Output = ()> + Send + Sync>>;
type Chain = Vec<CertificateDer<'static>>;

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
    pub(super) fn of_broker(tls: &Tls, stream: S, chain: Chain) -> Self {
        if !tls.source.has_lists_of_brokers() {
            return Self::never(stream);
        }
        let tls = tls.clone();
        let shown_at = UnixTime::now();
        Self::until(stream, async move {
            wait_for(&tls, |material| material.disowns_broker(&chain, shown_at)).await;
            let brokers = chain.first().map(brokers_named).unwrap_or_default();
            warn!(
                ?brokers,
                "closed a connection: {REVOKED} (server.tls.peer_revoked)"
            );
        })
    }

    /// One with the client at `from` that has just shown `chain`, which may be empty.
    pub(super) fn of_client(tls: &Tls, stream: S, chain: Chain, from: Option<SocketAddr>) -> Self {
        if chain.is_empty() || !tls.source.has_lists_of_clients() {
            return Self::never(stream);
        }
        let tls = tls.clone();
        let shown_at = UnixTime::now();
        Self::until(stream, async move {
            wait_for(&tls, |material| material.disowns_client(&chain, shown_at)).await;
            warn!(
                ?from,
                "closed a connection: {REVOKED} (server.tls.client_revoked)"
            );
        })
    }

    fn until(stream: S, revocation: impl Future<Output = ()> + Send + Sync + 'static) -> Self {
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

const REVOKED: &str = "the other end's certificate is revoked, or its CA is no longer trusted";

/// Waits until the TLS files in use meet a condition.
async fn wait_for(tls: &Tls, is_met: impl Fn(&Material) -> bool) {
    let mut reloads = tls.reloads.subscribe();
    while !is_met(&tls.current.load()) {
        // `tls` holds the sender.
        drop(reloads.changed().await);
    }
}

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
