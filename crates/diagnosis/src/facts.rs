//! The brokers' responses, as input for the rules.

use std::collections::{BTreeMap, BTreeSet};

use highwater_client::election::Election;
use highwater_client::{FencedMember, Finding, MemberDescription, QueueState, TopicPartition};

use crate::count::Held;

/// A replica, as its broker sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ReplicaHealth {
    /// It leads and serves.
    Leads,
    /// It votes and does not lead.
    Votes,
    /// It is about to be there.
    Starting,
    /// It takes no records and does not vote.
    Failed(Finding),
    /// Its broker is down, as the others see it.
    Down,
    /// Its broker is up as the others see it, and does not answer here.
    Silent(String),
    /// Its broker answers that it has no memory left for requests.
    Refusing(String),
}

/// A replica on a broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ReplicaFacts {
    pub(crate) broker: u32,
    pub(crate) health: ReplicaHealth,
}

/// A change of replicas that is under way.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Moving {
    pub(crate) to: Vec<u32>,
    /// Log entries copied, and to be copied.
    pub(crate) copied: Option<(u64, u64)>,
    pub(crate) is_cancelled: bool,
    /// Those of `to` that are down.
    pub(crate) down: Vec<u32>,
}

/// A replica that knows no leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Leaderless {
    /// The broker that holds the replica.
    pub(crate) broker: u32,
    /// For how long, in milliseconds.
    pub(crate) for_ms: u64,
}

/// Memory for requests of a broker, in bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct RequestMemory {
    pub(crate) held: u64,
    pub(crate) limit: u64,
}

/// A partition, as its brokers see it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct PartitionFacts {
    pub(crate) topic: String,
    pub(crate) partition: u32,
    /// Its leader in the newest term.
    pub(crate) leader: Option<u32>,
    /// That term.
    pub(crate) epoch: u64,
    /// Of the replicas that know no leader, the one that has known none for longest.
    pub(crate) leaderless: Option<Leaderless>,
    pub(crate) replicas: Vec<ReplicaFacts>,
    /// Who votes, if all replicas that are up say that it has no leader.
    pub(crate) election: Option<Election>,
    /// Brokers with an in-sync replica, as last reported by the leader.
    pub(crate) in_sync: Vec<u32>,
    /// How many of them `acks=quorum` needs (`min.insync.replicas`).
    pub(crate) min_in_sync: usize,
    pub(crate) start: u64,
    pub(crate) end: u64,
    /// The offsets before `end` that lie behind the last committed record.
    pub(crate) trailing_gap: u64,
    pub(crate) clean_offset: u64,
    pub(crate) losses: highwater_client::Losses,
    /// Its leader has the records below this offset only in the bucket.
    pub(crate) evicted_below: u64,
    /// The newest timestamp of its records, in milliseconds since the Unix epoch.
    pub(crate) newest_ms: Option<i64>,
    /// What is wrong with the broker that leads it.
    pub(crate) leader_findings: Vec<Finding>,
    /// The same for the brokers of its other replicas.
    pub(crate) follower_findings: Vec<(u32, Finding)>,
    /// What is wrong with the replica that leads it.
    pub(crate) leading_replica_finding: Option<Finding>,
    pub(crate) leader_memory: RequestMemory,
    pub(crate) moving: Option<Moving>,
    /// The oldest transaction that holds back its readers.
    pub(crate) open_transaction: Option<highwater_client::TransactionDescription>,
    /// Where a transaction holds them back, also one that no coordinator lists.
    pub(crate) held_back: Option<crate::transaction::HeldBack>,
    /// Of a compacted topic: the leader's dirty bytes, and what its cleaner says.
    pub(crate) compaction: Option<(u64, String)>,
}

impl PartitionFacts {
    pub(crate) fn held(&self) -> Held {
        Held {
            start: self.start,
            end: self.end - self.trailing_gap,
            clean_offset: self.clean_offset,
            losses: self.losses.clone(),
        }
    }
}

/// A committed offset.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct CommittedFacts {
    pub(crate) offset: u64,
    pub(crate) at_ms: i64,
    /// Timestamp of the record there, if it exists and is known.
    pub(crate) next_record_ms: Option<i64>,
}

/// A queue, as the leader of its partition sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum QueueFacts {
    /// The leader does not have it yet.
    Opening,
    Open(QueueState),
    /// Why the leader has not answered, or refuses to open it.
    Unavailable(String),
}

/// A group, as its coordinator sees it. Times are in milliseconds since the Unix epoch.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct GroupFacts {
    pub(crate) group: String,
    pub(crate) now_ms: i64,
    /// A member counts as not committing if both the oldest waiting record and the last commit are
    /// older than this, in milliseconds.
    pub(crate) commits_within_ms: u64,
    /// Present if it uses Kafka's classic protocol.
    pub(crate) classic_protocol_type: Option<String>,
    pub(crate) is_rebalancing: bool,
    pub(crate) members: Vec<MemberDescription>,
    pub(crate) empty_since_ms: Option<i64>,
    /// The last one first.
    pub(crate) fenced: Vec<FencedMember>,
    pub(crate) committed: BTreeMap<TopicPartition, CommittedFacts>,
    /// Partitions for which a transaction has staged an offset and does not end at once.
    pub(crate) unstable: BTreeSet<TopicPartition>,
    /// Present if it is a share group.
    pub(crate) queues: Option<BTreeMap<TopicPartition, QueueFacts>>,
}
