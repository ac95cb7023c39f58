//! The gauges that are read at scrape time, one file for each section of the page.

mod cluster;
mod connections;
mod disk;
mod groups;
mod health;
mod queues;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use highwater_cluster::Partitions;
use highwater_cluster::peer::Peers;
use highwater_cluster::trusted_clock::TrustedClock;
use highwater_consensus::Shards;
use highwater_machines::GroupMachine;
use highwater_net::budget::Budget;
use highwater_net::health::{Health, Readiness};
use highwater_net::metrics::{Catalog, Metrics};
use highwater_net::tls::Tls;
use highwater_net::{Connections, ListenerName};
use prometheus::IntCounter;

use self::cluster::ClusterLevels;
use self::connections::ConnectionLevels;
use self::disk::DiskLevels;
use self::groups::GroupLevels;
use self::health::HealthLevels;
use self::queues::QueueLevels;

/// Where levels are read. Complete once the broker has started.
pub struct Sources {
    pub readiness: Readiness,
    pub metrics: Arc<Metrics>,
    pub budget: Budget,
    pub partitions: Partitions,
    pub health: Arc<Health>,
    pub shards: Shards<GroupMachine>,
    pub peers: Peers,
    pub clock: Arc<TrustedClock>,
    /// Whether the replicas here have been in sync since the start. Begins as false.
    pub has_caught_up: AtomicBool,
    /// By the listener's name.
    pub connections: Vec<(ListenerName, Connections)>,
    pub tls: Option<Tls>,
}

impl Sources {
    pub(super) fn is_ready(&self) -> bool {
        self.readiness.is_ready() && self.catching_up() == 0
    }

    /// The number of replicas that have yet to catch up after the start. Once it was 0 it stays
    /// so: a broker that falls behind later still serves what it leads.
    pub(crate) fn catching_up(&self) -> usize {
        if self.has_caught_up.load(Ordering::Relaxed) {
            return 0;
        }
        let behind = self.partitions.catching_up();
        self.has_caught_up.fetch_or(behind == 0, Ordering::Relaxed);
        behind
    }
}

/// The metrics that are set from [`Sources`].
#[derive(Debug)]
pub(super) struct Levels {
    health: HealthLevels,
    disk: DiskLevels,
    cluster: ClusterLevels,
    groups: GroupLevels,
    queues: QueueLevels,
    connections: ConnectionLevels,
}

impl Levels {
    pub(super) fn new(catalog: &mut Catalog) -> Self {
        Self {
            health: HealthLevels::new(catalog),
            disk: DiskLevels::new(catalog),
            cluster: ClusterLevels::new(catalog),
            groups: GroupLevels::new(catalog),
            queues: QueueLevels::new(catalog),
            connections: ConnectionLevels::new(catalog),
        }
    }

    pub(super) fn set_ready(&self, ready: bool) {
        self.health.set_ready(ready);
    }

    pub(super) fn read(&self, sources: &Sources) {
        let hosted = sources.partitions.hosted.load();
        let redundancy = sources.partitions.redundancy();
        self.health.read(sources, &redundancy);
        self.disk.read(sources, &hosted);
        self.cluster.read(&sources.partitions, &redundancy);
        self.groups.read(&hosted);
        self.queues.read(sources);
        self.connections.read(sources);
    }
}

/// Advances a counter to a value counted elsewhere.
fn follow(counter: &IntCounter, counted: u64) {
    counter.inc_by(counted.saturating_sub(counter.get()));
}

fn level(value: impl TryInto<i64>) -> i64 {
    value.try_into().unwrap_or(i64::MAX)
}
