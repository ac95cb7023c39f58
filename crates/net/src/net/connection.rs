//! An accepted connection, and what its requests know about it.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use highwater_access::{Login, Method};
use highwater_proto::{ApiError, BrokerId, Reason};
use highwater_storage::fs::exit_if_unreadable;
use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, DuplexStream, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::server::TlsStream;
use tokio_util::sync::WaitForCancellationFutureOwned;
use tonic::transport::server::Connected;

use super::direct::GrpcService;
use super::listener::ListenerName;
use super::pending::{MAX_BYTES_BEFORE_LOGIN, Place};
use super::relayed::Relayed;
use super::stall::ConnectionCut;
use crate::access::Caller;
use crate::clients::{Client, Listing, Protocol};
use crate::login::Origin;
use crate::tls::{Revocable, brokers_named};

/// What carries the bytes of a connection.
#[derive(Debug)]
pub(super) enum Transport {
    Socket(TcpStream, SocketAddr),
    Secured(Box<Revocable<TlsStream<TcpStream>>>, SocketAddr),
    /// From a process of the broker's own user, or of root.
    Local(UnixStream),
    Memory(DuplexStream),
    Relayed(Relayed),
}

pub(super) trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

impl Transport {
    pub(super) fn peer(&self) -> Option<SocketAddr> {
        match self {
            Self::Socket(_, peer) | Self::Secured(_, peer) => Some(*peer),
            Self::Relayed(relayed) => Some(relayed.client.address),
            Self::Local(_) | Self::Memory(_) => None,
        }
    }

    pub(super) fn io(&mut self) -> Pin<&mut dyn Io> {
        Pin::new(match self {
            Self::Socket(stream, _) => stream as &mut dyn Io,
            Self::Secured(stream, _) => stream,
            Self::Local(stream) => stream,
            Self::Memory(stream) | Self::Relayed(Relayed { stream, .. }) => stream,
        })
    }

    fn certificate(&self) -> Option<&CertificateDer<'static>> {
        let Self::Secured(secured, _) = self else {
            return None;
        };
        secured.stream.get_ref().1.peer_certificates()?.first()
    }
}

impl fmt::Display for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Socket(_, peer) | Self::Secured(_, peer) => peer.fmt(f),
            Self::Local(_) => f.write_str("the local socket"),
            Self::Memory(_) => f.write_str("this process"),
            Self::Relayed(relayed) => relayed.client.address.fmt(f),
        }
    }
}

/// Which connection a request came by; stands among the request's extensions.
#[derive(Clone, Debug)]
pub struct ConnectionInfo {
    /// Cuts the connection off.
    pub(super) cut: ConnectionCut,
    /// The listener it came in by.
    pub listener: ListenerName,
    /// The connection in the list of clients; `None` for brokers and probes.
    pub client: Option<Arc<Client>>,
    pub origin: Arc<Origin>,
    pub place: Arc<Place>,
    /// Whether slices of segments can leave by `sendfile`. TLS and gRPC copy them.
    pub sends_files: bool,
    /// The login of all its calls, if it is relayed for a client that has one.
    pub(super) relayed_login: Option<Arc<Login>>,
    brokers: Option<Arc<[BrokerId]>>,
}

impl ConnectionInfo {
    /// The connection of a request.
    ///
    /// # Errors
    /// `UNKNOWN_SERVER_ERROR` if it did not come by a listener.
    pub fn of(extensions: &http::Extensions) -> Result<&Self, ApiError> {
        let message = "the call did not arrive through a listener";
        extensions
            .get()
            .ok_or_else(|| ApiError::new(Reason::UnknownServerError, message))
    }

    /// Gives a connection that has logged in its place at the listener. While its user has too many
    /// connections, it stays among the pending ones, and its requests are refused.
    ///
    /// # Errors
    /// `THROTTLED` if no place is free.
    pub fn take_place(&self, caller: &Caller) -> Result<(), ApiError> {
        if self.place.settled.is_cancelled() || caller.count_open_connection().is_err() {
            return Ok(());
        }
        self.place.claim()
    }

    /// Whether the other end may speak as `broker`. Without TLS this cannot be checked, so it may.
    pub fn may_be(&self, broker: BrokerId) -> bool {
        self.brokers()
            .is_none_or(|brokers| brokers.contains(&broker))
    }

    /// The brokers that the certificate on the other end speaks for; `None` where none was shown.
    pub fn brokers(&self) -> Option<&[BrokerId]> {
        self.brokers.as_deref()
    }
}

/// For how long, and how much, a connection that lingers is read.
const MAX_LINGER: Duration = Duration::from_secs(5);
const MAX_LINGER_BYTES: u64 = 64 << 20;

type Cancelled = Pin<Box<WaitForCancellationFutureOwned>>;

/// An accepted connection; holds its place at its listener until dropped.
#[derive(Debug)]
pub struct Connection {
    transport: Transport,
    /// The unread rest of the bytes that arrived before the connection was handed to the server.
    first_words: Bytes,
    info: ConnectionInfo,
    is_cut: Cancelled,
    /// Until the login: what signals it, and the bytes that were read so far.
    before_login: Option<(Cancelled, usize)>,
    _listing: Option<Listing>,
}

impl Connection {
    pub(super) fn new(
        transport: Transport,
        first_words: Bytes,
        listener: ListenerName,
        cut: ConnectionCut,
        place: Arc<Place>,
        listing: Option<Listing>,
    ) -> Self {
        let (address, certificate) = (
            transport.peer().map(|peer| peer.ip()),
            transport.certificate(),
        );
        let close = cut.token().clone();
        let origin = Origin::new(
            listener.clone().into(),
            address,
            certificate.cloned(),
            close.clone(),
        );
        let protocol = listing.as_ref().map(|listing| listing.client.protocol);
        let is_plain = matches!(transport, Transport::Socket(..));
        let relayed_login = match &transport {
            Transport::Relayed(relayed) => Some(Arc::clone(&relayed.client.login)),
            _ => None,
        };
        Self {
            is_cut: Box::pin(close.cancelled_owned()),
            before_login: Some((Box::pin(place.settled.clone().cancelled_owned()), 0)),
            info: ConnectionInfo {
                cut,
                listener,
                client: listing.as_ref().map(|listing| Arc::clone(&listing.client)),
                origin: Arc::new(origin),
                place,
                sends_files: is_plain && protocol == Some(Protocol::Kafka),
                relayed_login: relayed_login.filter(|login| login.method != Method::None),
                brokers: certificate.map(|certificate| brokers_named(certificate).into()),
            },
            transport,
            first_words,
            _listing: listing,
        }
    }

    /// Lets the broker that made this connection call `service` directly, if it is relayed.
    pub(super) fn accept_direct_calls(&self, service: &GrpcService) {
        if let Transport::Relayed(relayed) = &self.transport {
            relayed.direct.open(service, &self.info);
        }
    }

    /// The TCP socket below it, if there is one.
    pub fn socket(&self) -> Option<&TcpStream> {
        match &self.transport {
            Transport::Socket(socket, _) => Some(socket),
            Transport::Secured(secured, _) => Some(secured.stream.get_ref().0),
            Transport::Local(_) | Transport::Memory(_) | Transport::Relayed(_) => None,
        }
    }

    /// Discards what the client still sends, within limits, also before its login. A close with
    /// unread bytes resets the connection, and the client may lose the last answer with it.
    pub async fn linger(mut self) {
        let mut rest = self.transport.io().take(MAX_LINGER_BYTES);
        let mut sink = tokio::io::sink();
        tokio::select! {
            _ = tokio::time::timeout(MAX_LINGER, tokio::io::copy(&mut rest, &mut sink)) => {}
            () = &mut self.is_cut => {}
        }
    }

    fn check_cut(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        match self.is_cut.as_mut().poll(cx) {
            Poll::Ready(()) => Err(io::ErrorKind::ConnectionAborted.into()),
            Poll::Pending => Ok(()),
        }
    }

    fn after_write(
        &mut self,
        cx: &mut Context<'_>,
        written: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        match (&written, &self.info.client) {
            (Poll::Ready(Ok(bytes)), Some(client)) => client.outbound.add_bytes(*bytes),
            // A client must not keep its connection by refusing to read.
            (Poll::Pending, _) => self.check_cut(cx)?,
            _ => {}
        }
        written
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.info.place.release();
    }
}

impl Connected for Connection {
    type ConnectInfo = ConnectionInfo;

    fn connect_info(&self) -> ConnectionInfo {
        self.info.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check_cut(cx)?;
        if let Some((login, MAX_BYTES_BEFORE_LOGIN..)) = &mut self.before_login {
            ready!(login.as_mut().poll(cx));
            self.before_login = None;
        }
        let room = buffer.remaining();
        if self.first_words.is_empty() {
            ready!(self.transport.io().poll_read(cx, buffer))?;
        } else {
            let most = room.min(self.first_words.len());
            buffer.put_slice(&self.first_words.split_to(most));
        }
        let read = room - buffer.remaining();
        if let Some((_, bytes)) = &mut self.before_login {
            *bytes += read;
        }
        if let Some(client) = &self.info.client {
            client.inbound.add_bytes(read);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = self.transport.io().poll_write(cx, bytes);
        if let Poll::Ready(Err(error)) = &written {
            exit_if_unreadable(error, &[io::IoSlice::new(bytes)]);
        }
        self.after_write(cx, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = match (self.info.sends_files, &mut self.transport) {
            #[cfg(target_os = "linux")]
            (true, Transport::Socket(socket, _)) => super::sendfile::poll_write(socket, cx, slices),
            (_, transport) => transport.io().poll_write_vectored(cx, slices),
        };
        if let Poll::Ready(Err(error)) = &written {
            exit_if_unreadable(error, slices);
        }
        self.after_write(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = self.transport.io().poll_flush(cx);
        if flushed.is_pending() {
            self.check_cut(cx)?;
        }
        flushed
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.transport.io().poll_shutdown(cx)
    }
}
