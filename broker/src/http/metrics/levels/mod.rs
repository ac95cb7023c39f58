//! The gauges that are read at scrape time, one file for each section of the page.

mod cluster;
mod connections;
mod disk;
mod groups;
mod health;
mod queues;

use std::sync::Arc;

use prometheus::IntCounter;

use self::cluster::ClusterLevels;
use self::connections::ConnectionLevels;
use self::disk::DiskLevels;
use self::groups::GroupLevels;
use self::health::HealthLevels;
use self::queues::QueueLevels;
use crate::budget::Budget;
use crate::cluster::Partitions;
use crate::health::{Health, Readiness};
use crate::metrics::{Catalog, Metrics};
use crate::net::{Connections, ListenerName};
use crate::raft::Shards;
use crate::replica::GroupMachine;
use crate::tls::Tls;

/// Where levels are read. Complete once the broker has started.
pub(crate) struct Sources {
    pub(crate) readiness: Readiness,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) budget: Budget,
    pub(crate) partitions: Partitions,
    pub(crate) health: Arc<Health>,
    pub(crate) shards: Shards<GroupMachine>,
    /// By the listener's name.
    pub(crate) connections: Vec<(ListenerName, Connections)>,
    pub(crate) tls: Option<Tls>,
}

impl Sources {
    pub(super) fn is_ready(&self) -> bool {
        self.readiness.is_ready()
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
        self.health.read(&sources.health);
        self.disk.read(sources, &hosted);
        self.cluster.read(&sources.partitions);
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
