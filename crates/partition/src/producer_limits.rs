//! How many producers a partition may hold, and why it refuses another.

use std::fmt;

use super::evicted::{MAX_EVICTED, REMEMBERED_MS};

/// The evicted producers that a broker keeps for each that it may remember. They take as much
/// memory.
const EVICTED_PER_REMEMBERED: usize = 5;
const PARTITION_KEY: &str = "topics.max_producers";
const BROKER_KEY: &str = "topics.max_producers_per_broker";

/// The producers of a partition, or the sum over several partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProducerCount {
    /// Those in the table of producers.
    pub remembered: usize,
    /// Those that made room for others and may still repeat a batch.
    pub evicted: usize,
}

/// A limit on the remembered or the evicted producers of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProducerLimit {
    /// The partition's own.
    Own(usize),
    /// An equal share of the broker's limit, which is reached.
    Share(usize),
}

impl ProducerLimit {
    /// `held` counts over the broker's `partitions`.
    fn new(own: usize, of_broker: usize, held: usize, partitions: usize) -> Self {
        if held < of_broker {
            return Self::Own(own);
        }
        match (of_broker / partitions.max(1)).max(1) {
            share if share < own => Self::Share(share),
            _ => Self::Own(own),
        }
    }

    /// The number of producers.
    pub fn most(self) -> usize {
        match self {
            Self::Own(most) | Self::Share(most) => most,
        }
    }

    fn is_share_below(self, count: usize) -> bool {
        matches!(self, Self::Share(share) if share < count)
    }
}

/// The limits in force for each partition of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerLimits {
    pub(super) remembered: ProducerLimit,
    pub(super) evicted: ProducerLimit,
}

impl ProducerLimits {
    /// The limits on a broker whose `partitions` together hold `held`.
    pub(super) fn new(
        per_partition: usize,
        per_broker: usize,
        held: ProducerCount,
        partitions: usize,
    ) -> Self {
        let evicted_per_broker = per_broker.saturating_mul(EVICTED_PER_REMEMBERED);
        Self {
            remembered: ProducerLimit::new(per_partition, per_broker, held.remembered, partitions),
            evicted: ProducerLimit::new(MAX_EVICTED, evicted_per_broker, held.evicted, partitions),
        }
    }

    /// Whether a partition holds more than its share of a broker's limit that is reached.
    pub fn is_above_share(&self, held: ProducerCount) -> bool {
        self.remembered.is_share_below(held.remembered) || self.evicted.is_share_below(held.evicted)
    }

    /// Why a partition refuses a new producer, if it does. `busy` of its producers cannot be
    /// evicted.
    pub fn refusal(&self, held: ProducerCount, busy: usize) -> Option<NoRoom> {
        let is_full = held.remembered >= self.remembered.most();
        let evicted = Some(self.evicted).filter(|limit| held.evicted >= limit.most());
        let refuses = is_full && (evicted.is_some() || busy >= held.remembered);
        refuses.then_some(NoRoom {
            remembered: self.remembered,
            evicted,
        })
    }
}

/// Why a partition has no room for a new producer. Its text says when that ends, and what to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NoRoom {
    /// The limit on remembered producers, which is reached.
    pub remembered: ProducerLimit,
    /// The limit on evicted producers, if that is reached too. Otherwise no producer is idle.
    pub evicted: Option<ProducerLimit>,
}

impl NoRoom {
    /// The setting that sets the limit on remembered producers.
    pub fn key(&self) -> &'static str {
        match self.remembered {
            ProducerLimit::Own(_) => PARTITION_KEY,
            ProducerLimit::Share(_) => BROKER_KEY,
        }
    }
}

impl fmt::Display for NoRoom {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (most, key) = (self.remembered.most(), self.key());
        let part = match self.remembered {
            ProducerLimit::Own(_) => "",
            ProducerLimit::Share(_) => "its share of ",
        };
        write!(
            f,
            "the partition has reached its limit of {most} idempotent producers ({part}{key}) and \
             none can be evicted: "
        )?;
        let (evicted, source, key) = match self.evicted {
            None => {
                return write!(
                    f,
                    "all are writing or in a transaction. That ends as soon as one is done. Try \
                     again later, see `highwater transaction list`, or raise {key}"
                );
            }
            Some(ProducerLimit::Own(most)) => (most, "a partition", key),
            Some(ProducerLimit::Share(most)) => (most, "a partition of this broker", BROKER_KEY),
        };
        write!(
            f,
            "{evicted} others were evicted lately, which is the most that {source} keeps. That \
             ends within {} minutes and two checks (upkeep.producer_check_ms). Try again later, \
             reuse producers, or raise {key}",
            REMEMBERED_MS / 60_000
        )
    }
}

#[cfg(test)]
mod tests {
    use super::ProducerLimit::{Own, Share};
    use super::*;

    fn count(remembered: usize, evicted: usize) -> ProducerCount {
        ProducerCount {
            remembered,
            evicted,
        }
    }

    #[test]
    fn each_share_is_in_force_once_the_broker_has_reached_that_limit() {
        for (held, partitions, remembered, evicted) in [
            (count(99, 499), 10, Own(40), Own(MAX_EVICTED)),
            (count(100, 499), 10, Share(10), Own(MAX_EVICTED)),
            (count(99, 500), 10, Own(40), Share(50)),
            (count(100, 500), 2, Own(40), Share(250)),
            (count(100, 500), 1_000, Share(1), Share(1)),
        ] {
            let limits = ProducerLimits::new(40, 100, held, partitions);
            let found = (limits.remembered, limits.evicted);
            assert_eq!(found, (remembered, evicted), "{held:?} in {partitions}");
        }
    }

    #[test]
    fn a_full_partition_refuses_only_if_it_cannot_evict() {
        let limits = ProducerLimits::new(40, 100, count(100, 500), 10);
        for (held, busy, evicted) in [
            (count(9, 50), 9, None),
            (count(30, 49), 29, None),
            (count(10, 49), 10, Some(None)),
            (count(10, 50), 0, Some(Some(Share(50)))),
        ] {
            let found = limits.refusal(held, busy).map(|refusal| refusal.evicted);
            assert_eq!(found, evicted, "{held:?} with {busy} busy");
        }
    }

    #[test]
    fn only_a_broker_at_its_limit_has_partitions_above_their_share() {
        let reached = ProducerLimits::new(40, 100, count(100, 500), 10);
        let held = [count(10, 50), count(11, 0), count(0, 51)];
        let found = held.map(|held| reached.is_above_share(held));
        assert_eq!(found, [false, true, true]);
        let below = ProducerLimits::new(40, 100, count(99, 499), 10);
        assert!(!below.is_above_share(count(41, 499)));
    }

    #[test]
    fn a_refusal_names_the_setting_that_helps() {
        for (remembered, evicted, key) in [
            (Own(3), None, PARTITION_KEY),
            (Share(3), None, BROKER_KEY),
            (Own(3), Some(Own(9)), PARTITION_KEY),
            (Share(3), Some(Own(9)), BROKER_KEY),
            (Own(3), Some(Share(9)), BROKER_KEY),
        ] {
            let refusal = NoRoom {
                remembered,
                evicted,
            };
            let text = refusal.to_string();
            assert!(text.ends_with(&format!("or raise {key}")), "{text}");
        }
    }
}
