//! Listeners, HTTP/2 and logging.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;

use highwater_proto::CollectTree as _;
use serde::{Deserialize, Serialize};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::ParseError;

use super::advertised;
use super::check::{Bound, Check};
use super::log_level::LogLevel;
use super::named_listener::{self, CLIENT_LISTENER, NAMED_LISTENERS, NamedListener};
use super::setting::settings;
use super::tls::TlsConfig;
use super::web::WebListenerConfig;

settings! {
    /// Where and how the broker listens.
    pub struct ServerConfig {
        /// The gRPC listener for clients.
        pub client: ListenerConfig = ListenerConfig::default();
        /// The listener for clients that use the Kafka protocol.
        pub kafka: KafkaListenerConfig = KafkaListenerConfig::default();
        /// The gRPC listener for the other brokers of the cluster.
        pub peer: PeerListenerConfig = PeerListenerConfig::default();
        /// The HTTP listener for health probes and metrics.
        pub http: HttpListenerConfig = HttpListenerConfig::default();
        /// The HTTP listener for the HTTP API, the schema registry and the web console.
        pub web: WebListenerConfig = WebListenerConfig::default();
        /// Certificates and keys, for the listeners that have `tls = true`. `highwater tls dev-ca`
        /// creates a set for testing.
        pub tls: TlsConfig = TlsConfig::default();
        /// HTTP/2 settings of the gRPC client listener.
        pub http2: Http2Config = Http2Config::default();
        /// Maximum number of half-open connections on each listener. A connection is half-open
        /// until the client has finished its TLS handshake and sent its first bytes. Half-open
        /// connections do not count toward `max_connections`. At the limit, a new connection
        /// replaces the oldest connection from the address that has the most.
        pub max_half_open: usize = 1024, in 1..=1 << 20;
        /// The broker disconnects a client that does not read its response for this long, because
        /// the response holds memory that other clients need.
        pub stall_timeout_ms: u32 = 60_000, in 100..=3_600_000;
        /// How long a shutdown waits for requests in flight before it aborts them. Keep this below
        /// the time that your process supervisor waits before it kills the broker.
        pub shutdown_grace_ms: u32 = 10_000, in 1..=600_000;
        /// Number of threads that serve requests. 0 means one thread per core, and at least 2.
        pub worker_threads: usize = 0, in 0..=1024;
    }
}

settings! {
    /// The listener for clients.
    pub struct ListenerConfig {
        /// IP address and port to listen on. Port 0 selects any free port.
        pub address: String = "127.0.0.1:7410".to_owned();
        /// Host and port advertised to clients. If empty, the bound address is advertised. Set this
        /// if the bound address is `0.0.0.0` or `[::]`, or if clients reach the broker by another
        /// name or through a proxy.
        pub advertised: String = String::new();
        /// Additional listeners, as `NAME=IP:PORT@HOST:PORT,...`, for clients that reach the
        /// brokers by other addresses, such as from outside a container network. A client gets each
        /// broker's address for the listener name that it connected to. That address is the part
        /// after `@`, or the bound address if there is no `@`.
        pub named: String = String::new();
        /// Accepts only TLS connections, on this listener and on its named listeners. Certificates
        /// are configured in `server.tls`.
        pub tls: bool = false;
        /// Maximum number of open connections on this listener, and on each named listener. Further
        /// connections are closed. Each connection can hold one HTTP/2 window of unread bytes in
        /// memory.
        pub max_connections: usize = 1024, in 1..=1 << 20;
    }
}

settings! {
    /// The listener for Kafka's clients. All brokers of a cluster need one, or none.
    pub struct KafkaListenerConfig {
        /// IP address and port to listen on, such as `127.0.0.1:9092`. Port 0 selects any free
        /// port. If empty, the broker does not serve the Kafka protocol.
        pub address: String = String::new();
        /// Host and port advertised to clients. If empty, the bound address is advertised. Set this
        /// if the bound address is `0.0.0.0` or `[::]`.
        pub advertised: String = String::new();
        /// Additional Kafka listeners, each with its advertised address, in the format of
        /// `server.client.named`.
        pub named: String = String::new();
        /// Accepts only TLS connections, on this listener and on its named listeners. Certificates
        /// are configured in `server.tls`.
        pub tls: bool = false;
        /// Maximum number of open connections on this listener, and on each named listener. Further
        /// connections are closed. In addition, the same number of connections may be waiting for
        /// their first request.
        pub max_connections: usize = 10_000, in 1..=1 << 20;
        /// The broker closes a connection that has sent no request for this long, at the latest
        /// after twice this time. The default is longer than the 9 minutes after which Java clients
        /// close idle connections themselves.
        pub idle_timeout_ms: u32 = 600_000, in 100..=86_400_000;
        /// Creates a missing topic when a client requests its metadata and allows automatic
        /// creation. The topic gets the default number of partitions and replicas.
        pub auto_create_topics: bool = false;
    }
}

settings! {
    /// The listener for the other brokers of the cluster.
    pub struct PeerListenerConfig {
        /// IP address and port to listen on. Port 0 selects any free port.
        pub address: String = "127.0.0.1:7411".to_owned();
        /// Host and port advertised to other brokers. If empty, the bound address is advertised.
        /// Set this if the bound address is `0.0.0.0` or `[::]`, or if other brokers reach this
        /// broker by another name.
        pub advertised: String = String::new();
        /// Accepts only TLS connections from brokers that have a broker certificate, and connects
        /// to other brokers in the same way. Certificates are configured in `server.tls`. Set this
        /// on all brokers or on none, except during a migration with `accept_plaintext` and
        /// `connect_plaintext`.
        pub tls: bool = false;
        /// When `tls` is set, also accepts plaintext connections, so that you can enable TLS one
        /// broker at a time. While authentication is enforced, plaintext connections are accepted
        /// only from the broker's own system user and root, unless `insecure` is set.
        pub accept_plaintext: bool = false;
        /// When `tls` is set, still connects to other brokers in plaintext. Use this until all
        /// brokers have `tls` set.
        pub connect_plaintext: bool = false;
        /// Maximum number of open connections. Further connections are closed. Each other broker
        /// needs two connections, or three if that broker has a `server.web` listener.
        pub max_connections: usize = 256, in 1..=1 << 20;
    }
}

settings! {
    /// The listener for probes.
    pub struct HttpListenerConfig {
        /// IP address and port to listen on. Port 0 selects any free port.
        pub address: String = "127.0.0.1:7412".to_owned();
        /// Accepts only TLS connections. Certificates are configured in `server.tls`.
        pub tls: bool = false;
        /// File with the bearer token that is required to read the metrics and the health findings
        /// in `/readyz`. If empty, no token is required, but while authentication is enforced only
        /// the broker's system user and root can read the metrics and findings.
        pub token_file: PathBuf = PathBuf::new();
        /// Allows this listener, and no other, to use a non-loopback address without TLS and a
        /// token. If no token is set, anyone can then read the metrics, even while authentication
        /// is enforced.
        pub insecure: bool = false;
        /// Maximum number of open connections. Further connections are closed. Health probes need
        /// only a few.
        pub max_connections: usize = 64, in 1..=1 << 20;
    }
}

/// What an address to listen at must be.
const SOCKET_ADDRESS: &str =
    "an IP address and a port, such as 127.0.0.1:7410 (port 0: any free one)";
/// What an address to tell clients must be.
const HOST_AND_PORT: &str = "empty, or a host and a port, such as broker-1.example.com:7410";

const NEEDS_CERTIFICATE: &str =
    "true, false; true only with `server.tls.certificate` and `server.tls.key`";
const NEEDS_PEER_CA: &str = "true, false; true only with `server.tls.certificate`, \
    `server.tls.key` and `server.tls.peer_ca`";

impl ServerConfig {
    pub(super) fn check(&self, check: &mut Check) {
        check_address(check, "server.client.address", &self.client.address);
        check_named(check, "server.client.named", &self.client.named);
        // Named listeners are further ones, so they need the first.
        if self.kafka.is_on() || !self.kafka.named.is_empty() {
            check_address(check, "server.kafka.address", &self.kafka.address);
        }
        check_named(check, "server.kafka.named", &self.kafka.named);
        check_address(check, "server.peer.address", &self.peer.address);
        check_address(check, "server.http.address", &self.http.address);
        for (key, advertised) in [
            ("server.client.advertised", &self.client.advertised),
            ("server.kafka.advertised", &self.kafka.advertised),
            ("server.peer.advertised", &self.peer.advertised),
        ] {
            check.that(
                key,
                format_args!("{advertised:?}"),
                advertised.is_empty() || split_host_port(advertised).is_some(),
                HOST_AND_PORT,
            );
        }
        advertised::check(self, check);
        self.web.check(&self.client, check);
        self.check_tls(check);
        self.http2.check(check);
    }

    fn check_tls(&self, check: &mut Check) {
        self.tls.check(check);
        check.that(
            "server.peer.connect_plaintext",
            self.peer.connect_plaintext,
            !self.peer.connect_plaintext || self.peer.accept_plaintext,
            "true, false; true only with `server.peer.accept_plaintext`",
        );
        let has_identity =
            !self.tls.certificate.as_os_str().is_empty() && !self.tls.key.as_os_str().is_empty();
        let has_peer_ca = !self.tls.peer_ca.as_os_str().is_empty();
        for (key, is_on, can_be) in [
            ("server.client.tls", self.client.tls, has_identity),
            (
                "server.peer.tls",
                self.peer.tls,
                has_identity && has_peer_ca,
            ),
            ("server.kafka.tls", self.kafka.tls, has_identity),
            ("server.http.tls", self.http.tls, has_identity),
            ("server.web.tls", self.web.tls, has_identity),
        ] {
            let needed = if key == "server.peer.tls" {
                NEEDS_PEER_CA
            } else {
                NEEDS_CERTIFICATE
            };
            check.that(key, is_on, !is_on || can_be, needed);
        }
    }
}

impl ServerConfig {
    /// The hosts that the first listeners of clients advertise, where they have TLS.
    #[must_use]
    pub fn hosts_advertised_with_tls(&self) -> Vec<String> {
        let (client, kafka) = (&self.client, &self.kafka);
        let client = client.tls.then_some([&client.advertised, &client.address]);
        let kafka = kafka.tls.then_some([&kafka.advertised, &kafka.address]);
        let host = |both: [&String; 2]| Some(both.iter().find_map(|it| split_host_port(it))?.0);
        client.into_iter().chain(kafka).filter_map(host).collect()
    }
}

impl ListenerConfig {
    /// The host and port advertised to clients, given the bound address.
    #[must_use]
    pub fn advertised_or(&self, bound: SocketAddr) -> (String, u16) {
        advertised_or(&self.advertised, bound)
    }

    /// The further listeners; empty if the value is invalid.
    #[must_use]
    pub fn named(&self) -> Vec<NamedListener> {
        named_listener::parse_all(&self.named).unwrap_or_default()
    }
}

impl KafkaListenerConfig {
    pub fn is_on(&self) -> bool {
        !self.address.is_empty()
    }

    /// All listeners for Kafka's clients, the one at `address` first.
    pub fn listeners(&self) -> Vec<NamedListener> {
        let first = self.address.parse().ok().map(|address| NamedListener {
            name: CLIENT_LISTENER.to_owned(),
            address,
            advertised: split_host_port(&self.advertised),
        });
        let named = named_listener::parse_all(&self.named).unwrap_or_default();
        let prefixed = |listener: NamedListener| NamedListener {
            name: [highwater_proto::KAFKA_LISTENER_PREFIX, &listener.name].concat(),
            ..listener
        };
        first.into_iter().chain(named).map(prefixed).collect()
    }
}

impl PeerListenerConfig {
    /// The host and port advertised to other brokers, given the bound address.
    #[must_use]
    pub fn advertised_or(&self, bound: SocketAddr) -> (String, u16) {
        advertised_or(&self.advertised, bound)
    }
}

fn advertised_or(advertised: &str, bound: SocketAddr) -> (String, u16) {
    advertised::or_bound(split_host_port(advertised), bound)
}

fn check_named(check: &mut Check, key: &'static str, text: &str) {
    let named = named_listener::parse_all(text);
    check.that(
        key,
        format_args!("{text:?}"),
        named.is_some(),
        NAMED_LISTENERS,
    );
}

pub(super) fn check_address(check: &mut Check, key: &'static str, text: &str) {
    let address = text.parse::<SocketAddr>();
    check.that(
        key,
        format_args!("{text:?}"),
        address.is_ok(),
        SOCKET_ADDRESS,
    );
}

pub(super) fn split_host_port(text: &str) -> Option<(String, u16)> {
    let (host, port) = text.rsplit_once(':')?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let port = port.parse().ok().filter(|port| *port != 0)?;
    (!host.is_empty()).then(|| (host.to_owned(), port))
}

/// What HTTP/2 allows (RFC 9113, 6.9.1).
const LARGEST_WINDOW_BYTES: u64 = (1 << 31) - 1;

settings! {
    /// HTTP/2 settings of the client listener.
    pub struct Http2Config {
        /// Bytes that a client may send on one stream before the broker has read them. The window
        /// has a fixed size. The default is large enough not to slow a produce stream on a 10
        /// Gbit/s link with 1 ms of latency.
        pub stream_window_bytes: u32 = 4 << 20, in 65_535..=LARGEST_WINDOW_BYTES;
        /// Bytes that a client may send on all streams of a connection together before the broker
        /// has read them. This bounds the unread data that one connection can make the broker hold.
        pub connection_window_bytes: u32 = 8 << 20;
        /// Maximum number of concurrent streams (requests) on one connection, so that a single
        /// client cannot monopolize a broker.
        pub max_concurrent_streams: u32 = 256, in 1..=1 << 16;
        /// Idle time before the broker sends a keepalive ping. The streams of a dead client stay
        /// open until then.
        pub keepalive_interval_ms: u32 = 20_000, in 100..=3_600_000;
        /// How long the broker waits for the response to a ping before it closes the connection.
        /// The default is long enough for a client's garbage collection pause.
        pub keepalive_timeout_ms: u32 = 20_000, in 100..=3_600_000;
        /// Maximum total size of a request's metadata (headers), as HTTP/2 counts it. Highwater
        /// clients send a few hundred bytes.
        pub max_metadata_bytes: u32 = 16 << 10, in 1024..=1 << 20;
    }
}

impl Http2Config {
    fn check(&self, check: &mut Check) {
        check.within(
            "server.http2.connection_window_bytes",
            self.connection_window_bytes,
            Bound::of("server.http2.stream_window_bytes", self.stream_window_bytes),
            LARGEST_WINDOW_BYTES,
        );
    }
}

settings! {
    /// The broker's own log, on stderr.
    pub struct LogConfig {
        /// Format of the log: human-readable lines (`text`) or JSON objects (`json`).
        pub format: LogFormat = LogFormat::Text;
        /// Lowest level to log: error, warn, info, debug or trace. Filter directives such as
        /// `info,highwater_broker::grpc=debug` are also accepted. Audit log lines are written at
        /// every level.
        pub level: String = "info".to_owned();
    }
}

/// Form of a line of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// One line of readable text for each event.
    Text,
    /// One JSON object a line.
    Json,
}

impl LogConfig {
    pub(super) fn check(&self, check: &mut Check) {
        check.that(
            "log.level",
            format_args!("{:?}", self.level),
            self.filter().is_ok(),
            "error, warn, info, debug, trace, or directives of `tracing`",
        );
    }

    pub fn read_level(&self) -> LogLevel {
        LogLevel::read(&self.level, &Self::default().level)
    }

    /// The log filter for [`level`](Self::level). A directive for the broker or one of its
    /// modules applies to the crates that they stand for, unless they have their own directive.
    /// Only a directive that names the audit log filters it.
    ///
    /// # Errors
    /// A directive is invalid.
    pub fn filter(&self) -> Result<EnvFilter, ParseError> {
        let level = self.read_level().directives;
        let crates: BTreeSet<_> = (MODULES.iter())
            .filter_map(|(_, target)| target.split("::").next())
            .collect_tree();
        let of_all = (crates.iter()).flat_map(|target| renamed("highwater_broker", target, &level));
        let of_one = MODULES.iter().flat_map(|(module, target)| {
            renamed(&format!("highwater_broker::{module}"), target, &level)
        });
        let renamed = of_all.chain(of_one);
        // Of two directives for the same target the later one holds.
        let audit = std::iter::once(format!("{AUDIT_TARGET}=info"));
        let directives: Vec<_> = audit.chain(renamed).chain([level.clone()]).collect();
        EnvFilter::try_new(directives.join(","))
    }
}

/// The target of the audit log's lines in the broker's own log.
pub const AUDIT_TARGET: &str = "audit";

/// The broker's modules as users name them, and the targets that their lines have.
const MODULES: &[(&str, &str)] = &[
    ("access", "highwater_net::access"),
    ("api_error", "highwater_cluster::api_error"),
    ("audit", "highwater_net::audit"),
    ("budget", "highwater_net::budget"),
    ("clients", "highwater_net::clients"),
    ("cluster", "highwater_cluster::cluster"),
    ("config", "highwater_config"),
    ("grpc", "highwater_grpc"),
    ("health", "highwater_net::health"),
    ("http", "highwater_http"),
    ("kafka", "highwater_kafka_server"),
    ("login", "highwater_net::login"),
    ("metrics", "highwater_net::metrics"),
    ("net", "highwater_net::net"),
    ("node", "highwater_node"),
    ("open_files", "highwater_net::open_files"),
    ("ops", "highwater_operations"),
    ("peer", "highwater_cluster::peer"),
    ("raft", "highwater_consensus"),
    ("replica", "highwater_machines"),
    ("service", "highwater_grpc"),
    ("service", "highwater_operations"),
    ("tls", "highwater_net::tls"),
    ("trusted_clock", "highwater_cluster::trusted_clock"),
    ("web", "highwater_web"),
];

/// The directives for `name`, as directives for `module`.
fn renamed(name: &str, module: &str, directives: &str) -> Vec<String> {
    let rename = |directive: &str| {
        let rest = directive.strip_prefix(name)?;
        let is_part = name.contains("::") && rest.starts_with("::");
        let is_module = rest.is_empty() || rest.starts_with('=');
        (is_module || is_part).then(|| format!("{module}{rest}"))
    };
    directives.split(',').filter_map(rename).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directives_hold_by_the_names_that_users_know() {
        let filter = |level: &str| {
            let level = level.to_owned();
            let config = LogConfig {
                level,
                ..LogConfig::default()
            };
            config.filter().unwrap().to_string()
        };
        let holds = |level, directive: &str| {
            let filter = filter(level);
            let found = filter.split(',').any(|found| found == directive);
            assert!(found, "{level} became {filter}");
        };
        holds("info,highwater_broker=debug", "highwater_consensus=debug");
        holds("info,highwater_broker=debug", "highwater_broker=debug");
        let narrower = "highwater_broker::raft=trace,highwater_broker=warn";
        holds(narrower, "highwater_consensus=trace");
        let part = "highwater_broker::raft::shard=debug";
        holds(part, "highwater_consensus::shard=debug");
        let own = "highwater_consensus=error,highwater_broker=debug";
        holds(own, "highwater_consensus=error");
        assert_eq!(filter("info"), "audit=info,info");
        for quiet in ["warn", "off", "highwater_broker=debug"] {
            holds(quiet, "audit=info");
        }
        assert_eq!(filter("info,audit=off"), "audit=off,info");
        let service = "highwater_broker::service=debug";
        holds(service, "highwater_grpc=debug");
        holds(service, "highwater_operations=debug");
        let kafka = "highwater_broker::kafka=debug,highwater_broker=warn";
        holds(kafka, "highwater_kafka_server=debug");
        holds(kafka, "highwater_net=warn");
        let outbox = "highwater_broker::peer::outbox=trace";
        holds(outbox, "highwater_cluster::peer::outbox=trace");
        let other = "highwater_broker::server=debug";
        assert_eq!(filter(other), format!("{other},audit=info"));
    }

    #[test]
    fn advertised_address_wins_over_the_bound_one() {
        let mut listener = ServerConfig::default().client;
        let bound = "127.0.0.1:40000".parse().unwrap();
        assert_eq!(
            listener.advertised_or(bound),
            ("127.0.0.1".to_owned(), 40000)
        );
        listener.advertised = "broker-1.example.com:7410".to_owned();
        assert_eq!(
            listener.advertised_or(bound),
            ("broker-1.example.com".to_owned(), 7410)
        );
        listener.advertised = "[::1]:7410".to_owned();
        assert_eq!(listener.advertised_or(bound), ("::1".to_owned(), 7410));
        listener.advertised = "nowhere".to_owned();
        assert_eq!(split_host_port(&listener.advertised), None);
    }
}
