//! The entry point: a connection to a cluster, which creates producers, consumers and admins.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::Stream;
use highwater_proto::boxed;
use highwater_proto::rpc::Connector;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::BroadcastStream;
use tonic::transport::Uri;
use tower::Service;

use crate::cluster::{Cluster, Settings, current_runtime};
use crate::credentials::Credentials;
use crate::{
    Admin, ConsumerBuilder, Error, Event, Health, ProducerBuilder, QueueBuilder, Search,
    Statistics, Tls, address,
};

/// A connection to a cluster, from which producers, consumers and admins are made. Clones share the
/// connection.
///
/// One client per process is enough. Everything made from it shares its metadata and its network
/// connections, except that each producer has its own. It opens further connections as they fill.
///
/// A client can be used on any Tokio runtime, and can outlive them. Producers and consumers belong
/// to the runtime that built them, and return [`Error::Closed`] once it has ended.
#[derive(Clone)]
pub struct Client {
    pub(crate) cluster: Arc<Cluster>,
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client").finish_non_exhaustive()
    }
}

impl Client {
    /// Connects to a cluster. `addresses` names one or more of its brokers, as `host:port`
    /// separated by commas; the client finds the others through them.
    ///
    /// # Errors
    /// [`Error::Connect`] if none of the addresses can be reached, or [`Error::Config`] if one of
    /// them is malformed as well. [`ClientBuilder::wait_up_to`] waits for a broker to start.
    pub async fn connect(addresses: &str) -> Result<Self, Error> {
        Self::builder().connect(addresses).await
    }

    /// Connects with other settings than [`Client::connect`]: timeouts, TLS, or a connector.
    pub fn builder() -> ClientBuilder {
        ClientBuilder {
            settings: Settings::default(),
            wait: Duration::ZERO,
        }
    }

    /// Makes a producer, which sends records.
    pub fn producer(&self) -> ProducerBuilder {
        ProducerBuilder::new(Arc::clone(&self.cluster))
    }

    /// Makes a consumer, which reads partitions or, with [`ConsumerBuilder::group`], as a member of
    /// a consumer group.
    pub fn consumer(&self) -> ConsumerBuilder {
        ConsumerBuilder::new(Arc::clone(&self.cluster))
    }

    /// Makes a worker of the share group `group`, which takes single records and acknowledges each.
    pub fn queue(&self, group: &str) -> QueueBuilder {
        QueueBuilder::new(Arc::clone(&self.cluster), group)
    }

    /// Makes a search for the records of one partition that have a key or meet a condition.
    pub fn search(&self, topic: &str, partition: u32) -> Search {
        Search::new(Arc::clone(&self.cluster), topic, partition)
    }

    /// Manages topics, consumer groups and brokers.
    #[must_use]
    pub fn admin(&self) -> Admin {
        Admin::new(Arc::clone(&self.cluster))
    }

    /// The problems that currently stall this client's producers and consumers, for a health probe.
    /// This makes no request, so an idle client does not notice a lost broker.
    #[must_use]
    pub fn health(&self) -> Health {
        self.cluster.monitor.health()
    }

    /// Problems as they begin and end, from this call on. They are logged with `tracing` as well.
    /// A reader that falls 256 events behind misses the oldest.
    ///
    /// ```no_run
    /// # async fn example(client: highwater_client::Client) {
    /// use futures::StreamExt;
    ///
    /// let mut events = client.events();
    /// while let Some(event) = events.next().await {
    ///     if let highwater_client::Event::Problem(problem) = event {
    ///         eprintln!("{problem}");
    ///     }
    /// }
    /// # }
    /// ```
    pub fn events(&self) -> impl Stream<Item = Event> + Send + Unpin + use<> {
        BroadcastStream::new(self.cluster.monitor.subscribe()).filter_map(Result::ok)
    }

    /// Counters for a metrics endpoint. For lag, see [`Consumer::lag`](crate::Consumer::lag) and
    /// [`GroupConsumer::lag`](crate::GroupConsumer::lag).
    #[must_use]
    pub fn statistics(&self) -> Statistics {
        self.cluster.monitor.statistics()
    }
}

/// Settings of a [`Client`].
#[derive(Clone, Debug)]
#[must_use]
pub struct ClientBuilder {
    settings: Settings,
    wait: Duration,
}

impl ClientBuilder {
    /// The timeout for connecting, from the DNS lookup through the TLS handshake; 5 s unless set.
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.settings.connect_timeout = timeout;
        self
    }

    /// The name by which brokers list this client and find its quotas. Characters other than
    /// printable ASCII become `_`.
    pub fn client_id(mut self, id: &str) -> Self {
        let printable = id.replace(|c| !(' '..='~').contains(&c), "_");
        self.settings.client_id = printable.parse().ok();
        self
    }

    /// How long a request may take, including connecting and retries; 30 s unless set.
    pub fn request_timeout(mut self, timeout: Duration) -> Self {
        self.settings.request_timeout = timeout;
        self
    }

    /// Makes [`ClientBuilder::connect`] try again for this long while no broker can be reached, for
    /// a program that may start before its broker. Unless set, it tries each address once.
    pub fn wait_up_to(mut self, time: Duration) -> Self {
        self.wait = time;
        self
    }

    /// Makes connections with TLS.
    pub fn tls(mut self, tls: Tls) -> Self {
        self.settings.tls = Some(tls);
        self
    }

    /// Logs in with a password or with tokens.
    pub fn credentials(mut self, credentials: Credentials) -> Self {
        self.settings.credentials = Some(credentials);
        self
    }

    /// Connects to the socket in the data directory of a broker that has logins, whatever address
    /// is given to [`connect`](Self::connect). The broker's own user and root are administrators
    /// there. Calls that need another broker fail with `BROKER_NOT_AVAILABLE`.
    #[cfg(unix)]
    pub fn local_socket(self, data_dir: impl AsRef<std::path::Path>) -> Self {
        let path = data_dir.as_ref().join(highwater_auth::LOCAL_SOCKET);
        self.connector(tower::service_fn(move |_: Uri| {
            let connecting = tokio::net::UnixStream::connect(path.clone());
            async { connecting.await.map(hyper_util::rt::TokioIo::new) }
        }))
    }

    /// Makes connections by `connector` instead of over TCP: a `tower` service from the address of
    /// a broker, as `http://HOST:PORT`, to a connection. With the connector of a broker that is
    /// embedded in the same program no port is needed; a proxy or a Unix socket is reached the same
    /// way.
    pub fn connector<C>(mut self, connector: C) -> Self
    where
        C: Service<Uri> + Clone + Send + Sync + 'static,
        C::Response: hyper::rt::Read + hyper::rt::Write + Send + Unpin + 'static,
        C::Future: Send + 'static,
        C::Error: Send,
        Box<dyn std::error::Error + Send + Sync>: From<C::Error>,
    {
        self.settings.connector = Some(Connector::new(connector));
        self
    }

    /// Makes calls through `shortcut` where it offers a way. A client with credentials does not use
    /// it, because a login belongs to a connection.
    #[cfg(feature = "tools")]
    pub fn shortcut(mut self, shortcut: Arc<dyn crate::Shortcut>) -> Self {
        self.settings.shortcut = Some(shortcut);
        self
    }

    /// Connects; see [`Client::connect`].
    ///
    /// # Errors
    /// [`Error::Connect`] when none of the addresses can be reached; [`Error::Config`] when
    /// certificates cannot be used.
    #[boxed]
    pub async fn connect(self, addresses: &str) -> Result<Client, Error> {
        if let Some(tls) = &self.settings.tls {
            tls.check()?;
        }
        current_runtime()?;
        let bootstrap = address::split(addresses)?;
        let cluster = Cluster::new(bootstrap.clone(), self.settings);
        let (began_at, mut failures) = (Instant::now(), 0);
        while let Err(error) = cluster.refresh(&[]).await {
            if !cluster.monitor.health().is_ok() && !matches!(error, Error::Tls { .. }) {
                bootstrap.iter().try_for_each(|one| address::check(one))?;
            }
            let left = self.wait.saturating_sub(began_at.elapsed());
            if left.is_zero() || !error.is_retriable() {
                return Err(error);
            }
            failures += 1;
            let wait = cluster
                .settings
                .backoff
                .wait(failures, crate::random::number());
            tokio::time::sleep(wait.min(left)).await;
        }
        Ok(Client {
            cluster: Arc::new(cluster),
        })
    }
}
