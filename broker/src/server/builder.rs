//! The builder for an embedded broker: storage, ports and other settings.

use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::Arc;

use highwater_config::{Config, LiveConfig};
use highwater_consensus::Clock;
use highwater_node::Error;
use highwater_storage::fs::{Fs, MemoryFs, RealFs};

use super::Broker;

/// The default data capacity of an in-memory broker.
const DEFAULT_MEMORY_BYTES: u64 = 256 << 20;
/// The least memory that a broker can start in.
const MIN_MEMORY_BYTES: u64 = 16 << 20;
/// Divisors that derive the storage sizes from the memory limit.
const JOURNAL_FILE_PART: u64 = 64;
const CHECKPOINT_PART: u64 = 16;
const FLOOR_PART: u64 = 16;
const POOL_PART: u64 = 4;
/// Sizes are multiples of this.
const BLOCK_BYTES: u64 = 4096;

/// Builds a [`Broker`] embedded in another program, such as a test, a tool or `highwater dev`.
///
/// By default the data is in the directory `highwater-data`, clients connect to a free port of
/// 127.0.0.1, and there is no HTTP listener. No configuration file or environment variable is read.
#[derive(Debug)]
#[must_use = "nothing runs before `start`"]
pub struct BrokerBuilder {
    config: Config,
    disk: Disk,
    ports: Ports,
    clock: Clock,
}

/// Where the data is.
#[derive(Debug)]
enum Disk {
    /// In `data_dir`.
    Directory,
    Memory {
        bytes: u64,
    },
    Given(Arc<dyn Fs>),
}

/// Where it listens.
#[derive(Debug, Default)]
pub(super) struct Ports {
    pub(super) client: bool,
    pub(super) peer: bool,
    /// The listener for other brokers, where it was bound before.
    pub(super) bound_peer: Option<TcpListener>,
    pub(super) http: bool,
    /// Whether the data directory is a real one, which can hold a socket.
    pub(super) local: bool,
    /// The first listener for Kafka's clients, where it was bound before.
    pub(super) bound_kafka: Option<TcpListener>,
    /// The listener for the HTTP API and the console, where it was bound before.
    pub(super) bound_web: Option<TcpListener>,
}

impl BrokerBuilder {
    pub(super) fn new() -> Self {
        let mut config = Config::default();
        config.server.client.address = "127.0.0.1:0".to_owned();
        Self {
            config,
            disk: Disk::Directory,
            ports: Ports {
                client: true,
                ..Ports::default()
            },
            clock: Clock::default(),
        }
    }

    /// Exactly what the configuration says, listeners included.
    pub(super) fn of(config: Config) -> Self {
        Self {
            config,
            disk: Disk::Directory,
            ports: Ports {
                client: true,
                peer: true,
                http: true,
                ..Ports::default()
            },
            clock: Clock::default(),
        }
    }

    /// Stores the data in this directory, which is created if missing. Acknowledged writes survive
    /// a restart.
    pub fn data_dir(mut self, directory: impl Into<PathBuf>) -> Self {
        self.config.data_dir = directory.into();
        self.disk = Disk::Directory;
        self
    }

    /// Keeps the data in memory until the broker stops. See [`memory_limit`](Self::memory_limit).
    /// One thread owns all partitions unless [`configure`](Self::configure) changes that.
    pub fn in_memory(mut self) -> Self {
        self.config.shards.threads = 1;
        self.memory_limit(DEFAULT_MEMORY_BYTES)
    }

    /// Keeps the data in at most `bytes` of memory (default 256 MiB, minimum 16 MiB). Segments,
    /// journal and checkpoints count by file size; memory is allocated as bytes are written. At the
    /// limit, records are refused as on a full disk.
    pub fn memory_limit(mut self, bytes: u64) -> Self {
        let bytes = bytes.max(MIN_MEMORY_BYTES);
        let part = |part: u64| bytes / part / BLOCK_BYTES * BLOCK_BYTES;
        let storage = &mut self.config.storage;
        storage.journal_file_bytes = part(JOURNAL_FILE_PART).min(storage.journal_file_bytes);
        storage.reserve_bytes = 2 * storage.journal_file_bytes;
        storage.checkpoint_interval_bytes = part(CHECKPOINT_PART);
        storage.min_free_bytes = part(FLOOR_PART);
        storage.pool_bytes = part(POOL_PART);
        self.config.data_dir = PathBuf::from("memory");
        self.disk = Disk::Memory { bytes };
        self
    }

    /// Stores the data on this file system, for testing disk behaviour.
    pub fn file_system(mut self, fs: Arc<dyn Fs>) -> Self {
        self.disk = Disk::Given(fs);
        self
    }

    /// Reads the time from this clock, for testing clock errors and long time spans.
    pub fn clock(mut self, clock: Clock) -> Self {
        self.clock = clock;
        self
    }

    /// Listens for clients at this IP address and port.
    pub fn address(mut self, address: impl ToString) -> Self {
        self.config.server.client.address = address.to_string();
        self.ports.client = true;
        self
    }

    /// Listens for Kafka's clients at this IP address and port.
    pub fn kafka_address(mut self, address: impl ToString) -> Self {
        self.config.server.kafka.address = address.to_string();
        self.ports.bound_kafka = None;
        self
    }

    /// Listens for Kafka's clients with `listener`, which is bound already.
    pub fn kafka_listener(mut self, listener: TcpListener) -> Self {
        self.ports.bound_kafka = Some(listener);
        self
    }

    /// Serves the HTTP API and the console at this IP address and port.
    pub fn web_address(mut self, address: impl ToString) -> Self {
        self.config.server.web.address = address.to_string();
        self.ports.bound_web = None;
        self
    }

    /// Serves the HTTP API and the console with `listener`, which is bound already.
    pub fn web_listener(mut self, listener: TcpListener) -> Self {
        self.ports.bound_web = Some(listener);
        self
    }

    /// Listens for probes at this IP address and port.
    pub fn http_address(mut self, address: impl ToString) -> Self {
        self.config.server.http.address = address.to_string();
        self.ports.http = true;
        self
    }

    /// Sets the broker id: at least 1, and unique within the cluster.
    pub fn broker_id(mut self, id: u32) -> Self {
        self.config.broker_id = id;
        self
    }

    /// Listens for the other brokers of its cluster at this IP address and port.
    pub fn peer_address(mut self, address: impl ToString) -> Self {
        self.config.server.peer.address = address.to_string();
        self.ports.peer = true;
        self.ports.bound_peer = None;
        self
    }

    /// Listens for peers on an already bound `listener`. Binding the listeners of all brokers first
    /// lets you pass their addresses to [`seeds`](Self::seeds) without another program taking a
    /// port in between.
    ///
    /// ```
    /// use std::net::TcpListener;
    ///
    /// use highwater_broker::Broker;
    ///
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let listeners = [TcpListener::bind("127.0.0.1:0")?, TcpListener::bind("127.0.0.1:0")?];
    /// let seeds = format!("1@{},2@{}", listeners[0].local_addr()?, listeners[1].local_addr()?);
    /// let brokers = (1..).zip(listeners).map(|(id, listener)| {
    ///     let broker = Broker::builder().in_memory().broker_id(id);
    ///     broker.peer_listener(listener).seeds(&seeds).start()
    /// });
    /// let brokers = futures::future::try_join_all(brokers).await?;
    /// # futures::future::join_all(brokers.into_iter().map(Broker::shutdown)).await;
    /// # Ok(())
    /// # }
    /// ```
    pub fn peer_listener(mut self, listener: TcpListener) -> Self {
        self.ports.bound_peer = Some(listener);
        self.ports.peer = true;
        self
    }

    /// The brokers that found the cluster, as in the key `cluster.seeds`.
    pub fn seeds(mut self, seeds: impl ToString) -> Self {
        self.config.cluster.seeds = seeds.to_string();
        self
    }

    /// Opens no port at all: clients reach the broker by its [`Connector`](crate::Connector) only.
    pub fn without_ports(mut self) -> Self {
        self.ports = Ports::default();
        self.config.server.kafka.address.clear();
        self.config.server.web.address.clear();
        self
    }

    /// Changes any other key of the configuration.
    pub fn configure(mut self, change: impl FnOnce(&mut Config)) -> Self {
        change(&mut self.config);
        self
    }

    /// Starts the broker and returns when it serves clients. Needs a Tokio runtime with time and
    /// I/O.
    ///
    /// # Errors
    /// Why the start failed and how to fix it.
    pub async fn start(mut self) -> Result<Broker, Error> {
        if let Some(listener) = &self.ports.bound_peer {
            let address = listener.local_addr().map_err(Error::Listen)?;
            self.config.server.peer.address = address.to_string();
        }
        if let Some(listener) = &self.ports.bound_kafka {
            let address = listener.local_addr().map_err(Error::Listen)?;
            self.config.server.kafka.address = address.to_string();
        }
        if let Some(listener) = &self.ports.bound_web {
            let address = listener.local_addr().map_err(Error::Listen)?;
            self.config.server.web.address = address.to_string();
        }
        self.config.validate()?;
        let live = LiveConfig::of_program(self.config.clone());
        self.start_live(live).await
    }

    /// Starts with `live`, which begins with this builder's configuration.
    pub(super) async fn start_live(mut self, live: LiveConfig) -> Result<Broker, Error> {
        self.ports.local = matches!(self.disk, Disk::Directory);
        let fs: Arc<dyn Fs> = match self.disk {
            Disk::Directory => {
                let directory = &self.config.data_dir;
                if self.config.auth.is_on() {
                    highwater_net::health::close_if_empty(directory);
                }
                let fs = RealFs::new(directory).map_err(|error| Error::Open {
                    data_dir: directory.display().to_string(),
                    source: error.into(),
                })?;
                Arc::new(fs)
            }
            Disk::Memory { bytes } => Arc::new(MemoryFs::new(bytes)),
            Disk::Given(fs) => fs,
        };
        Broker::start_with(live, self.ports, fs, self.clock).await
    }
}
