//! Which brokers a cluster begins with.

use highwater_proto::{BrokerId, SortIndirect as _};
use serde::{Deserialize, Serialize};

use super::check::Check;
use super::server::split_host_port;
use super::setting::settings;

settings! {
    /// How this broker finds the others.
    pub struct ClusterConfig {
        /// The brokers that found the cluster, as `1@HOST:PORT,2@HOST:PORT,...` with the addresses
        /// of their peer listeners. The list must be the same on each of them. They found the
        /// cluster once, when all of them answer. A broker that joins later needs the address of at
        /// least one running broker. Empty: this broker founds a cluster of its own.
        pub seeds: String = String::new();
        /// Brokers that vote on changes to topics and membership: 1, 3 or 5. A majority of them
        /// must be up. A cluster with fewer brokers uses the largest odd number that it can. The
        /// other brokers follow, and replace a controller that is lost.
        pub controller_voters: usize = 3;
        /// Interval between a broker's heartbeats to each other broker. With `missed_heartbeats` it
        /// determines how soon the leaders on a dead broker are replaced.
        pub heartbeat_interval_ms: u32 = 100, in 10..=10_000;
        /// Heartbeats in a row that may be missed before a broker counts as down. A lower value
        /// causes more needless elections.
        pub missed_heartbeats: u32 = 3, in 1..=1000;
        /// How long a follower waits for its leader, plus up to a second, before it starts an
        /// election although the leader's broker is up. A higher value keeps leaders on overloaded
        /// brokers, and delays the elections after a restart of the whole cluster.
        pub election_timeout_ms: u32 = 1_000, in 1_000..=10_000;
        /// How long a broker's sync, or one of its shards, may stall before the broker counts as
        /// down. A broker that cannot acknowledge writes must not lead.
        pub stall_timeout_ms: u32 = 5_000, in 100..=600_000;
        /// Whether the cluster moves replicas unasked, to balance itself and to replace dead
        /// brokers. `auto` is `on`, except in a cluster that was founded by a version which could
        /// not do that. The value of the broker that leads the controller counts.
        pub balancing: Balancing = Balancing::Auto;
        /// How long the brokers must have been up, with no move by hand, before the cluster
        /// balances itself. Also the interval at which it checks the balance.
        pub balance_after_ms: u64 = 60_000, in 100..=86_400_000;
        /// The share of a broker's space for logs, in percent, above which balancing moves replicas
        /// off it, and none to it. That space is what its logs take and what is free.
        pub balance_disk_percent: u32 = 80, in 10..=100;
        /// How long no broker must have heard from one before its replicas are built anew on
        /// others. A broker in maintenance is not replaced. 0: none is.
        pub replace_dead_after_ms: u64 = 900_000, in 0..=31_536_000_000;
        /// Partitions led by one broker whose records are copied to new replicas at the same time.
        /// A higher value finishes sooner, but leaves less disk and network bandwidth for producers
        /// and consumers.
        pub moves_at_once: usize = 4, in 1..=1 << 10;
        /// Raft messages that wait to be sent to one broker, on each of its two lanes. Above this
        /// limit, messages are dropped and sent again later.
        pub send_queue_messages: usize = 65_536, in 1..=1 << 24;
        /// Bytes of those queued messages. Most are batches that are also in the log; they stay
        /// queued while the other broker is slow.
        pub send_queue_bytes: usize = 64 << 20, in 1 << 10..=1 << 34;
        /// Replicas of this broker that copy a partition's whole log from its leader at the same
        /// time. Others wait.
        pub seedings: usize = 2, in 1..=1024;
        /// Replicas of other brokers that copy a whole log from this broker at the same time.
        /// Others retry.
        pub seedings_given: usize = 16, in 1..=1024;
        /// Bytes per second for all log copies that this broker receives, and separately for all
        /// that it sends. The limit applies only while other data is written to its logs. 0: no
        /// limit.
        pub seeding_bytes_per_second: u64 = 128 << 20, in 0..=1 << 40;
    }
}

/// Whether a cluster moves replicas unasked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Balancing {
    /// If it was founded by a version that does.
    Auto,
    /// It does.
    On,
    /// It does not.
    Off,
}

/// A broker that is asked at start.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Seed {
    /// Its number.
    pub broker: BrokerId,
    /// Host of its listener for brokers.
    pub host: String,
    /// Port of that listener.
    pub port: u16,
}

/// As `cluster.seeds` spells it: `1@host:7411`.
impl std::fmt::Display for Seed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { broker, host, port } = self;
        if host.contains(':') {
            write!(f, "{broker}@[{host}]:{port}")
        } else {
            write!(f, "{broker}@{host}:{port}")
        }
    }
}

impl ClusterConfig {
    pub(super) fn check(&self, check: &mut Check) {
        check.that(
            "cluster.seeds",
            format_args!("{:?}", self.seeds),
            self.parse_seeds().is_some(),
            "empty, or brokers with their addresses, each once, such as \
             1@10.0.0.1:7411,2@10.0.0.2:7411",
        );
        check.that(
            "cluster.controller_voters",
            self.controller_voters,
            matches!(self.controller_voters, 1 | 3 | 5),
            "1, 3 or 5",
        );
    }

    /// The seeds by broker id; empty if the value is invalid.
    #[must_use]
    pub fn seeds(&self) -> Vec<Seed> {
        self.parse_seeds().unwrap_or_default()
    }

    fn parse_seeds(&self) -> Option<Vec<Seed>> {
        if self.seeds.trim().is_empty() {
            return Some(Vec::new());
        }
        let mut seeds: Vec<_> = self
            .seeds
            .split(',')
            .map(|seed| parse_seed(seed.trim()))
            .collect::<Option<_>>()?;
        seeds.sort_indirect();
        let is_unique = seeds
            .windows(2)
            .all(|pair| pair[0].broker != pair[1].broker);
        is_unique.then_some(seeds)
    }
}

fn parse_seed(text: &str) -> Option<Seed> {
    let (broker, address) = text.split_once('@')?;
    let broker = broker.parse().ok().filter(|id| *id != 0)?;
    let (host, port) = split_host_port(address)?;
    Some(Seed {
        broker: BrokerId(broker),
        host,
        port,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seeds(text: &str) -> Option<Vec<Seed>> {
        let config = ClusterConfig {
            seeds: text.to_owned(),
            ..ClusterConfig::default()
        };
        config.parse_seeds()
    }

    #[test]
    fn seeds_are_read_in_order_of_their_numbers() {
        let seed = |id, host: &str, port| Seed {
            broker: BrokerId(id),
            host: host.to_owned(),
            port,
        };
        assert_eq!(seeds(""), Some(vec![]));
        assert_eq!(
            seeds("2@b.example.com:7411, 1@[::1]:9"),
            Some(vec![seed(1, "::1", 9), seed(2, "b.example.com", 7411)])
        );
    }

    #[test]
    fn what_names_no_broker_or_one_twice_is_refused() {
        for text in [
            "b:7411",
            "1@b",
            "0@b:7411",
            "1@b:0",
            "1@b:1,1@c:1",
            "1@b:1,",
        ] {
            assert_eq!(seeds(text), None, "{text}");
        }
    }
}
