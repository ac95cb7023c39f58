//! A running broker: its node, its listeners and its shutdown.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use highwater_auth::Secret;
use highwater_config::{Config, LiveConfig};
use highwater_consensus::Clock;
use highwater_controller as controller;
use highwater_http::Pages;
use highwater_kafka_server as kafka;
use highwater_net::audit::Audit;
use highwater_net::health::Readiness;
use highwater_net::metrics::{Catalog, Metrics};
use highwater_net::schema::Schema;
use highwater_net::tls::Tls;
use highwater_net::{Listener, Owners};
use highwater_node::{Error, Node};
use highwater_proto::BrokerId;
use highwater_proto::task::{join_all, spawn};
use highwater_storage::Identity;
use highwater_storage::fs::Fs;
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;
use tracing::{info, warn};

use super::administrators::FirstAdmin;
use super::builder::{BrokerBuilder, Ports};
use super::connector::Connector;
use super::listeners::{self, Listeners};
use super::opening::{Opening, unless_aborted};

/// How long a shutdown waits for the last user of the data directory.
const RELEASE_LIMIT: Duration = Duration::from_secs(30);
const RELEASE_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Where a broker listens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Addresses {
    /// gRPC for clients; `None` for a broker without ports.
    pub client: Option<SocketAddr>,
    /// gRPC for other brokers; `None` when it is off.
    pub peer: Option<SocketAddr>,
    /// HTTP for probes and metrics; `None` when it is off.
    pub http: Option<SocketAddr>,
}

/// A running broker.
///
/// [`Broker::shutdown`] stops it and waits until it has stopped. Dropping it stops it without
/// waiting: requests in flight are aborted, and threads, memory and the data directory are released
/// soon after. Acknowledged writes are safe in both cases.
pub struct Broker {
    address: String,
    addresses: Addresses,
    named: Vec<(String, SocketAddr)>,
    kafka_address: Option<SocketAddr>,
    web_address: Option<SocketAddr>,
    connector: Connector,
    node: Node,
    readiness: Readiness,
    health: HealthReporter,
    /// Ends streams and closes the listeners.
    stop: DropGuard,
    /// Aborts the remaining tasks.
    abort: DropGuard,
    servers: Vec<JoinHandle<()>>,
    web: JoinHandle<()>,
    stop_web: CancellationToken,
    grace: Duration,
    #[cfg(test)]
    routes: highwater_net::Methods,
}

impl Broker {
    /// Returns a builder for a broker embedded in another program.
    pub fn builder() -> BrokerBuilder {
        BrokerBuilder::new()
    }

    /// Starts a broker that listens as the configuration says, and returns when it serves clients.
    /// Needs a Tokio runtime with time and I/O.
    ///
    /// # Errors
    /// Why the start failed and how to fix it.
    pub async fn start(config: Config) -> Result<Self, Error> {
        BrokerBuilder::of(config).start().await
    }

    /// Starts a broker on `fs` with a valid configuration. Boxed, so that the server is compiled
    /// in this crate only, instead of again in each program that embeds it.
    pub(super) fn start_with(
        config: LiveConfig,
        ports: Ports,
        fs: Arc<dyn Fs>,
        clock: Clock,
    ) -> BoxFuture<'static, Result<Self, Error>> {
        Box::pin(Self::assemble(config, ports, fs, clock))
    }

    async fn assemble(
        live: LiveConfig,
        ports: Ports,
        fs: Arc<dyn Fs>,
        clock: Clock,
    ) -> Result<Self, Error> {
        let config = live.get();
        let (stop, abort) = (CancellationToken::new(), CancellationToken::new());
        // A failed or cancelled start stops the tasks that it spawned.
        let (stop_guard, abort_guard) = (stop.clone().drop_guard(), abort.clone().drop_guard());
        let (connector, incoming) = Connector::new();
        let mut listeners = Listeners::open(&config, ports, incoming, &abort).await?;
        let readiness = Readiness::default();
        let (schema, metrics, pages) = metrics_and_pages(&config, &readiness)?;
        let audit = open_audit(&config, &clock, &metrics)?;
        listeners.guard_peers(&config, &audit).await?;
        let mut servers =
            begin_serving(listeners.http, listeners.tls.clone(), &pages, &stop, &abort);
        let describe = |identity: &Identity| entry(&config, identity, listeners.advertised);
        let node = Node::start(
            &live,
            fs,
            clock.clone(),
            &metrics,
            listeners.peer,
            &readiness,
            Box::new(describe),
        )
        .await;
        let node = match node {
            Ok(node) => node,
            Err(error) => {
                stop.cancel();
                join_all(servers).await;
                return Err(error);
            }
        };
        let opening = Opening {
            config: &config,
            node: &node,
            first_admin: FirstAdmin::read(&config, &node.cluster.image())?,
            metrics,
            audit,
            schema,
            clock,
            readiness: &readiness,
            pages: &pages,
            stop: &stop,
            abort: &abort,
        };
        let open = opening
            .open(listeners.clients, listeners.connections, listeners.tls)
            .await;
        servers.extend(open.servers);
        readiness.set(true);
        let broker = Self {
            address: listeners::address(&config, listeners.addresses),
            addresses: listeners.addresses,
            named: listeners.named,
            kafka_address: listeners.kafka_address,
            web_address: listeners.web_address,
            connector,
            node,
            readiness,
            health: open.health,
            stop: stop_guard,
            abort: abort_guard,
            servers,
            web: open.web,
            stop_web: open.stop_web,
            grace: Duration::from_millis(u64::from(config.server.shutdown_grace_ms)),
            #[cfg(test)]
            routes: open.routes,
        };
        Ok(broker.announced(&config))
    }

    fn announced(self, config: &Config) -> Self {
        info!(
            client = self.address,
            kafka = self.kafka_address.map(tracing::field::display),
            peer = self.addresses.peer.map(tracing::field::display),
            http = self.addresses.http.map(tracing::field::display),
            web = self.web_address.map(tracing::field::display),
            broker_id = config.broker_id,
            version = env!("CARGO_PKG_VERSION"),
            "broker is ready"
        );
        self
    }

    /// The partitions that are here.
    #[cfg(test)]
    pub(crate) fn hosted(&self) -> &highwater_machines::Hosted {
        &self.node.hosted
    }

    /// What it knows of the cluster.
    #[cfg(test)]
    pub(super) fn cluster(&self) -> &Arc<controller::ClusterView> {
        &self.node.cluster
    }

    #[cfg(test)]
    pub(crate) fn transaction_steps(&self) -> highwater_cluster::TransactionSteps {
        self.node.transaction_steps.clone()
    }

    /// Its services without the gate before them.
    #[cfg(test)]
    pub(super) fn routes(&self) -> &highwater_net::Methods {
        &self.routes
    }

    /// Where it listens.
    #[must_use]
    pub fn addresses(&self) -> Addresses {
        self.addresses
    }

    /// The address of the additional client listener `name` (`server.client.named`).
    #[must_use]
    pub fn named_address(&self, name: &str) -> Option<SocketAddr> {
        let mut named = self.named.iter();
        named.find(|(one, _)| one == name).map(|(_, bound)| *bound)
    }

    /// Where it listens for Kafka's clients: their `bootstrap.servers`.
    #[must_use]
    pub fn kafka_address(&self) -> Option<SocketAddr> {
        self.kafka_address
    }

    /// Where it serves the HTTP API and the console.
    #[must_use]
    pub fn web_address(&self) -> Option<SocketAddr> {
        self.web_address
    }

    /// What clients connect to, `HOST:PORT`. For a broker without ports it is a name that only
    /// clients with its
    /// [`connector`](Self::connector) reach.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Connects to this broker without a port.
    #[must_use]
    pub fn connector(&self) -> Connector {
        self.connector.clone()
    }

    /// Waits until the cluster has removed this broker, which was decommissioned or replaced. It
    /// has nothing to do from then on: shut it down.
    pub async fn removed(&self) {
        self.node.removed().await;
    }

    /// Waits until another process has taken this broker's place, and returns its address.
    pub(super) async fn displaced(&self) -> String {
        self.node.displaced().await
    }

    /// Shuts down gracefully. Transfers leaderships first, so that clients are redirected while
    /// they are still served. Then stops accepting, answers requests in flight, ends streams, stops
    /// the shards, writes a final checkpoint and releases the data directory.
    pub async fn shutdown(self) {
        info!("broker is stopping");
        let lock = self.node.health.store().watch_lock();
        self.end().await;
        // A cancelled task may have left work on a blocking thread, which still uses the store.
        let released = async {
            while !lock.is_released() {
                tokio::time::sleep(RELEASE_POLL_INTERVAL).await;
            }
        };
        if tokio::time::timeout(RELEASE_LIMIT, released).await.is_err() {
            warn!("the data directory stays locked until work on the disk has ended");
        }
        info!("broker has stopped");
    }

    async fn end(mut self) {
        self.readiness.set(false);
        highwater_grpc::report_health(&self.health, ServingStatus::NotServing).await;
        self.node.hand_over().await;
        let deadline = tokio::time::Instant::now() + self.grace;
        let watching = self.servers.pop();
        // The web listener is a client of the gRPC services, and needs them to finish its requests.
        self.stop_web.cancel();
        let web_ended = tokio::time::timeout(self.grace / 2, &mut self.web).await;
        if web_ended.is_err() {
            self.servers.push(self.web);
        }
        self.stop.token().cancel();
        let ending = join_all(self.servers);
        let mut ending = std::pin::pin!(ending);
        if tokio::time::timeout_at(deadline, &mut ending)
            .await
            .is_err()
        {
            warn!("some requests did not end in time and are cut off (server.shutdown_grace_ms)");
            self.abort.token().cancel();
            ending.await;
        }
        self.abort.token().cancel();
        if let Some(watching) = watching {
            drop(watching.await);
        }
        self.node.stop().await;
    }
}

/// Builds the gRPC schema, metrics and HTTP pages. Kafka APIs are numbered after the gRPC methods.
fn metrics_and_pages(
    config: &Config,
    readiness: &Readiness,
) -> Result<(Schema, Arc<Metrics>, Arc<Pages>), Error> {
    let schema = Schema::for_clients();
    let mut names = schema.method_names().to_vec();
    names.extend(kafka::method_names());
    let mut catalog = Catalog::default();
    let metrics = Arc::new(Metrics::new(&mut catalog, &names));
    let file = &config.server.http.token_file;
    let token = (!file.as_os_str().is_empty()).then(|| Secret::read_private(file));
    let token = token
        .transpose()
        .map_err(|error| Error::file("server.http.token_file", file, error))?;
    let owners = Owners::of_metrics(config);
    let pages = Pages::new(readiness.clone(), catalog, token.as_ref(), owners);
    Ok((schema, metrics, Arc::new(pages)))
}

fn open_audit(config: &Config, clock: &Clock, metrics: &Metrics) -> Result<Audit, Error> {
    let (file, dropped) = (&config.audit.file, metrics.logins.audit_dropped.clone());
    Audit::open(file, config.audit.allowed, clock.clone(), dropped)
        .map_err(|error| Error::file("audit.file", file, error))
}

/// This broker's entry in the cluster.
fn entry(
    config: &Config,
    identity: &Identity,
    listeners: Vec<controller::Listener>,
) -> controller::Registration {
    controller::Registration {
        id: BrokerId(config.broker_id),
        incarnation_id: identity.incarnation,
        listeners,
        rack: (!config.rack.is_empty()).then(|| config.rack.clone()),
        start: controller::Start::default(),
        lost_controller_replica: None,
        is_set_back: false,
    }
}

/// Serves probes and reloads certificates during startup already: the broker waits for other
/// brokers, and may need a new certificate to reach them.
fn begin_serving(
    http: Option<Listener>,
    tls: Option<Tls>,
    pages: &Arc<Pages>,
    stop: &CancellationToken,
    abort: &CancellationToken,
) -> Vec<JoinHandle<()>> {
    let probes = http.map(|http| {
        let probes = highwater_http::serve(http, Arc::clone(pages), stop.clone());
        spawn(unless_aborted(abort.clone(), probes))
    });
    let watching = tls.map(|tls| spawn(tls.watch(stop.clone())));
    probes.into_iter().chain(watching).collect()
}

#[cfg(test)]
mod tests {
    use highwater_consensus::ShardOperation;
    use highwater_controller::{CONTROLLER_GROUP, FOUNDING_REPLICA};
    use highwater_proto::FindingReason;

    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_controller_that_fails_while_it_runs_is_told_of_with_what_to_do() {
        let broker = Broker::builder().in_memory().start().await.unwrap();
        let failing = ShardOperation::Fail {
            replica: FOUNDING_REPLICA,
            reason: "for a test".to_owned(),
        };
        let node = &broker.node;
        node.shards.operate(CONTROLLER_GROUP, failing).unwrap();
        let told = async {
            loop {
                let mut findings = node.health.findings().into_iter();
                if let Some(told) =
                    findings.find(|one| one.reason == FindingReason::ControllerFailed)
                {
                    return told;
                }
                tokio::task::yield_now().await;
            }
        };
        let told = tokio::time::timeout(Duration::from_secs(60), told).await;
        let told = told.unwrap().message;
        assert!(told.contains("Restart the broker"), "{told}");
        broker.shutdown().await;
    }

    #[tokio::test]
    async fn a_shutdown_waits_for_the_last_user_of_the_data_directory() {
        let builder = Broker::builder().in_memory().without_ports();
        let broker = builder.start().await.unwrap();
        let user = Arc::clone(&broker.node.health);
        let shutdown = tokio::spawn(broker.shutdown());
        while Arc::strong_count(&user) > 1 {
            tokio::task::yield_now().await;
        }
        assert!(!shutdown.is_finished());
        drop(user);
        shutdown.await.unwrap();
    }
}
