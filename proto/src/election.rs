//! Whether a partition without a leader gets one by itself and, if not, why and what helps.
//!
//! Health, `explain`, `recover` and the metric of leaderless partitions all decide by
//! [`Election::outlook`], each on the facts that it has.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// An election takes a second or two. One that has taken this long is stuck.
pub const PATIENCE: Duration = Duration::from_secs(5);

/// Whether the replica on a broker takes part in elections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// It votes, or is about to.
    Votes,
    /// Its broker is down, and may return with it.
    Down,
    /// It is quarantined: its log is damaged or has failed.
    Failed,
    /// A new replica is taking its place. That one votes only once a leader has filled it.
    Rebuilding,
    /// It was lost with its data directory.
    Lost,
}

/// What is known of a partition without a leader. Replicas are named by their brokers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Election {
    /// Where the replicas are placed. An election needs a majority of them.
    pub replicas: Vec<u32>,
    /// The voters, according to each replica that says so. They differ from `replicas` once a move
    /// has promoted its new ones, and an election then needs a majority of them too. An empty list
    /// is that of an only replica whose log names voters that the partition no longer has.
    pub voters: Vec<Vec<u32>>,
    /// The standing of each replica. One that is not listed is down.
    pub standings: BTreeMap<u32, Standing>,
    /// The replicas that may have lost records with the page cache. Unless half of the voters vote
    /// and are none of these, an election needs all voters.
    pub cache_lost: BTreeSet<u32>,
    /// For how long its voters have known no leader.
    pub leaderless_for: Duration,
}

/// What becomes of a partition without a leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outlook {
    /// It is about to have one.
    Electing,
    /// Enough replicas vote, but they have elected none within [`PATIENCE`].
    Overdue,
    /// Too few replicas vote.
    NoQuorum(NoQuorum),
}

/// Why no leader can be elected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoQuorum {
    /// The voters that do not vote.
    pub missing: BTreeMap<u32, Standing>,
    /// How many voters there are; 0 if the partition no longer has those that its log names.
    pub voters: usize,
    /// Whether the placed replicas are a majority, and only the voters of a move are none.
    pub is_of_move: bool,
    /// The replicas whose lost page cache makes a majority too few; empty if no majority votes.
    pub cache_lost: Vec<u32>,
    /// What helps.
    pub remedy: Remedy,
}

/// What gives a partition without a quorum a leader again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// The brokers that are down complete the majority when they return.
    Restart,
    /// They do not: the partition must be recovered from one replica.
    Recover,
    /// No replica is left from which it could be recovered.
    NothingLeft,
}

impl Election {
    /// The standing of the replica on a broker.
    #[must_use]
    pub fn standing(&self, broker: u32) -> Standing {
        let known = self.standings.get(&broker);
        known.copied().unwrap_or(Standing::Down)
    }

    /// What becomes of the partition if nobody acts.
    #[must_use]
    pub fn outlook(&self) -> Outlook {
        let votes = |broker: u32| self.standing(broker) == Standing::Votes;
        let quorums = || std::iter::once(&self.replicas).chain(&self.voters);
        let short = Vec::from_iter(quorums().filter(|voters| !self.has_quorum(voters, votes)));
        if short.is_empty() {
            return match self.leaderless_for < PATIENCE {
                true => Outlook::Electing,
                false => Outlook::Overdue,
            };
        }
        let short: BTreeSet<u32> = short.into_iter().flatten().copied().collect();
        let may_vote = |broker| votes(broker) || self.standing(broker) == Standing::Down;
        let remedy = if quorums().all(|voters| self.has_quorum(voters, may_vote)) {
            Remedy::Restart
        } else if self.replicas.iter().copied().any(may_vote)
            || self.standings.keys().copied().any(votes)
        {
            Remedy::Recover
        } else {
            Remedy::NothingLeft
        };
        let missing = short.iter().copied().filter(|broker| !votes(*broker));
        let missing = missing.map(|broker| (broker, self.standing(broker)));
        let is_majority = quorums().all(|voters| has_majority(voters, votes));
        let cache_lost = self.cache_lost.iter().copied().filter(|_| is_majority);
        Outlook::NoQuorum(NoQuorum {
            missing: missing.collect(),
            voters: short.len(),
            is_of_move: !short.is_empty() && self.has_quorum(&self.replicas, votes),
            cache_lost: cache_lost.collect(),
            remedy,
        })
    }

    /// Whether those of `voters` that vote can elect a leader.
    fn has_quorum(&self, voters: &[u32], votes: impl Fn(u32) -> bool + Copy) -> bool {
        let is_sure = |broker: &&u32| votes(**broker) && !self.cache_lost.contains(*broker);
        let is_enough = voters.iter().filter(is_sure).count() * 2 >= voters.len()
            || voters.iter().copied().all(votes);
        has_majority(voters, votes) && is_enough
    }

    /// Whether the partition stays without a leader until somebody acts.
    #[must_use]
    pub fn is_stuck(&self) -> bool {
        self.outlook() != Outlook::Electing
    }

    /// Why a partition of `topic` is stuck, and what helps; `None` if it is not.
    #[must_use]
    pub fn why_stuck(&self, topic: &str) -> Option<String> {
        match self.outlook() {
            Outlook::Electing => None,
            Outlook::Overdue => {
                // After a power loss, cached logs can need more votes than a majority.
                let absent = self
                    .replicas
                    .iter()
                    .filter(|at| self.standing(**at) == Standing::Down);
                let absent: String = absent.map(|at| format!("start broker {at}, ")).collect();
                Some(format!(
                    "a majority of its replicas is up, but they have elected no leader for {} s; \
                     {absent}check the network between their brokers, and read the logs of those",
                    self.leaderless_for.as_secs()
                ))
            }
            Outlook::NoQuorum(lack) => {
                let cause = lack.cause(|broker, standing| standing.describe(broker));
                Some(format!("{cause}; {}", lack.advice(topic)))
            }
        }
    }
}

impl Standing {
    /// The standing of the replica on `broker`, as a clause.
    #[must_use]
    pub fn describe(self, broker: u32) -> String {
        let replica = format!("the replica on broker {broker}");
        match self {
            Self::Votes => format!("{replica} votes"),
            Self::Down => format!("broker {broker} is down"),
            Self::Failed => format!("{replica} failed"),
            Self::Rebuilding => format!("{replica} is being rebuilt and has no vote yet"),
            Self::Lost => format!("{replica} was lost with its data directory"),
        }
    }
}

impl NoQuorum {
    /// The cause, in which `describe` words what is wrong with each missing replica.
    pub fn cause(&self, describe: impl Fn(u32, Standing) -> String) -> String {
        let (missing, voters) = (self.missing.len(), self.voters);
        if voters == 0 {
            return "no leader can be elected, because the log of its only replica still names \
                    other voters, which the partition no longer has"
                .to_owned();
        }
        let verb = if missing == 1 { "is" } else { "are" };
        let what = match (self.is_of_move, voters) {
            (true, 1) => "the replica that its move has made a voter".to_owned(),
            (true, _) => format!("{missing} of the {voters} voters that its move needs"),
            (false, 1) => "its only replica".to_owned(),
            (false, _) => format!("{missing} of its {voters} replicas"),
        };
        let each = self.missing.iter();
        let each: Vec<_> = each.map(|(broker, how)| describe(*broker, *how)).collect();
        let besides = match &self.cache_lost[..] {
            [] => String::new(),
            brokers => format!(
                "; a majority is not enough, since {} may have lost cached records with the \
                 power (write.caching)",
                named(brokers)
            ),
        };
        format!(
            "no leader can be elected, because {what} {verb} missing: {}{besides}",
            each.join(", ")
        )
    }

    /// What helps a partition of `topic`.
    #[must_use]
    pub fn advice(&self, topic: &str) -> String {
        let recover = format!("`highwater cluster recover {topic}`");
        match self.remedy {
            Remedy::Restart => {
                let down = self.missing.iter();
                let down = down.filter(|(_, standing)| **standing == Standing::Down);
                let down: Vec<_> = down.map(|(broker, _)| *broker).collect();
                format!(
                    "bring {} back, or see {recover} if their data is permanently lost",
                    named(&down)
                )
            }
            Remedy::Recover => format!(
                "waiting does not help: {recover} continues from one replica, and shows first \
                 what that loses"
            ),
            Remedy::NothingLeft => {
                format!("no usable replica is left: {recover} says what can still be saved")
            }
        }
    }
}

fn named(brokers: &[u32]) -> String {
    let ids: Vec<_> = brokers.iter().map(u32::to_string).collect();
    let noun = if ids.len() == 1 { "broker" } else { "brokers" };
    format!("{noun} {}", ids.join(", "))
}

fn has_majority(voters: &[u32], counts: impl Fn(u32) -> bool) -> bool {
    voters.iter().filter(|broker| counts(**broker)).count() * 2 > voters.len()
}

#[cfg(test)]
mod tests {
    use super::Standing::{Down, Failed, Lost, Rebuilding, Votes};
    use super::*;

    /// Replicas on the first `placed` of the brokers from 1 on, which have these standings.
    fn election(placed: u32, standings: &[Standing]) -> Election {
        Election {
            replicas: (1..=placed).collect(),
            standings: (1..).zip(standings.iter().copied()).collect(),
            ..Election::default()
        }
    }

    fn remedy(election: &Election) -> Option<Remedy> {
        match election.outlook() {
            Outlook::NoQuorum(lack) => Some(lack.remedy),
            Outlook::Electing | Outlook::Overdue => None,
        }
    }

    #[test]
    fn only_a_whole_replica_on_a_broker_that_is_up_votes() {
        for (standings, expected) in [
            (&[Votes, Votes, Down][..], None),
            (&[Votes, Rebuilding, Votes], None),
            (&[Votes], None),
            (&[Votes, Down], Some(Remedy::Restart)),
            (&[Votes, Down, Down], Some(Remedy::Restart)),
            (&[Votes, Rebuilding, Down], Some(Remedy::Restart)),
            (&[Down], Some(Remedy::Restart)),
            (&[Failed, Votes, Rebuilding], Some(Remedy::Recover)),
            (&[Failed, Votes, Failed], Some(Remedy::Recover)),
            (&[Votes, Rebuilding, Lost], Some(Remedy::Recover)),
            (&[Down, Lost, Lost], Some(Remedy::Recover)),
            (&[Failed, Rebuilding, Lost], Some(Remedy::NothingLeft)),
            (&[Failed], Some(Remedy::NothingLeft)),
        ] {
            let election = election(standings.len().try_into().unwrap(), standings);
            assert_eq!(remedy(&election), expected, "{standings:?}");
            assert_eq!(election.is_stuck(), expected.is_some(), "{standings:?}");
        }
    }

    #[test]
    fn an_only_replica_that_waits_for_removed_voters_needs_a_recovery() {
        let mut election = election(1, &[Votes]);
        election.voters.push(Vec::new());
        assert_eq!(remedy(&election), Some(Remedy::Recover));
        let why = election.why_stuck("t").unwrap();
        assert!(why.contains("still names other voters"), "{why}");
    }

    #[test]
    fn replicas_that_lost_their_cache_need_half_of_the_others_or_all() {
        for (standings, cache_lost, expected) in [
            (&[Votes][..], &[1][..], None),
            (&[Votes, Votes, Votes], &[1, 2, 3], None),
            (&[Votes, Votes, Down], &[1], Some(Remedy::Restart)),
            (&[Votes, Votes, Lost], &[1, 2], Some(Remedy::Recover)),
            (&[Votes, Votes, Votes, Down], &[1], None),
            (
                &[Votes, Votes, Votes, Down, Lost],
                &[1],
                Some(Remedy::Restart),
            ),
        ] {
            let mut election = election(standings.len().try_into().unwrap(), standings);
            election.cache_lost.extend(cache_lost);
            assert_eq!(remedy(&election), expected, "{standings:?}");
        }
    }

    #[test]
    fn a_move_that_has_promoted_its_replicas_needs_a_majority_of_them_too() {
        let mut moving = election(3, &[Votes, Votes, Votes, Down, Down]);
        assert_eq!(moving.why_stuck("t"), None);
        moving.voters = vec![vec![1, 2, 3], vec![1, 4, 5]];
        assert_eq!(
            moving.why_stuck("t").unwrap(),
            "no leader can be elected, because 2 of the 3 voters that its move needs are missing: \
             broker 4 is down, broker 5 is down; bring brokers 4, 5 back, or see `highwater \
             cluster recover t` if their data is permanently lost"
        );
        moving.standings.insert(4, Votes);
        assert_eq!(moving.outlook(), Outlook::Electing);
    }

    #[test]
    fn an_election_that_takes_too_long_is_stuck() {
        let mut slow = election(3, &[Votes, Votes, Votes]);
        slow.leaderless_for = PATIENCE;
        assert_eq!(slow.outlook(), Outlook::Overdue);
        assert!(slow.why_stuck("t").unwrap().contains("no leader for 5 s"));
    }
}
