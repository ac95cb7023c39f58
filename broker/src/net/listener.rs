//! Sockets, and doors inside this process, that accept a limited number of connections.

use std::fmt;
use std::future::Future as _;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use highwater_proto::BrokerId;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::{Instant, Sleep};
use tokio_rustls::server::TlsStream;
use tokio_stream::Stream;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tonic::transport::server::Connected;
use tracing::{debug, warn};

use super::half_open::HalfOpen;
use super::handshake::{brokers_shown, first_words, shake_hands};
use super::stall::ConnectionCut;
use crate::clients::{Client, Clients, Listing, Protocol};
use crate::config::{CLIENT_LISTENER, ServerConfig};
use crate::open_files::{Claim, leaves_enough};
use crate::tls::{Acceptor, Tls};

/// Wait after a failed accept. The connection waits, too, so that the next try would fail in the
/// same way at once.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// That accepting fails is said again after this time.
const REMINDER: Duration = Duration::from_secs(60);

/// The connections of a listener: so many as there are places. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct Connections {
    places: Arc<Semaphore>,
    limit: usize,
    refused: Arc<AtomicU64>,
}

impl Connections {
    fn new(limit: usize) -> Self {
        Self {
            places: Arc::new(Semaphore::new(limit)),
            limit,
            refused: Arc::default(),
        }
    }

    fn has_place(&self) -> bool {
        self.places.available_permits() > 0
    }

    fn take(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.places).try_acquire_owned().ok()
    }

    /// Connections that are open.
    pub(crate) fn open(&self) -> usize {
        self.limit.saturating_sub(self.places.available_permits())
    }

    /// Connections that may be open.
    pub(crate) fn limit(&self) -> usize {
        self.limit
    }

    /// Connections that found no place.
    pub(crate) fn refused(&self) -> u64 {
        self.refused.load(Ordering::Relaxed)
    }
}

/// What connections by a socket may take before they are handed out.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HalfOpenLimits {
    /// Connections at once.
    pub(crate) connections: usize,
    /// Time for the handshake, and for the first words after it.
    pub(crate) patience: Duration,
}

impl HalfOpenLimits {
    pub(crate) fn of(server: &ServerConfig) -> Self {
        Self {
            connections: server.max_half_open,
            patience: Duration::from_millis(u64::from(server.tls.handshake_timeout_ms)),
        }
    }
}

/// Where connections come in: a socket, memory, both, or neither. Connections beyond its limit are
/// closed at once, so that their clients learn of it. Those that come in by the socket are handed
/// out when their client has begun to speak, with TLS after the handshake; until then they take no
/// place of the listener (see [`HalfOpen`]).
#[derive(Debug)]
pub(crate) struct Listener {
    name: ListenerName,
    /// What connections by the socket are accepted with; `None`: without TLS.
    tls: Option<Acceptor>,
    half_open: HalfOpen<(Transport, Bytes)>,
    patience: Duration,
    /// Runs after a failed accept.
    pause: Option<Pin<Box<Sleep>>>,
    /// When it was last said that accepting fails.
    told: Option<Instant>,
    socket: Option<TcpListener>,
    memory: Option<mpsc::Receiver<DuplexStream>>,
    connections: Connections,
    /// Who connects.
    claim: Claim,
    /// Where its connections are listed, if they are those of clients.
    clients: Option<(Clients, Protocol)>,
    /// Cuts all connections.
    abort: CancellationToken,
}

impl Listener {
    /// A listener that nothing comes in by yet. `abort` cuts all connections off.
    pub(crate) fn new(
        name: &str,
        max_connections: usize,
        half_open: HalfOpenLimits,
        abort: CancellationToken,
    ) -> Self {
        Self {
            name: ListenerName(name.into()),
            tls: None,
            half_open: HalfOpen::new(half_open.connections),
            patience: half_open.patience,
            pause: None,
            told: None,
            socket: None,
            memory: None,
            connections: Connections::new(max_connections),
            claim: Claim::Client,
            clients: None,
            abort,
        }
    }

    /// Takes connections of other brokers, which may have file handles that clients have to leave.
    pub(crate) fn for_brokers(mut self) -> Self {
        self.claim = Claim::Broker;
        self
    }

    /// Lists its connections among `clients`.
    pub(crate) fn for_clients(mut self, clients: &Clients, protocol: Protocol) -> Self {
        self.clients = Some((clients.clone(), protocol));
        self
    }

    /// What it is called.
    pub(crate) fn name(&self) -> &ListenerName {
        &self.name
    }

    /// Takes connections from inside this process.
    pub(crate) fn also(mut self, connections: mpsc::Receiver<DuplexStream>) -> Self {
        self.memory = Some(connections);
        self
    }

    /// Takes connections by the socket with TLS only, if there is an acceptor.
    pub(crate) fn with_tls(mut self, acceptor: Option<Acceptor>) -> Self {
        self.tls = acceptor;
        self
    }

    /// The TLS of connections by the socket.
    pub(crate) fn tls(&self) -> Option<&Tls> {
        self.tls.as_ref().map(Acceptor::tls)
    }

    /// Binds `address`.
    ///
    /// # Errors
    /// What the operating system said, with the address.
    pub(crate) async fn bind(mut self, address: SocketAddr) -> io::Result<Self> {
        let bound = TcpListener::bind(address).await.map_err(|error| {
            let hint = match error.kind() {
                io::ErrorKind::AddrInUse => {
                    ": another process listens there; stop it or choose another port (0: any)"
                }
                _ => "",
            };
            io::Error::new(
                error.kind(),
                format!("cannot listen at {address}: {error}{hint}"),
            )
        })?;
        self.socket = Some(bound);
        Ok(self)
    }

    /// Takes a socket that listens already.
    ///
    /// # Errors
    /// What the operating system said.
    pub(crate) fn bound(mut self, socket: std::net::TcpListener) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        self.socket = Some(TcpListener::from_std(socket)?);
        Ok(self)
    }

    /// Where it listens, if it has a socket.
    pub(crate) fn address(&self) -> io::Result<Option<SocketAddr>> {
        self.socket
            .as_ref()
            .map(TcpListener::local_addr)
            .transpose()
    }

    /// How many connections there are, from now on.
    pub(crate) fn connections(&self) -> Connections {
        self.connections.clone()
    }

    /// The next connection that comes in.
    fn poll_accept(&mut self, cx: &mut Context<'_>) -> Poll<Transport> {
        if let Some(memory) = &mut self.memory {
            match memory.poll_recv(cx) {
                Poll::Ready(Some(stream)) => return Poll::Ready(Transport::Memory(stream)),
                Poll::Ready(None) => self.memory = None,
                Poll::Pending => {}
            }
        }
        loop {
            if let Some(pause) = &mut self.pause {
                ready!(pause.as_mut().poll(cx));
                self.pause = None;
            }
            let Some(socket) = &self.socket else {
                return Poll::Pending;
            };
            match ready!(socket.poll_accept(cx)) {
                Ok((stream, peer)) => return Poll::Ready(Transport::Socket(stream, peer)),
                Err(error) if is_of_connection(&error) => {
                    debug!(%error, "connection lost while it was accepted");
                }
                Err(error) => self.wait_after(&error),
            }
        }
    }

    /// Accepts nothing for a while: what it lacks, such as a file descriptor, does not come back by
    /// asking again.
    fn wait_after(&mut self, error: &io::Error) {
        let now = Instant::now();
        let is_told = |told: Instant| now.duration_since(told) < REMINDER;
        if !self.told.is_some_and(is_told) {
            let listener = self.name.as_str();
            warn!(%error, listener, "connections cannot be accepted, and wait until they can");
            self.told = Some(now);
        }
        self.pause = Some(Box::pin(tokio::time::sleep(ACCEPT_PAUSE)));
    }

    /// The connection, if it needs to say nothing first; otherwise its beginning is waited for.
    fn begin(&mut self, transport: Transport) -> Option<Connection> {
        let Transport::Socket(stream, peer) = transport else {
            return self.admit(transport, Bytes::new());
        };
        if !self.connections.has_place() {
            self.refuse(&peer);
            return None;
        }
        if !leaves_enough(&stream, self.claim) {
            self.connections.refused.fetch_add(1, Ordering::Relaxed);
            warn!(
                %peer,
                "connection refused: the file handles that are left are for the data directory \
                 (raise the limit of open files)"
            );
            return None;
        }
        if let Err(error) = stream.set_nodelay(true) {
            debug!(%peer, %error, "connection lost while it was accepted");
            return None;
        }
        let beginning = begun(stream, peer, self.tls.clone(), self.patience);
        let abort = self.abort.clone();
        self.half_open.admit(peer.ip(), async move {
            abort.run_until_cancelled(beginning).await.flatten()
        });
        None
    }

    fn refuse(&self, peer: &dyn fmt::Display) {
        self.connections.refused.fetch_add(1, Ordering::Relaxed);
        let limit = self.connections.limit();
        warn!(%peer, limit, "connection refused: max_connections are open");
    }

    /// Gives the connection a place; `None` where none is free.
    fn admit(&self, transport: Transport, first_words: Bytes) -> Option<Connection> {
        let Some(place) = self.connections.take() else {
            self.refuse(&transport);
            return None;
        };
        let brokers = match &transport {
            Transport::Secured(stream, _) => brokers_shown(stream),
            Transport::Socket(..) | Transport::Memory(_) => None,
        };
        let clients = self.clients.as_ref();
        let listing = clients.map(|(clients, protocol)| clients.add(*protocol, transport.peer()));
        let origin = ConnectionInfo {
            client: listing.as_ref().map(|listing| Arc::clone(&listing.client)),
            cut: ConnectionCut::of(&self.abort),
            listener: self.name.clone(),
            brokers,
        };
        Some(Connection {
            transport,
            first_words,
            is_cut: Box::pin(origin.cut.token().clone().cancelled_owned()),
            origin,
            _place: place,
            _listing: listing,
        })
    }
}

/// Whether an accept failed for the connection, which is gone, and not for the listener.
fn is_of_connection(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::ConnectionRefused
    )
}

/// A connection by the socket, with what its client said first; `None` where it says nothing, or
/// the handshake fails.
async fn begun(
    mut stream: TcpStream,
    peer: SocketAddr,
    tls: Option<Acceptor>,
    patience: Duration,
) -> Option<(Transport, Bytes)> {
    let Some(acceptor) = tls else {
        let words = first_words(&mut stream, peer, patience).await?;
        return Some((Transport::Socket(stream, peer), words));
    };
    let mut stream = Box::new(shake_hands(&acceptor, stream, peer).await?);
    let words = first_words(&mut stream, peer, patience).await?;
    Some((Transport::Secured(stream, peer), words))
}

impl Stream for Listener {
    type Item = io::Result<Connection>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        while let Poll::Ready(transport) = self.poll_accept(cx) {
            if let Some(ready) = self.begin(transport) {
                return Poll::Ready(Some(Ok(ready)));
            }
        }
        while let Poll::Ready((transport, words)) = self.half_open.poll_begun(cx) {
            if let Some(ready) = self.admit(transport, words) {
                return Poll::Ready(Some(Ok(ready)));
            }
        }
        Poll::Pending
    }
}

/// What carries the bytes of a connection.
#[derive(Debug)]
enum Transport {
    Socket(TcpStream, SocketAddr),
    Secured(Box<TlsStream<TcpStream>>, SocketAddr),
    Memory(DuplexStream),
}

impl Transport {
    fn peer(&self) -> Option<SocketAddr> {
        match self {
            Self::Socket(_, peer) | Self::Secured(_, peer) => Some(*peer),
            Self::Memory(_) => None,
        }
    }
}

impl fmt::Display for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Socket(_, peer) | Self::Secured(_, peer) => peer.fmt(f),
            Self::Memory(_) => f.write_str("this process"),
        }
    }
}

/// Name of a listener. Clones share it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ListenerName(Arc<str>);

impl Default for ListenerName {
    fn default() -> Self {
        Self(CLIENT_LISTENER.into())
    }
}

impl From<ListenerName> for Arc<str> {
    fn from(name: ListenerName) -> Self {
        name.0
    }
}

impl ListenerName {
    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}

/// Which connection a request came by; stands among the request's extensions.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionInfo {
    /// Cuts the connection off.
    pub(super) cut: ConnectionCut,
    /// The listener it came in by.
    pub(crate) listener: ListenerName,
    /// The connection in the list of clients; `None` for brokers and probes.
    pub(crate) client: Option<Arc<Client>>,
    /// The brokers that the certificate on the other end speaks for; `None` where none was shown.
    brokers: Option<Arc<[BrokerId]>>,
}

impl ConnectionInfo {
    /// Whether the other end may speak as `broker`. Without TLS nothing can be said against it.
    pub(crate) fn may_be(&self, broker: BrokerId) -> bool {
        self.brokers()
            .is_none_or(|brokers| brokers.contains(&broker))
    }

    /// The brokers that the certificate on the other end speaks for; `None` where none was shown.
    pub(crate) fn brokers(&self) -> Option<&[BrokerId]> {
        self.brokers.as_deref()
    }
}

/// An accepted connection; takes one place of its listener until dropped.
#[derive(Debug)]
pub(crate) struct Connection {
    transport: Transport,
    /// What the client said before the connection was handed out, as far as it is not read yet.
    first_words: Bytes,
    origin: ConnectionInfo,
    is_cut: Pin<Box<WaitForCancellationFutureOwned>>,
    /// Held for its drop.
    _place: OwnedSemaphorePermit,
    _listing: Option<Listing>,
}

impl Connection {
    fn count_written(&self, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if let (Some(client), Poll::Ready(Ok(bytes))) = (&self.origin.client, &written) {
            client.outbound.add_bytes(*bytes);
        }
        written
    }
}

impl Connected for Connection {
    type ConnectInfo = ConnectionInfo;

    fn connect_info(&self) -> ConnectionInfo {
        self.origin.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.origin.cut.token().is_cancelled() || self.is_cut.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        let room = buffer.remaining();
        if self.first_words.is_empty() {
            let read = match &mut self.transport {
                Transport::Socket(stream, _) => Pin::new(stream).poll_read(cx, buffer),
                Transport::Secured(stream, _) => Pin::new(stream).poll_read(cx, buffer),
                Transport::Memory(stream) => Pin::new(stream).poll_read(cx, buffer),
            };
            ready!(read)?;
        } else {
            let most = room.min(self.first_words.len());
            buffer.put_slice(&self.first_words.split_to(most));
        }
        if let Some(client) = &self.origin.client {
            client.inbound.add_bytes(room - buffer.remaining());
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
        let written = match &mut self.transport {
            Transport::Socket(stream, _) => Pin::new(stream).poll_write(cx, bytes),
            Transport::Secured(stream, _) => Pin::new(stream).poll_write(cx, bytes),
            Transport::Memory(stream) => Pin::new(stream).poll_write(cx, bytes),
        };
        self.count_written(written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = match &mut self.transport {
            Transport::Socket(stream, _) => Pin::new(stream).poll_write_vectored(cx, slices),
            Transport::Secured(stream, _) => Pin::new(stream).poll_write_vectored(cx, slices),
            Transport::Memory(stream) => Pin::new(stream).poll_write_vectored(cx, slices),
        };
        self.count_written(written)
    }

    fn is_write_vectored(&self) -> bool {
        match &self.transport {
            Transport::Socket(stream, _) => stream.is_write_vectored(),
            Transport::Secured(stream, _) => stream.is_write_vectored(),
            Transport::Memory(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.transport {
            Transport::Socket(stream, _) => Pin::new(stream).poll_flush(cx),
            Transport::Secured(stream, _) => Pin::new(stream).poll_flush(cx),
            Transport::Memory(stream) => Pin::new(stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.transport {
            Transport::Socket(stream, _) => Pin::new(stream).poll_shutdown(cx),
            Transport::Secured(stream, _) => Pin::new(stream).poll_shutdown(cx),
            Transport::Memory(stream) => Pin::new(stream).poll_shutdown(cx),
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio_stream::StreamExt as _;

    use super::*;

    const LIMITS: HalfOpenLimits = HalfOpenLimits {
        connections: 8,
        patience: Duration::from_secs(60),
    };

    /// A client that begins to speak.
    async fn speak(address: SocketAddr) -> TcpStream {
        let mut client = TcpStream::connect(address).await.unwrap();
        client.write_all(b"x").await.unwrap();
        client
    }

    /// A listener for one connection.
    async fn bind(address: SocketAddr) -> io::Result<Listener> {
        let abort = CancellationToken::new();
        Listener::new("test", 1, LIMITS, abort).bind(address).await
    }

    #[tokio::test]
    async fn connections_beyond_the_limit_are_closed_until_one_ends() {
        let mut listener = bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
        let address = listener.address().unwrap().unwrap();
        let mut first = speak(address).await;
        let mut accepted = listener.next().await.unwrap().unwrap();
        assert_eq!(accepted.read_u8().await.unwrap(), b'x');

        let mut refused = TcpStream::connect(address).await.unwrap();
        let pending = listener.next();
        let mut pending = std::pin::pin!(pending);
        let closed = async {
            let mut byte = [0];
            matches!(refused.read(&mut byte).await, Ok(0) | Err(_))
        };
        tokio::select! {
            _ = &mut pending => panic!("a connection beyond the limit was accepted"),
            closed = closed => assert!(closed),
        }
        drop(accepted);
        let _third = speak(address).await;
        let mut accepted = pending.await.unwrap().unwrap();
        assert_eq!(accepted.read_u8().await.unwrap(), b'x');
        assert_eq!(first.read(&mut [0]).await.unwrap(), 0);
    }

    #[tokio::test]
    async fn silent_connections_keep_nobody_out() {
        let mut listener = bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
        let address = listener.address().unwrap().unwrap();
        // More than there are places for any of them.
        let mut silent = Vec::new();
        for _ in 0..3 * LIMITS.connections {
            silent.push(TcpStream::connect(address).await.unwrap());
            let mut next = std::pin::pin!(listener.next());
            assert!(futures::poll!(&mut next).is_pending());
        }
        let _client = speak(address).await;
        let mut accepted = listener.next().await.unwrap().unwrap();
        assert_eq!(accepted.read_u8().await.unwrap(), b'x');
        // The oldest gave their places to the others.
        assert!(matches!(silent[0].read(&mut [0]).await, Ok(0) | Err(_)));
        assert_eq!(listener.connections().refused(), 0);
    }

    #[tokio::test]
    async fn after_an_accept_that_failed_the_next_waits_and_that_is_said_once() {
        const NO_FILE_DESCRIPTOR: i32 = 24;
        let mut listener = bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
        let address = listener.address().unwrap().unwrap();
        let error = io::Error::from_raw_os_error(NO_FILE_DESCRIPTOR);
        assert!(!is_of_connection(&error));
        listener.wait_after(&error);
        let told = listener.told;
        listener.wait_after(&error);
        assert!(told.is_some() && listener.told == told);
        assert!(listener.pause.is_some());
        let _client = speak(address).await;
        let mut accepted = listener.next().await.unwrap().unwrap();
        assert_eq!(accepted.read_u8().await.unwrap(), b'x');
        assert!(listener.pause.is_none());
    }

    #[tokio::test]
    async fn a_connection_is_handed_out_with_all_that_its_client_said() {
        let mut listener = bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
        let address = listener.address().unwrap().unwrap();
        let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
        let mut client = TcpStream::connect(address).await.unwrap();
        let (first, rest) = preface.split_at(7);
        client.write_all(first).await.unwrap();
        let mut next = std::pin::pin!(listener.next());
        tokio::task::yield_now().await;
        assert!(futures::poll!(&mut next).is_pending());
        client.write_all(rest).await.unwrap();
        client.write_all(b"and more").await.unwrap();
        let mut accepted = next.await.unwrap().unwrap();
        let mut heard = [0; 32];
        accepted.read_exact(&mut heard).await.unwrap();
        assert_eq!(heard, *b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\nand more");
    }

    #[tokio::test]
    async fn a_cut_wakes_a_connection_that_waits_for_its_client() {
        let mut listener = bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
        let _client = speak(listener.address().unwrap().unwrap()).await;
        let mut accepted = listener.next().await.unwrap().unwrap();
        assert_eq!(accepted.read_u8().await.unwrap(), b'x');
        let ConnectionInfo { cut, listener, .. } = accepted.connect_info();
        assert_eq!(listener.as_str(), "test");
        let mut byte = [0];
        let mut reading = std::pin::pin!(accepted.read(&mut byte));
        assert!(futures::poll!(&mut reading).is_pending());
        cut.token().cancel();
        assert_eq!(
            reading.await.unwrap_err().kind(),
            io::ErrorKind::ConnectionAborted
        );
    }

    #[tokio::test]
    async fn connections_from_inside_the_process_count_like_others() {
        let (door, connections) = mpsc::channel(2);
        let mut listener =
            Listener::new("test", 1, LIMITS, CancellationToken::new()).also(connections);
        let (mut first, there) = tokio::io::duplex(16);
        door.send(there).await.unwrap();
        let mut accepted = listener.next().await.unwrap().unwrap();
        first.write_all(b"x").await.unwrap();
        assert_eq!(accepted.read_u8().await.unwrap(), b'x');

        let (mut refused, there) = tokio::io::duplex(16);
        door.send(there).await.unwrap();
        let mut next = std::pin::pin!(listener.next());
        assert!(futures::poll!(&mut next).is_pending());
        assert_eq!(refused.read(&mut [0]).await.unwrap(), 0);
        accepted.origin.cut.token().cancel();
        assert!(accepted.read_u8().await.is_err());
    }

    #[tokio::test]
    async fn a_taken_address_is_named_in_the_error() {
        let listener = bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
        let address = listener.address().unwrap().unwrap();
        let error = bind(address).await.unwrap_err();
        assert!(error.to_string().contains(&address.to_string()), "{error}");
    }
}
