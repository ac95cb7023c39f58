//! A broker's bound listeners, and the addresses that it advertises for them.

use std::net::{SocketAddr, TcpListener};
use std::time::Duration;

use highwater_cluster::Relay;
use highwater_cluster::peer::PEER_LISTENER;
use highwater_config::{CLIENT_LISTENER, Config, NamedListener, WEB_LISTENER};
use highwater_controller as controller;
use highwater_net::audit::Audit;
use highwater_net::clients::{Clients, Protocol};
use highwater_net::metrics::Metrics;
use highwater_net::tls::{Side, Tls};
use highwater_net::{Connections, HalfOpenLimits, Listener, ListenerName, Owners};
use highwater_node::Error;
use rustls::pki_types::UnixTime;
use tokio::io::DuplexStream;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::administrators::local_listener;
use super::broker::Addresses;
use super::builder::Ports;

/// Name of the listener for probes.
const HTTP_LISTENER: &str = "http";
/// The port that a broker without ports gives in metadata.
const PORT_OF_NO_PORT: u16 = 7410;

/// The listeners of a broker.
pub(super) struct Listeners {
    pub(super) clients: ClientListeners,
    pub(super) peer: Option<Listener>,
    pub(super) http: Option<Listener>,
    /// The connection counts of each open listener, by name.
    pub(super) connections: Vec<(ListenerName, Connections)>,
    /// What those listeners with TLS have in common.
    pub(super) tls: Option<Tls>,
    pub(super) addresses: Addresses,
    /// Where the first listener for Kafka's clients listens.
    pub(super) kafka_address: Option<SocketAddr>,
    /// Where the HTTP API and the console are.
    pub(super) web_address: Option<SocketAddr>,
    /// Where the named ones listen.
    pub(super) named: Vec<(String, SocketAddr)>,
    /// The listeners as advertised to clients and other brokers.
    pub(super) advertised: Vec<controller::Listener>,
}

/// The listeners for clients: of each protocol the first one, then the named ones.
pub(super) struct ClientListeners {
    pub(super) grpc: Vec<Listener>,
    pub(super) kafka: Vec<Listener>,
    pub(super) web: Option<Listener>,
    /// The connections of all of them.
    pub(super) connected: Clients,
    pub(super) can_have_socket: bool,
}

impl ClientListeners {
    /// Adds what logins need. The caller must hold the lock of the data directory.
    pub(super) fn prepare_logins(
        &mut self,
        config: &Config,
        metrics: &Metrics,
        audit: &Audit,
        abort: &CancellationToken,
    ) {
        if config.auth.requires_login() {
            let all = self.grpc.iter_mut().chain(&mut self.kafka);
            for listener in all.chain(&mut self.web) {
                listener.require_login(&config.auth, &metrics.logins);
            }
        }
        if config.auth.is_on() && self.can_have_socket {
            self.grpc
                .extend(local_listener(config, &self.connected, audit, abort));
        }
    }

    /// Serves the clients of every broker's web listener, also if this broker has none. They have
    /// logged in there.
    pub(super) fn take_relayed(
        &mut self,
        config: &Config,
        relay: &Relay,
        abort: &CancellationToken,
    ) {
        let (server, abort) = (&config.server, abort.clone());
        let half_open = HalfOpenLimits::of(server);
        let listener = Listener::new(
            WEB_LISTENER,
            server.client.max_connections,
            half_open,
            abort,
        );
        let listener = listener.for_clients(&self.connected, Protocol::Grpc);
        self.grpc.push(listener.relaying(relay.incoming()));
    }
}

impl Listeners {
    /// Binds the configured listeners that `ports` allows. In-process connections arrive on
    /// `incoming`.
    pub(super) async fn open(
        config: &Config,
        ports: Ports,
        incoming: mpsc::Receiver<DuplexStream>,
        abort: &CancellationToken,
    ) -> Result<Self, Error> {
        let server = &config.server;
        let tls = Tls::of(config, UnixTime::now())?;
        let acceptor = |is_wanted: bool, side| {
            let tls = tls.as_ref().filter(|_| is_wanted);
            tls.map(|tls| tls.acceptor(side))
        };
        let half_open = HalfOpenLimits::of(server);
        let listener = |name: &str, most| Listener::new(name, most, half_open, abort.clone());
        let connected = Clients::default();
        let grpc = |name: &str| {
            listener(name, server.client.max_connections)
                .with_tls(acceptor(server.client.tls, Side::Clients))
                .for_clients(&connected, Protocol::Grpc)
        };
        let client = grpc(CLIENT_LISTENER).also(incoming);
        let client = bind(client, ports.client, &server.client.address).await?;
        let peer = listener(PEER_LISTENER, server.peer.max_connections)
            .with_tls(acceptor(server.peer.tls, Side::Peers))
            .for_brokers();
        let peer = match ports.bound_peer {
            Some(bound) => peer.bound(bound).map_err(Error::Listen)?,
            None => bind(peer, ports.peer, &server.peer.address).await?,
        };
        let http = listener(HTTP_LISTENER, server.http.max_connections)
            .with_tls(acceptor(server.http.tls, Side::Probes));
        let http = bind(http, ports.http, &server.http.address).await?;
        let addresses = Addresses {
            client: client.address().map_err(Error::Listen)?,
            peer: peer.address().map_err(Error::Listen)?,
            http: http.address().map_err(Error::Listen)?,
        };
        let mut listeners = Self {
            tls: tls.clone(),
            connections: Vec::new(),
            clients: ClientListeners {
                grpc: vec![client],
                kafka: Vec::new(),
                web: None,
                connected: connected.clone(),
                can_have_socket: ports.local,
            },
            kafka_address: None,
            web_address: None,
            peer: addresses.peer.map(|_| peer),
            http: addresses.http.map(|_| http),
            addresses,
            named: Vec::new(),
            advertised: advertised(config, addresses),
        };
        for named in server.client.named().into_iter().filter(|_| ports.client) {
            let (listener, bound) = listeners
                .open_named(grpc(&named.name), &named, None)
                .await?;
            listeners.clients.grpc.push(listener);
            listeners.named.push((named.name, bound));
        }
        listeners
            .open_kafka(config, ports.bound_kafka, abort)
            .await?;
        listeners.open_web(config, ports.bound_web, abort).await?;
        listeners.connections = listeners.count_connections();
        Ok(listeners)
    }

    fn count_connections(&self) -> Vec<(ListenerName, Connections)> {
        let ClientListeners {
            grpc, kafka, web, ..
        } = &self.clients;
        let clients = grpc.iter().chain(kafka).chain(web);
        let all = clients.chain(&self.peer).chain(&self.http);
        Vec::from_iter(all.map(|it| (it.name().clone(), it.connections())))
    }

    /// Keeps the peer port from being a way around logins.
    pub(super) async fn guard_peers(
        &mut self,
        config: &Config,
        audit: &Audit,
    ) -> Result<(), Error> {
        let (Some(listener), Some(address)) = (&mut self.peer, self.addresses.peer) else {
            return Ok(());
        };
        let peer = &config.server.peer;
        if let Some(owners) = Owners::of_peers(config) {
            let checking = owners.check_seeds(config, address);
            checking.await.map_err(Error::Listen)?;
            listener.require_owner(owners, audit);
        } else if config.auth.requires_login() && (!peer.tls || peer.accept_plaintext) {
            warn!(
                %address,
                "`insecure` lets everybody who reaches the peer port administer the cluster \
                 without authentication: require `server.peer.tls`"
            );
        }
        Ok(())
    }

    async fn open_kafka(
        &mut self,
        config: &Config,
        mut first: Option<TcpListener>,
        abort: &CancellationToken,
    ) -> Result<(), Error> {
        let kafka = &config.server.kafka;
        // Some of these clients connect ahead of their first request.
        let half_open = HalfOpenLimits {
            connections: kafka.max_connections,
            patience: Duration::from_millis(kafka.idle_timeout_ms.into()),
        };
        for named in kafka.listeners() {
            let tls = self.tls.as_ref().filter(|_| kafka.tls);
            let listener =
                Listener::new(&named.name, kafka.max_connections, half_open, abort.clone())
                    .with_tls(tls.map(|tls| tls.acceptor(Side::Kafka)))
                    .for_clients(&self.clients.connected, Protocol::Kafka);
            let (listener, bound) = self.open_named(listener, &named, first.take()).await?;
            self.clients.kafka.push(listener);
            self.kafka_address.get_or_insert(bound);
        }
        Ok(())
    }

    async fn open_web(
        &mut self,
        config: &Config,
        socket: Option<TcpListener>,
        abort: &CancellationToken,
    ) -> Result<(), Error> {
        super::web::check(config)?;
        let web = &config.server.web;
        if !web.is_on() {
            return Ok(());
        }
        let half_open = HalfOpenLimits::of(&config.server);
        let tls = self.tls.as_ref().filter(|_| web.tls);
        let listener = Listener::new(WEB_LISTENER, web.max_connections, half_open, abort.clone())
            .with_tls(tls.map(|tls| tls.acceptor(Side::Web)));
        let listener = match socket {
            Some(socket) => listener.bound(socket).map_err(Error::Listen)?,
            None => bind(listener, true, &web.address).await?,
        };
        self.web_address = listener.address().map_err(Error::Listen)?;
        self.clients.web = Some(listener);
        Ok(())
    }

    /// Binds a listener unless it has a `socket`, and advertises it.
    async fn open_named(
        &mut self,
        listener: Listener,
        named: &NamedListener,
        socket: Option<TcpListener>,
    ) -> Result<(Listener, SocketAddr), Error> {
        let listener = match socket {
            Some(socket) => listener.bound(socket),
            None => listener.bind(named.address).await,
        };
        let listener = listener.map_err(Error::Listen)?;
        let bound = listener.address().map_err(Error::Listen)?;
        let bound = bound.unwrap_or(named.address);
        self.advertised
            .push(entry(&named.name, named.advertised_or(bound)));
        Ok((listener, bound))
    }
}

async fn bind(listener: Listener, has_port: bool, address: &str) -> Result<Listener, Error> {
    if !has_port {
        return Ok(listener);
    }
    let address = address
        .parse()
        .expect("a valid configuration has addresses");
    listener.bind(address).await.map_err(Error::Listen)
}

/// What a client in this process, or on this machine, connects to.
pub(super) fn address(config: &Config, addresses: Addresses) -> String {
    addresses.client.map_or_else(
        || format!("{}:{PORT_OF_NO_PORT}", name_of_no_port(config)),
        |bound| bound.to_string(),
    )
}

/// The host that a broker without ports gives in metadata: no resolver knows it.
fn name_of_no_port(config: &Config) -> String {
    format!("broker-{}.in-process", config.broker_id)
}

/// The advertised form of the listeners other than the named ones.
fn advertised(config: &Config, addresses: Addresses) -> Vec<controller::Listener> {
    let server = &config.server;
    let client = addresses.client.map_or_else(
        || (name_of_no_port(config), PORT_OF_NO_PORT),
        |bound| server.client.advertised_or(bound),
    );
    let peer = addresses.peer.map(|bound| server.peer.advertised_or(bound));
    let peer = peer.map(|told| entry(PEER_LISTENER, told));
    std::iter::once(entry(CLIENT_LISTENER, client))
        .chain(peer)
        .collect()
}

fn entry(name: &str, (host, port): (String, u16)) -> controller::Listener {
    controller::Listener {
        name: name.to_owned(),
        host,
        port,
    }
}
