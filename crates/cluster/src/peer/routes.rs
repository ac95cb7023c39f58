//! Which broker holds a replica, and where each broker is reached.
//!
//! The cluster's image has both. Until a broker has an image, it uses the addresses that it was
//! given, and learns the location of controller replicas from their messages.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt;
use std::sync::{PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use highwater_config::Seed;
use highwater_consensus::{GroupId, ReplicaId};
use highwater_controller::{Broker, ClusterImage, Delta, Listener, Topic};
use highwater_proto::{BrokerId, CollectTree as _};
use tokio::sync::watch;
use uuid::Uuid;

/// Name of the listener that brokers use.
pub const PEER_LISTENER: &str = "peer";

/// Maximum replicas of the controller group that are learned from messages rather than from an
/// image. Only a sender that is not a broker exceeds it.
const MAX_LEARNED: usize = 1024;

/// Where a broker listens for others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// A name or an IP address.
    pub host: String,
    /// Port.
    pub port: u16,
}

/// Replicas and brokers, as far as they are known here.
#[derive(Debug)]
pub struct Routes {
    me: BrokerId,
    table: RwLock<Table>,
    /// Counts the changes of addresses.
    addresses_changed: watch::Sender<u64>,
}

/// See [`Routes`].
#[derive(Debug, Default)]
pub(super) struct Table {
    replicas: HashMap<ReplicaId, BrokerId>,
    /// Replicas of the controller group.
    controllers: HashMap<ReplicaId, BrokerId>,
    learned: HashMap<ReplicaId, BrokerId>,
    registered: HashMap<BrokerId, Registered>,
    /// Addresses from the controller's log or from a peer, until the image is current.
    given: HashMap<BrokerId, Address>,
    seeds: HashMap<BrokerId, Address>,
    /// The working address of each broker that did not answer at its first address.
    found: HashMap<BrokerId, Address>,
    /// The highest known start number of each data directory.
    starts: HashMap<Uuid, u64>,
    /// Data directories of brokers that were removed from the cluster or replaced.
    retired: HashSet<Uuid>,
}

/// What the image says of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Registered {
    incarnation_id: Uuid,
    address: Option<Address>,
}

impl Address {
    /// Where a broker says that it listens for others.
    pub fn of(broker: &Broker) -> Option<Self> {
        Self::among(&broker.listeners)
    }

    /// The one for other brokers among the listeners of a broker.
    pub fn among(listeners: &[Listener]) -> Option<Self> {
        let listener = listeners
            .iter()
            .find(|listener| listener.name == PEER_LISTENER)?;
        Some(Self {
            host: listener.host.clone(),
            port: listener.port,
        })
    }
}

impl From<&Seed> for Address {
    fn from(seed: &Seed) -> Self {
        Self {
            host: seed.host.clone(),
            port: seed.port,
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

impl Routes {
    /// Creates a routing table for broker `me` that knows only the seeds.
    pub(super) fn new(me: BrokerId, seeds: &[Seed]) -> Self {
        let seeds = seeds.iter().map(|seed| (seed.broker, Address::from(seed)));
        Self {
            me,
            table: RwLock::new(Table {
                seeds: seeds.collect(),
                ..Table::default()
            }),
            addresses_changed: watch::Sender::new(0),
        }
    }

    /// Adds a fallback address for `broker`, used if the image has none or its address fails.
    pub fn set_address(&self, broker: BrokerId, address: Address) {
        self.write().given.insert(broker, address);
        self.addresses_changed.send_modify(|count| *count += 1);
    }

    /// Drops the fallback addresses other than the seeds. Call it once the image is current: where
    /// a broker used to be, the original of a restored cluster may run.
    pub fn forget_given(&self) {
        let mut table = self.write();
        table.given.clear();
        let mut found = std::mem::take(&mut table.found);
        found.retain(|broker, address| table.addresses(*broker).any(|known| known == address));
        table.found = found;
        drop(table);
        self.addresses_changed.send_modify(|count| *count += 1);
    }

    /// Notes that a start of a data directory with this number, or a later one, has happened.
    pub fn note_start(&self, directory: Uuid, number: u64) {
        self.write().note_start(directory, number);
    }

    /// The highest known start number of a data directory; 0 if none is known.
    pub(super) fn known_start(&self, directory: Uuid) -> u64 {
        let starts = &self.read().starts;
        starts.get(&directory).copied().unwrap_or_default()
    }

    /// Whether this data directory was that of a broker which was removed from the cluster or
    /// replaced.
    pub(super) fn is_retired(&self, incarnation_id: Uuid) -> bool {
        self.read().retired.contains(&incarnation_id)
    }

    /// Where `broker` is reached.
    pub fn address(&self, broker: BrokerId) -> Option<Address> {
        let table = self.read();
        let found = table.found.get(&broker);
        found.or_else(|| table.addresses(broker).next()).cloned()
    }

    /// Where `broker` may be reached, the likeliest first. If all brokers restart at new addresses,
    /// they find each other by the configured ones and then announce their own.
    pub(super) fn addresses(&self, broker: BrokerId) -> Vec<Address> {
        let mut addresses: Vec<Address> = Vec::new();
        for address in self.read().addresses(broker) {
            if !addresses.contains(address) {
                addresses.push(address.clone());
            }
        }
        addresses
    }

    /// Notes at which of its addresses `broker` answers.
    pub(super) fn found(&self, broker: BrokerId, address: &Address) {
        let mut table = self.write();
        if table.addresses(broker).next() == Some(address) {
            table.found.remove(&broker);
        } else {
            table.found.insert(broker, address.clone());
        }
    }

    /// The broker that holds `replica`.
    pub fn broker_of(&self, replica: ReplicaId) -> Option<BrokerId> {
        self.read().broker_of(replica)
    }

    /// Applies the changes between two images, and returns the groups that no longer exist.
    /// Addresses count only if `new` has this broker's cluster id: earlier ones may be those of the
    /// cluster that it was forked from.
    pub(super) fn follow(
        &self,
        old: &ClusterImage,
        new: &ClusterImage,
        is_own: bool,
    ) -> Vec<GroupId> {
        let delta = Delta::between(old, new);
        let mut table = self.write();
        let changed = delta.changed.iter().map(|topic| topic.id);
        for topic in changed.filter_map(|id| old.topic(id)) {
            table.remove(topic);
        }
        let mut gone = Vec::new();
        for topic in delta.gone.iter().filter_map(|id| old.topic(*id)) {
            table.remove(topic);
            gone.extend(topic.partitions.iter().map(|partition| partition.group));
        }
        for topic in &delta.changed {
            table.insert(topic);
        }
        if delta.brokers_changed || delta.cluster_changed {
            table.register(new, is_own);
            drop(table);
            self.addresses_changed.send_modify(|count| *count += 1);
        }
        gone
    }

    /// The changes of addresses from now on.
    pub(super) fn addresses_changed(&self) -> watch::Receiver<u64> {
        self.addresses_changed.subscribe()
    }

    /// All other brokers that can be reached.
    pub fn others(&self) -> BTreeMap<BrokerId, Address> {
        let table = self.read();
        let known = table.registered.keys().chain(table.given.keys());
        known
            .chain(table.seeds.keys())
            .filter(|broker| **broker != self.me)
            .filter_map(|broker| Some((*broker, table.addresses(*broker).next()?.clone())))
            .collect_tree()
    }

    /// The replicas that `broker` holds.
    pub(super) fn replicas_on(&self, broker: BrokerId) -> HashSet<ReplicaId> {
        let table = self.read();
        let all = table
            .replicas
            .iter()
            .chain(&table.controllers)
            .chain(&table.learned);
        all.filter(|(_, holder)| **holder == broker)
            .map(|(replica, _)| *replica)
            .collect()
    }

    /// Notes that replica `from` of the controller group is on `broker`, which sent a message of
    /// it. False when it is known to be elsewhere.
    pub(super) fn learn(&self, from: ReplicaId, broker: BrokerId) -> bool {
        let known = self.read().broker_of(from);
        if let Some(known) = known {
            return known == broker;
        }
        let mut table = self.write();
        if table.learned.len() >= MAX_LEARNED {
            table.learned.clear();
        }
        table.learned.insert(from, broker);
        true
    }

    /// Locks the table for several lookups.
    pub(super) fn read(&self) -> RwLockReadGuard<'_, Table> {
        self.table.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// A panic while the lock was held leaves the maps whole.
    fn write(&self) -> RwLockWriteGuard<'_, Table> {
        self.table.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Table {
    /// The broker that holds `replica`.
    pub(super) fn broker_of(&self, replica: ReplicaId) -> Option<BrokerId> {
        [&self.replicas, &self.controllers, &self.learned]
            .into_iter()
            .find_map(|table| table.get(&replica).copied())
    }

    /// Whether `broker` with this data directory is the one that the image knows.
    pub(super) fn is_registered(&self, broker: BrokerId, incarnation_id: Uuid) -> bool {
        let registered = self.registered.get(&broker);
        registered.is_some_and(|registered| registered.incarnation_id == incarnation_id)
    }

    fn addresses(&self, broker: BrokerId) -> impl Iterator<Item = &Address> {
        let registered = self.registered.get(&broker);
        let registered = registered.and_then(|registered| registered.address.as_ref());
        let sources = [registered, self.given.get(&broker), self.seeds.get(&broker)];
        sources.into_iter().flatten()
    }

    fn note_start(&mut self, directory: Uuid, number: u64) {
        let known = self.starts.entry(directory).or_default();
        *known = number.max(*known);
    }

    fn register(&mut self, image: &ClusterImage, is_own: bool) {
        for broker in image.brokers() {
            self.note_start(broker.incarnation_id, broker.start.number);
        }
        let registered = image.brokers().map(|broker| {
            let registered = Registered {
                incarnation_id: broker.incarnation_id,
                address: Address::of(broker).filter(|_| is_own),
            };
            (broker.id, registered)
        });
        let before = std::mem::replace(&mut self.registered, registered.collect());
        let is_as_before = |broker: &BrokerId| before.get(broker) == self.registered.get(broker);
        self.found.retain(|broker, _| is_as_before(broker));
        self.retired = image.retired().map(|(directory, _)| directory).collect();
        let controllers = image.controller_replicas();
        self.controllers = controllers
            .map(|replica| (replica.id, replica.broker))
            .collect();
        self.learned.clear();
    }

    fn insert(&mut self, topic: &Topic) {
        for partition in &topic.partitions {
            for replica in partition.everybody() {
                self.replicas.insert(replica.id, replica.broker);
            }
        }
    }

    fn remove(&mut self, topic: &Topic) {
        for partition in &topic.partitions {
            for replica in partition.everybody() {
                self.replicas.remove(&replica.id);
            }
        }
    }
}
