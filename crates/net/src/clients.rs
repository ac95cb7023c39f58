//! Connected clients and their traffic.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Bound;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::{Duration, Instant};

use highwater_access::{Login, Policy, Principal, QuotaEntity, Scope};
use highwater_storage::mutex::lock;

/// Topics that are remembered of a connection in each direction.
const MAX_TOPICS: usize = 16;
/// Bytes of a client id that are remembered.
const MAX_CLIENT_ID_BYTES: usize = 255;

/// The protocol of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    Grpc,
    Kafka,
}

/// The open connections of clients at all listeners. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Clients(Arc<Mutex<Table>>);

#[derive(Debug, Default)]
struct Table {
    last_id: u64,
    open: BTreeMap<u64, Arc<Client>>,
}

/// One connection of a client.
#[derive(Debug)]
pub struct Client {
    pub id: u64,
    /// `None` for a client inside this process.
    pub address: Option<SocketAddr>,
    pub protocol: Protocol,
    /// From the client to the broker.
    pub inbound: Traffic,
    /// From the broker to the client.
    pub outbound: Traffic,
    pub quotas: QuotaState,
    pub readable: Mutex<Option<Readable>>,
    name: OnceLock<String>,
    connected_at: Instant,
}

/// The topics that a login may read under one policy.
#[derive(Debug)]
pub struct Readable {
    pub policy: Weak<Policy>,
    pub login: Arc<Login>,
    pub topics: Option<Arc<Scope>>,
}

/// What quotas need to know of a connection.
#[derive(Debug, Default)]
pub struct QuotaState {
    /// Whether it was counted as a new connection.
    pub(crate) is_counted: AtomicBool,
    /// The entities among whose open connections it counts, one for each of its users.
    pub(crate) counted_for: Mutex<Vec<(Principal, Arc<QuotaEntity>)>>,
    /// The connection age until which it is not read; 0 if it was never muted.
    muted_until_ms: AtomicU64,
}

/// One direction of a connection.
#[derive(Debug, Default)]
pub struct Traffic {
    bytes: AtomicU64,
    topics: Mutex<Vec<String>>,
}

/// Keeps a client listed until it is dropped.
#[derive(Debug)]
pub struct Listing {
    pub client: Arc<Client>,
    clients: Clients,
}

impl Clients {
    /// Lists a new connection.
    pub fn add(&self, protocol: Protocol, address: Option<SocketAddr>) -> Listing {
        let mut table = lock(&self.0);
        table.last_id += 1;
        let client = Arc::new(Client {
            id: table.last_id,
            address,
            protocol,
            inbound: Traffic::default(),
            outbound: Traffic::default(),
            quotas: QuotaState::default(),
            readable: Mutex::default(),
            name: OnceLock::new(),
            connected_at: Instant::now(),
        });
        table.open.insert(client.id, Arc::clone(&client));
        let clients = self.clone();
        Listing { client, clients }
    }

    /// At most `count` connections with ids above `after_id`, oldest first.
    pub fn page(&self, after_id: u64, count: usize) -> Vec<Arc<Client>> {
        let table = lock(&self.0);
        let later = table
            .open
            .range((Bound::Excluded(after_id), Bound::Unbounded));
        later
            .take(count)
            .map(|(_, client)| Arc::clone(client))
            .collect()
    }
}

impl Client {
    /// Remembers what the client calls itself. The first name stays.
    pub(crate) fn set_name(&self, name: &str) {
        let short = || name[..name.floor_char_boundary(MAX_CLIENT_ID_BYTES)].to_owned();
        self.name.get_or_init(short);
    }

    /// What the client calls itself; empty until it has said so.
    pub fn name(&self) -> &str {
        self.name.get().map_or("", String::as_str)
    }

    /// Asks that no request be read for `delay`.
    pub fn mute(&self, delay: Duration) {
        let until_ms = (self.age() + delay)
            .as_millis()
            .try_into()
            .unwrap_or(u64::MAX);
        self.quotas
            .muted_until_ms
            .fetch_max(until_ms, Ordering::Relaxed);
    }

    /// How much longer no request is to be read.
    pub fn muted_for(&self) -> Option<Duration> {
        match self.quotas.muted_until_ms.load(Ordering::Relaxed) {
            0 => None,
            until_ms => Duration::from_millis(until_ms).checked_sub(self.age()),
        }
    }

    /// How long the connection has been open.
    pub fn age(&self) -> Duration {
        self.connected_at.elapsed()
    }
}

impl Traffic {
    pub(crate) fn add_bytes(&self, bytes: usize) {
        self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    pub fn add_topic(&self, topic: &str) {
        let mut topics = lock(&self.topics);
        if topics.len() < MAX_TOPICS && !topics.iter().any(|known| known == topic) {
            topics.push(topic.to_owned());
        }
    }

    /// The first topics whose records went this way.
    pub fn topics(&self) -> Vec<String> {
        lock(&self.topics).clone()
    }
}

impl Drop for Listing {
    fn drop(&mut self) {
        lock(&self.clients.0).open.remove(&self.client.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_hold_the_connections_that_are_open() {
        let clients = Clients::default();
        let mut open: Vec<_> = (0..4).map(|_| clients.add(Protocol::Kafka, None)).collect();
        open.remove(1);
        let ids = |after| Vec::from_iter(clients.page(after, 2).iter().map(|client| client.id));
        assert_eq!(
            [ids(0), ids(3), ids(u64::MAX)],
            [vec![1, 3], vec![4], vec![]]
        );
    }

    #[test]
    fn a_client_takes_bounded_memory() {
        let listing = Clients::default().add(Protocol::Kafka, None);
        listing.client.set_name(&"ä".repeat(1000));
        assert_eq!(listing.client.name(), "ä".repeat(127));
        for number in 0..100 {
            listing.client.inbound.add_topic(&(number / 2).to_string());
        }
        assert_eq!(listing.client.inbound.topics().last().unwrap(), "15");
    }
}
