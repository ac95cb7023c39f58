//! Which brokers a cluster begins with.

use highwater_proto::{BrokerId, SortIndirect as _};
use serde::{Deserialize, Serialize};

use super::check::Check;
use super::server::split_host_port;
use super::setting::settings;

settings! {
    /// How this broker finds the others.
    pub struct ClusterConfig {
        /// The brokers that bootstrap the cluster, as `1@HOST:PORT,2@HOST:PORT,...` with the
        /// addresses of their peer listeners. The list must be the same on each of these brokers.
        /// They bootstrap the cluster once, when all of them respond. A broker that joins later
        /// needs the address of at least one running broker. If empty, this broker bootstraps a
        /// cluster of its own.
        pub seeds: String = String::new();
        /// Number of brokers that vote on changes to topics and membership: 1, 3 or 5. A majority
        /// of the voters must be up. A cluster with fewer brokers uses the largest odd number that
        /// it can. The other brokers follow without voting, and replace a voter that is lost.
        pub controller_voters: usize = 3;
        /// Interval between a broker's heartbeats to each other broker. Together with
        /// `missed_heartbeats`, this interval determines how soon the leaders on a dead broker are
        /// replaced.
        pub heartbeat_interval_ms: u32 = 100, in 10..=10_000;
        /// Number of consecutive heartbeats that may be missed before a broker is considered down.
        /// A lower value causes more unnecessary elections.
        pub missed_heartbeats: u32 = 3, in 1..=1000;
        /// How long a follower waits to hear from its leader before it starts an election, even
        /// though the leader's broker is up. Up to a second is added to this time. A higher value
        /// keeps leaders on overloaded brokers, and delays the elections after a restart of the
        /// whole cluster.
        pub election_timeout_ms: u32 = 1_000, in 1_000..=10_000;
        /// How long a broker's disk sync, or one of its shards, may stall before the broker is
        /// considered down. A broker that cannot acknowledge writes must not remain a leader.
        pub stall_timeout_ms: u32 = 5_000, in 100..=600_000;
        /// Whether the cluster reassigns replicas automatically, to balance itself and to replace
        /// dead brokers. `auto` means `on`, except in a cluster that was bootstrapped by a version
        /// without automatic balancing. The value on the broker that leads the controller applies.
        pub balancing: Balancing = Balancing::Auto;
        /// How long the brokers must have been up, with no manual reassignment, before the cluster
        /// balances itself. This is also the interval between checks of the balance.
        pub balance_after_ms: u64 = 60_000, in 100..=86_400_000;
        /// Disk usage, in percent, above which balancing moves replicas off a broker and places
        /// none on it. Usage is the size of the broker's logs, divided by that size plus the free
        /// space.
        pub balance_disk_percent: u32 = 80, in 10..=100;
        /// How long a broker must be unreachable for all other brokers before its replicas are
        /// rebuilt elsewhere. A broker in maintenance is not replaced. With 0, dead brokers are
        /// never replaced automatically.
        pub replace_dead_after_ms: u64 = 900_000, in 0..=31_536_000_000;
        /// Maximum number of partitions led by one broker whose records are copied to new replicas
        /// at the same time. With a higher value, reassignments finish sooner, but leave less disk
        /// and network bandwidth for producers and consumers.
        pub moves_at_once: usize = 4, in 1..=1 << 10;
        /// Maximum number of Raft messages queued for one other broker. The limit applies
        /// separately to each of the two lanes (streams) to that broker, control and data. Above
        /// the limit, messages are dropped and sent again later.
        pub send_queue_messages: usize = 65_536, in 1..=1 << 24;
        /// Maximum total size of the Raft messages in each queue that `send_queue_messages`
        /// describes. Most of these bytes are batches that are also in the log, and that stay
        /// queued while the other broker is slow.
        pub send_queue_bytes: usize = 64 << 20, in 1 << 10..=1 << 34;
        /// Maximum number of full replica copies that this broker receives at the same time. In
        /// such a copy, a replica gets a partition's whole log from the leader. Further replicas
        /// wait.
        pub seedings: usize = 2, in 1..=1024;
        /// Maximum number of full replica copies that this broker sends to replicas on other
        /// brokers at the same time. Further replicas retry.
        pub seedings_given: usize = 16, in 1..=1024;
        /// Rate limit for all full replica copies that this broker receives, and separately for all
        /// that it sends. The limit applies only while other data is being written to the broker's
        /// logs. 0 means no limit.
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
