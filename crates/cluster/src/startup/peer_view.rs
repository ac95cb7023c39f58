//! The queries of a starting broker, and the responses that it has collected.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_config::Seed;
use highwater_proto::BrokerId;
use uuid::Uuid;

use super::Decision;
use crate::peer::{Address, Stranger};

/// Why a peer is asked to describe itself. A response is used only for the purpose of its query.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    /// Which process runs where this broker last ran?
    OwnAddress,
    /// Which process runs at another broker's address in `cluster.seeds`?
    SeedAddress,
    /// Which process runs at another broker's address in the controller log?
    RegisteredAddress,
    /// Does the seed have a cluster?
    Bootstrap,
    /// Which start of this data directory is the last that the peer knows?
    LastStart,
    /// Can the peer be asked for a new controller replica?
    Replacement,
}

impl Purpose {
    /// How long the peer may take to respond. An address where nothing runs fails sooner.
    pub fn timeout(self) -> Duration {
        Duration::from_secs(match self {
            Self::OwnAddress => 3,
            Self::Bootstrap | Self::Replacement => 2,
            Self::SeedAddress | Self::RegisteredAddress | Self::LastStart => 1,
        })
    }
}

/// A request to a broker to describe itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Query {
    pub purpose: Purpose,
    pub broker: BrokerId,
    /// Where to send the request; `None` to use the ordinary route to the broker.
    pub address: Option<Address>,
}

impl Query {
    pub(super) fn routed(purpose: Purpose, broker: BrokerId) -> Self {
        Self {
            purpose,
            broker,
            address: None,
        }
    }
}

/// A process's response to a [`Query`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    pub broker: BrokerId,
    pub directory_id: Uuid,
    pub run_id: u64,
    /// `None` if the process has no cluster, or has not passed its own check for copies yet.
    pub cluster_id: Option<Uuid>,
    /// Sorted by broker id.
    pub seeds: Vec<Seed>,
    /// Whether its data directory has neither a cluster nor a log.
    pub is_empty: bool,
    /// A member of a cluster that called the process while the process had no cluster.
    pub caller: Option<Stranger>,
    /// The last start of the asking data directory that the process knows; 0 if none.
    pub known_start: u64,
}

/// What a starting broker knows about its peers.
#[derive(Debug, Default)]
pub struct PeerView {
    /// The time since the start began.
    pub elapsed: Duration,
    /// How long peers have been able to connect; `None` if no peer can know this broker's address.
    pub listened_for: Option<Duration>,
    /// The members of a cluster that have called this broker, which is not in their cluster.
    pub callers: Vec<Stranger>,
    /// The other brokers whose addresses are known.
    pub routable: Vec<BrokerId>,
    responses: BTreeMap<(Purpose, BrokerId), Result<Description, String>>,
    first_asked_at: BTreeMap<Purpose, Duration>,
}

impl PeerView {
    /// Records a response, or the cause of a failure. Call it before advancing `elapsed`, which
    /// counts as the time of the query.
    pub fn record(
        &mut self,
        purpose: Purpose,
        broker: BrokerId,
        response: Result<Description, String>,
    ) {
        self.first_asked_at.entry(purpose).or_insert(self.elapsed);
        self.responses.insert((purpose, broker), response);
    }

    /// Discards all responses, so that the peers are asked again.
    pub fn clear(&mut self) {
        self.responses.clear();
        self.first_asked_at.clear();
    }

    pub(super) fn description(&self, purpose: Purpose, broker: BrokerId) -> Option<&Description> {
        self.responses.get(&(purpose, broker))?.as_ref().ok()
    }

    pub(super) fn failure(&self, purpose: Purpose, broker: BrokerId) -> Option<&String> {
        self.responses.get(&(purpose, broker))?.as_ref().err()
    }

    /// The time since the first query with this purpose; `None` if there was no such query.
    pub(super) fn asking_for(&self, purpose: Purpose) -> Option<Duration> {
        let began = self.first_asked_at.get(&purpose)?;
        Some(self.elapsed.saturating_sub(*began))
    }

    /// The decision to send those of `queries` that have not been sent, if there are any.
    pub(super) fn ask_missing(&self, mut queries: Vec<Query>) -> Option<Decision> {
        queries.retain(|query| !self.responses.contains_key(&(query.purpose, query.broker)));
        if queries.is_empty() {
            return None;
        }
        Some(Decision::Ask {
            queries,
            delay: Duration::ZERO,
        })
    }
}
