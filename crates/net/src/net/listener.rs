//! Socket and in-process listeners with a connection limit.

use std::fmt;
use std::future::Future as _;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use highwater_config::{AuthConfig, CLIENT_LISTENER, ServerConfig};
use tokio::io::DuplexStream;
use tokio::net::{TcpListener, TcpStream, UnixListener};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::{Instant, Sleep};
use tokio_stream::Stream;
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};

use super::connection::{Connection, Transport};
use super::half_open::HalfOpen;
use super::handshake::{begins_with_tls, first_words, shake_hands};
use super::local_socket;
use super::owners::{Owners, OwnersOnly};
use super::pending::{Pending, Place};
use super::relayed::Relayed;
use super::stall::ConnectionCut;
use crate::audit::Audit;
use crate::clients::{Clients, Protocol};
use crate::metrics;
use crate::open_files::{Claim, leaves_enough};
use crate::tls::{Acceptor, Tls};

/// Backoff after a failed accept. The connection stays queued, so an immediate retry would fail the
/// same way.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Interval between log messages about failing accepts and refused users.
pub(super) const REMINDER: Duration = Duration::from_secs(60);

/// The connection slots of a listener. Clones share them.
#[derive(Clone, Debug)]
pub struct Connections {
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

    pub(super) fn take(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.places).try_acquire_owned().ok()
    }

    /// Connections that are open.
    pub fn open(&self) -> usize {
        self.limit.saturating_sub(self.places.available_permits())
    }

    /// Connections that may be open.
    pub fn limit(&self) -> usize {
        self.limit
    }

    /// Connections refused because no slot was free.
    pub fn refused(&self) -> u64 {
        self.refused.load(Ordering::Relaxed)
    }
}

/// Limits on socket connections that are not yet handed to the server.
#[derive(Clone, Copy, Debug)]
pub struct HalfOpenLimits {
    /// Connections at once.
    pub connections: usize,
    /// Timeout for the handshake and the first bytes after it.
    pub patience: Duration,
}

impl HalfOpenLimits {
    pub fn of(server: &ServerConfig) -> Self {
        Self {
            connections: server.max_half_open,
            patience: Duration::from_millis(u64::from(server.tls.handshake_timeout_ms)),
        }
    }
}

/// Accepts connections from a socket, from memory, both, or neither. Connections over the limit are
/// closed immediately, so that their clients notice. A socket connection is yielded once its client
/// has sent data, after the TLS handshake if any; until then it takes no slot (see `HalfOpen`).
#[derive(Debug)]
pub struct Listener {
    name: ListenerName,
    /// The TLS acceptor for socket connections; `None` for plaintext.
    tls: Option<Acceptor>,
    half_open: HalfOpen<(Transport, Bytes)>,
    patience: Duration,
    /// Runs after a failed accept.
    pause: Option<Pin<Box<Sleep>>>,
    /// When an accept failure was last logged.
    told: Option<Instant>,
    socket: Option<TcpListener>,
    local: Option<UnixListener>,
    /// Present if connections without TLS must come from certain system users.
    owners: Option<OwnersOnly>,
    /// Present if clients must log in before they get a slot.
    pending: Option<Pending>,
    memory: Option<mpsc::Receiver<DuplexStream>>,
    relayed: Option<mpsc::Receiver<Relayed>>,
    connections: Connections,
    /// Whether clients or brokers connect.
    claim: Claim,
    /// Where its connections are listed, if they are those of clients.
    clients: Option<(Clients, Protocol)>,
    /// Cuts all connections.
    abort: CancellationToken,
}

impl Listener {
    /// Creates a listener with no connection source yet. `abort` closes all connections.
    pub fn new(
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
            local: None,
            owners: None,
            pending: None,
            memory: None,
            relayed: None,
            connections: Connections::new(max_connections),
            claim: Claim::Client,
            clients: None,
            abort,
        }
    }

    /// Accepts peer connections, which may use file descriptors that clients may not.
    pub fn for_brokers(mut self) -> Self {
        self.claim = Claim::Broker;
        self
    }

    /// Lists its connections among `clients`.
    pub fn for_clients(mut self, clients: &Clients, protocol: Protocol) -> Self {
        self.clients = Some((clients.clone(), protocol));
        self
    }

    /// Gives socket connections a slot only after login.
    pub fn require_login(&mut self, config: &AuthConfig, metrics: &metrics::Logins) {
        self.pending = Some(Pending::new(config, metrics.clone()));
    }

    /// Takes connections without TLS only from these system users, and audits the others.
    pub fn require_owner(&mut self, owners: Owners, audit: &Audit) {
        self.owners = Some(OwnersOnly::new(owners, self.name.clone(), audit.clone()));
    }

    /// The listener's name.
    pub fn name(&self) -> &ListenerName {
        &self.name
    }

    /// Takes connections from inside this process.
    pub fn also(mut self, connections: mpsc::Receiver<DuplexStream>) -> Self {
        self.memory = Some(connections);
        self
    }

    /// Takes connections that brokers make for the clients of their web listeners.
    pub fn relaying(mut self, connections: mpsc::Receiver<Relayed>) -> Self {
        self.relayed = Some(connections);
        self
    }

    /// Takes connections by the socket with TLS only, if there is an acceptor.
    pub fn with_tls(mut self, acceptor: Option<Acceptor>) -> Self {
        self.tls = acceptor;
        self
    }

    /// The TLS of connections by the socket.
    pub fn tls(&self) -> Option<&Tls> {
        self.tls.as_ref().map(Acceptor::tls)
    }

    /// Binds `address`.
    ///
    /// # Errors
    /// The operating system's error, with the address.
    pub async fn bind(mut self, address: SocketAddr) -> io::Result<Self> {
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
    /// The operating system's error.
    pub fn bound(mut self, socket: std::net::TcpListener) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        self.socket = Some(TcpListener::from_std(socket)?);
        Ok(self)
    }

    /// Listens at the local socket instead of a port, for `owners` only.
    ///
    /// # Errors
    /// The operating system's error.
    pub fn bind_local(mut self, path: &Path, owners: Owners, audit: &Audit) -> io::Result<Self> {
        self.require_owner(owners, audit);
        self.local = Some(local_socket::bind(path)?);
        Ok(self)
    }

    /// Where it listens, if it has a socket.
    pub fn address(&self) -> io::Result<Option<SocketAddr>> {
        self.socket
            .as_ref()
            .map(TcpListener::local_addr)
            .transpose()
    }

    /// A live view of the connection counts.
    pub fn connections(&self) -> Connections {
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
        if let Some(Poll::Ready(Some(relayed))) = self.relayed.as_mut().map(|it| it.poll_recv(cx)) {
            return Poll::Ready(Transport::Relayed(relayed));
        }
        loop {
            if let Some(pause) = &mut self.pause {
                ready!(pause.as_mut().poll(cx));
                self.pause = None;
            }
            let accepted = match (&self.socket, &self.local) {
                (Some(socket), _) => ready!(socket.poll_accept(cx))
                    .map(|(stream, peer)| Transport::Socket(stream, peer)),
                (_, Some(local)) => {
                    ready!(local.poll_accept(cx)).map(|(stream, _)| Transport::Local(stream))
                }
                (None, None) => return Poll::Pending,
            };
            match accepted {
                Ok(Transport::Local(stream))
                    if !self
                        .owners
                        .as_ref()
                        .is_some_and(|only| only.admits_local(&stream)) => {}
                Ok(transport) => return Poll::Ready(transport),
                Err(error) if is_of_connection(&error) => {
                    debug!(%error, "connection lost while it was accepted");
                }
                Err(error) => self.wait_after(&error),
            }
        }
    }

    /// Pauses accepting: an immediate retry does not free the missing resource, such as a file
    /// descriptor.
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

    /// Returns the connection if it need not send data first; otherwise starts waiting for that.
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
                "connection refused: the remaining file descriptors are reserved for the data \
                 directory (raise the limit of open files)"
            );
            return None;
        }
        if let Err(error) = stream.set_nodelay(true) {
            debug!(%peer, %error, "connection lost while it was accepted");
            return None;
        }
        let beginning = begun(
            stream,
            peer,
            self.name.clone(),
            self.tls.clone(),
            self.patience,
        );
        let (abort, owners) = (self.abort.clone(), self.owners.clone());
        self.half_open.admit(peer.ip(), async move {
            let (transport, words) = abort.run_until_cancelled(beginning).await.flatten()?;
            if let (Transport::Socket(stream, _), Some(owners)) = (&transport, owners) {
                owners.admits_peer(stream, peer).await.then_some(())?;
            }
            Some((transport, words))
        });
        None
    }

    fn refuse(&self, peer: &dyn fmt::Display) {
        self.connections.refused.fetch_add(1, Ordering::Relaxed);
        let limit = self.connections.limit();
        warn!(%peer, limit, "connection refused: max_connections are open");
    }

    /// Gives the connection a slot, or lets it wait for its login; `None` if no slot is free.
    fn admit(&mut self, transport: Transport, first_words: Bytes) -> Option<Connection> {
        let cut = ConnectionCut::of(&self.abort);
        let place = if let (Some(pending), Some(peer)) = (&mut self.pending, transport.peer()) {
            pending.admit(peer.ip(), self.connections.clone(), cut.token().clone())
        } else if let Some(permit) = self.connections.take() {
            Place::taken(permit)
        } else {
            self.refuse(&transport);
            return None;
        };
        let clients = self.clients.as_ref();
        let listing = clients.map(|(clients, protocol)| clients.add(*protocol, transport.peer()));
        Some(Connection::new(
            transport,
            first_words,
            self.name.clone(),
            cut,
            place,
            listing,
        ))
    }
}

/// Whether an accept error concerns only one lost connection, not the listener.
fn is_of_connection(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::ConnectionRefused
    )
}

/// Returns a socket connection with its first bytes; `None` if the client sends nothing or the
/// handshake fails.
async fn begun(
    stream: TcpStream,
    peer: SocketAddr,
    listener: ListenerName,
    tls: Option<Acceptor>,
    patience: Duration,
) -> Option<(Transport, Bytes)> {
    let mut transport = match tls {
        Some(acceptor) if !acceptor.is_optional() || begins_with_tls(&stream, patience).await? => {
            let stream = shake_hands(&acceptor, stream, peer, listener.as_str()).await?;
            Transport::Secured(Box::new(acceptor.revocable(stream)), peer)
        }
        _ => Transport::Socket(stream, peer),
    };
    let words = first_words(&mut transport.io(), peer, patience).await?;
    Some((transport, words))
}

impl Stream for Listener {
    type Item = io::Result<Connection>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if let Some(pending) = &mut self.pending {
            pending.poll_settled(cx);
        }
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

/// Name of a listener. Clones share it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenerName(Arc<str>);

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
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio_stream::StreamExt as _;
    use tonic::transport::server::Connected as _;

    use super::*;
    use crate::net::ConnectionInfo;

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
        accepted.connect_info().cut.token().cancel();
        let error = accepted.read_u8().await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionAborted);
    }

    #[tokio::test]
    async fn a_taken_address_is_named_in_the_error() {
        let listener = bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
        let address = listener.address().unwrap().unwrap();
        let error = bind(address).await.unwrap_err();
        assert!(error.to_string().contains(&address.to_string()), "{error}");
    }
}
