//! Chooses the replica from which to recover a partition that permanently lost its majority, and
//! works out the data loss.
//!
//! Pure: computes a plan from the brokers' responses. As far as the remaining replicas know, the
//! one with the highest term, then index, holds all that a majority acknowledged: none with less
//! could have been leader. A silent broker may still return; the plan says how long to wait for it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_proto::election::{Election, Outlook, Standing};
use highwater_proto::{TopicPartition, v1};

use crate::TransactionOwner;

/// A partition that has lost the majority of its replicas, from
/// [`Admin::lost_partitions`](crate::Admin::lost_partitions).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OfflinePartition {
    /// Topic.
    pub topic: String,
    /// Partition.
    pub partition: u32,
    /// Brokers that should hold its replicas, the preferred leader first.
    pub replicas: Vec<u32>,
    /// Those of them that are lost, or whose replica is unusable; also those that a reassignment
    /// adds, if they do not answer or no leader can be elected without them.
    pub lost: Vec<u32>,
    /// Those of them that do not answer but may come back. The partition cannot be recovered until
    /// each has been silent for long enough.
    pub silent: Vec<SilentBroker>,
    /// Those of them that are up, and whose replica is there but has failed. What is intact in a
    /// damaged one can be kept with `highwater-broker repair`.
    pub failed: Vec<u32>,
    /// The replica that it can be recovered from; `None` if none is left.
    pub survivor: Option<RemainingReplica>,
    /// For an internal partition with the offsets of consumer groups: the ids of the groups in the
    /// remaining replica, up to a thousand. Their latest commits may be lost.
    pub groups: Vec<String>,
    /// The total number of these groups.
    pub group_count: u32,
    /// Whether the remaining replica is certain to hold every committed record.
    pub is_lossless: bool,
    /// Whether the remaining replica knows of old records that it cannot read.
    /// [`Admin::scrub`](crate::Admin::scrub) finds those that nobody has read.
    pub is_damaged: bool,
    /// Whether the remaining replica is an unfinished copy that was to replace one on its broker.
    pub is_being_rebuilt: bool,
    /// The transactions that are open in the remaining replica.
    pub transactions: Vec<InterruptedTransaction>,
    /// The request that recovers it.
    pub(crate) request: v1::RecoverPartitionRequest,
}

/// A replica that a partition can be recovered from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemainingReplica {
    /// Its broker.
    pub broker: u32,
    /// The first offset that it holds.
    pub log_start_offset: u64,
    /// The offset after the last record that it holds. Acknowledged records from here on are lost.
    pub log_end_offset: u64,
    /// The offset after the last record that it knows to be committed. Records between this and the
    /// log end are kept.
    pub high_watermark: u64,
}

/// A broker from which no other broker receives heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SilentBroker {
    /// Its id.
    pub broker: u32,
    /// The time since any broker last heard from it.
    pub silent_for: Duration,
    /// How long until it counts as lost. Zero if it already does.
    pub lost_in: Duration,
}

/// A transaction that is open in the replica from which a partition can be recovered.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct InterruptedTransaction {
    /// Its owner; `None` if no coordinator names it, or this user may not describe it.
    pub owner: Option<TransactionOwner>,
    /// Its producer id.
    pub producer_id: i64,
    /// The offset of its first record; `None` if the partition is its coordinator, or that of a
    /// group in which it has staged offsets.
    pub first_offset: Option<u64>,
    /// How it ends after the recovery.
    pub fate: TransactionFate,
}

/// How a transaction ends in a recovered partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TransactionFate {
    /// It is not decided yet, and its coordinator ends it as usual.
    Open,
    /// Its coordinator knows it as committed, so it is committed.
    Committed,
    /// Its coordinator knows it as aborted, so it is aborted.
    Aborted,
    /// Its outcome is lost, so it is aborted, although it may be committed elsewhere.
    Forgotten,
    /// A coordinator does not answer.
    Unknown,
}

impl From<&v1::InterruptedTransaction> for InterruptedTransaction {
    fn from(transaction: &v1::InterruptedTransaction) -> Self {
        Self {
            owner: transaction.owner.clone().map(TransactionOwner::of_message),
            producer_id: transaction.producer.unwrap_or_default().producer_id,
            first_offset: transaction.first_offset,
            fate: match transaction.fate() {
                v1::TransactionFate::Open => TransactionFate::Open,
                v1::TransactionFate::Committed => TransactionFate::Committed,
                v1::TransactionFate::Aborted => TransactionFate::Aborted,
                v1::TransactionFate::Forgotten => TransactionFate::Forgotten,
                v1::TransactionFate::Unspecified => TransactionFate::Unknown,
            },
        }
    }
}

/// A broker's id and its response.
pub(crate) type Answer = (u32, v1::DescribeLeaderlessResponse);
/// What a broker says of one partition.
type Report<'a> = (u32, &'a v1::LeaderlessPartition);

/// What the responses of all brokers that are up say of the partitions without a leader.
pub(crate) fn elections(
    answers: &[(u32, v1::DescribeLeaderlessResponse)],
) -> BTreeMap<TopicPartition, Election> {
    let partitions = leaderless(answers).into_iter();
    partitions
        .map(|(key, known)| (key, election(&known)))
        .collect()
}

/// The partitions that need recovery. A partition is left out if a majority of its replicas can
/// still elect a leader, or if a broker with one of its replicas knows a leader.
pub(crate) fn plan(answers: &[Answer]) -> Vec<OfflinePartition> {
    let answered: BTreeSet<u32> = answers.iter().map(|(broker, _)| *broker).collect();
    let lost = leaderless(answers).into_iter().filter_map(|(key, known)| {
        let mut lost = of_partition(&key, &known)?;
        lost.silent
            .retain(|silent| !answered.contains(&silent.broker));
        Some(lost)
    });
    lost.collect()
}

/// The partitions of which no replica knows a leader, with the reports on their newest replicas.
fn leaderless(answers: &[Answer]) -> BTreeMap<TopicPartition, Vec<Report<'_>>> {
    let mut partitions: BTreeMap<TopicPartition, Vec<Report<'_>>> = BTreeMap::new();
    for (broker, answer) in answers {
        for described in &answer.partitions {
            if let Some(named) = &described.partition {
                let key = TopicPartition {
                    topic: named.topic.as_str().into(),
                    partition: named.partition,
                };
                partitions
                    .entry(key)
                    .or_default()
                    .push((*broker, described));
            }
        }
    }
    partitions.retain(|_, known| {
        // A failed replica knows no leader, and its broker may receive no metadata any more.
        let failed = known.iter().filter(|(_, at)| has_failed(at));
        let failed = BTreeSet::from_iter(failed.map(|(broker, _)| *broker));
        let newest = known.iter().map(|(_, at)| at.epoch).max();
        known.retain(|(_, at)| Some(at.epoch) == newest);
        let placed = known.iter().flat_map(|(_, at)| &at.replica_broker_ids);
        let states = known.iter().filter_map(|(_, at)| at.replica.as_ref());
        let voters = states.flat_map(|state| &state.voter_broker_ids);
        let placed: BTreeSet<_> = placed.chain(voters).collect();
        let mut holders = answers.iter().filter(|(broker, _)| placed.contains(broker));
        holders
            .all(|(broker, _)| failed.contains(broker) || known.iter().any(|(by, _)| by == broker))
    });
    partitions
}

/// Whether a broker reports a failure of its own replica.
fn has_failed(report: &v1::LeaderlessPartition) -> bool {
    let state = report.replica.as_ref();
    state.is_some_and(|state| !state.failure.is_empty())
}

/// The facts of a partition. What a broker says of its own replica goes before what others say.
fn election(known: &[Report<'_>]) -> Election {
    let mut election = Election::default();
    for (_, at) in known {
        election.replicas.clone_from(&at.replica_broker_ids);
        let rebuilding = at.rebuilding_broker_ids.iter();
        let rebuilding = rebuilding.map(|broker| (*broker, Standing::Rebuilding));
        let lost = at.lost_broker_ids.iter();
        let lost = lost.map(|broker| (*broker, Standing::Lost));
        election.standings.extend(rebuilding.chain(lost));
    }
    let mut times = Vec::new();
    for (broker, at) in known {
        let Some(state) = at.replica.as_ref() else {
            election
                .standings
                .entry(*broker)
                .or_insert(Standing::Failed);
            continue;
        };
        let (is_placed, voters) = (election.replicas.contains(broker), &state.voter_broker_ids);
        // A replica that a move adds votes even before it hears of its promotion. One that a move
        // has removed is whole, and knows who votes instead.
        let is_new = at.rebuilding_broker_ids.contains(broker);
        let is_removed = is_placed && !is_new && !voters.is_empty() && !voters.contains(broker);
        let standing = if !state.failure.is_empty() {
            Standing::Failed
        } else if state.is_voter || is_removed || !is_placed {
            Standing::Votes
        } else {
            Standing::Rebuilding
        };
        if standing == Standing::Votes && (is_placed || state.is_voter) && !voters.is_empty() {
            election.voters.push(voters.clone());
        }
        if standing == Standing::Votes && at.leaderless_ms > 0 {
            times.push(at.leaderless_ms);
        }
        if standing == Standing::Votes && state.has_lost_cache {
            election.cache_lost.insert(*broker);
        }
        election.standings.insert(*broker, standing);
    }
    election.leaderless_for = Duration::from_millis(times.into_iter().min().unwrap_or(0));
    election
}

fn of_partition(key: &TopicPartition, known: &[Report<'_>]) -> Option<OfflinePartition> {
    let (election, (_, placed)) = (election(known), known.first()?);
    let Outlook::NoQuorum(lack) = election.outlook() else {
        return None;
    };
    let replicas = election.replicas.clone();
    let votes = |broker: &u32| election.standing(*broker) == Standing::Votes;
    // Also those that a move has just removed: they are whole up to that entry.
    let well = replicas.iter().filter(|broker| votes(broker));
    let well = well.filter_map(|broker| {
        let (_, at) = known.iter().find(|(by, _)| by == broker)?;
        Some((*broker, *at, at.replica.as_ref()?))
    });
    let well: Vec<_> = well.collect();
    let added = known.iter().filter_map(|(broker, at)| {
        let state = at.replica.as_ref().filter(|it| it.last_index > 0)?;
        let is_new = !(replicas.contains(broker) && votes(broker));
        (is_new && state.failure.is_empty()).then_some((*broker, *at, state))
    });
    let end = |state: &v1::ReplicaState| (state.last_term, state.last_index);
    // Among replicas with the same end an undamaged one wins, and then the preferred broker. Those
    // that a move or a rebuild adds come last.
    let rank = |state: &v1::ReplicaState| (end(state), !state.is_damaged);
    let all = well.iter().copied().chain(added);
    let best = all.rev().max_by_key(|(.., state)| rank(state));
    let is_damaged = best.is_some_and(|(.., state)| state.is_damaged);
    let newest = best.map(|(.., state)| end(state));
    let mut lost = replicas.clone();
    lost.retain(|at| well.iter().chain(&best).all(|(broker, ..)| broker != at));
    // A new replica that does not answer may hold more than any other, with or without a vote.
    let unheard = known.iter().flat_map(|(_, at)| &at.silent);
    let mut new = BTreeSet::from_iter(unheard.map(|it| it.broker_id));
    new.retain(|at| known.iter().all(|(by, _)| by != at));
    new.extend(lack.missing.keys());
    lost.extend(new.into_iter().filter(|at| !replicas.contains(at)));
    // Half of the replicas have a member in every majority.
    let whole = well.iter().filter(|(.., state)| !state.has_lost_cache);
    let is_lossless = !is_damaged
        && whole.count() * 2 >= replicas.len()
        && well.iter().any(|(.., state)| {
            state.is_placement_binding && newest.is_some_and(|(term, _)| term == state.last_term)
        });
    let request = v1::RecoverPartitionRequest {
        partition: placed.partition.clone(),
        epoch: placed.epoch,
        replica_id: best.map_or(0, |(.., state)| state.replica_id),
        lost_broker_ids: lost.clone(),
        log_end_offset: best.map_or(0, |(.., state)| state.log_end_offset),
    };
    let left = best.map(|(_, at, _)| at);
    let transactions = left.into_iter().flat_map(|at| &at.transactions);
    Some(OfflinePartition {
        topic: key.topic.to_string(),
        partition: key.partition,
        silent: silent(&lost, known),
        failed: failed(&lost, known),
        groups: left.map_or_else(Vec::new, |at| at.group_ids.clone()),
        group_count: left.map_or(0, |at| at.group_count),
        is_lossless,
        is_damaged,
        is_being_rebuilt: best.is_some_and(|(at, ..)| replicas.contains(&at) && !votes(&at)),
        transactions: transactions.map(Into::into).collect(),
        lost,
        survivor: best.map(|(broker, _, state)| RemainingReplica {
            broker,
            log_start_offset: state.log_start_offset,
            log_end_offset: state.log_end_offset,
            high_watermark: state.high_watermark,
        }),
        replicas,
        request,
    })
}

/// The lost brokers that report a failure of their own replica.
fn failed(lost: &[u32], known: &[Report<'_>]) -> Vec<u32> {
    let failed = known
        .iter()
        .filter(|(broker, at)| lost.contains(broker) && has_failed(at));
    failed.map(|(broker, _)| *broker).collect()
}

/// The lost brokers that another broker reports as silent. The most recent contact counts.
fn silent(lost: &[u32], known: &[Report<'_>]) -> Vec<SilentBroker> {
    let of_broker = |broker: &u32| {
        let told = known.iter().flat_map(|(_, at)| &at.silent);
        let told = told.filter(|silent| silent.broker_id == *broker);
        let last = told.min_by_key(|silent| silent.silent_ms)?;
        let silent_for = Duration::from_millis(last.silent_ms);
        Some(SilentBroker {
            broker: *broker,
            silent_for,
            lost_in: Duration::from_millis(last.lost_after_ms).saturating_sub(silent_for),
        })
    };
    lost.iter().filter_map(of_broker).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What brokers say of partition 0 of topic `t` on these brokers.
    fn answers(placed: &[u32], states: &[(u32, Option<v1::ReplicaState>)]) -> Vec<Answer> {
        let described = |replica| v1::LeaderlessPartition {
            partition: Some(v1::TopicPartition {
                topic: "t".to_owned(),
                ..v1::TopicPartition::default()
            }),
            epoch: 3,
            replica_broker_ids: placed.to_vec(),
            replica,
            ..v1::LeaderlessPartition::default()
        };
        let answer = |(broker, replica): &(u32, Option<v1::ReplicaState>)| {
            let partitions = vec![described(replica.clone())];
            (*broker, v1::DescribeLeaderlessResponse { partitions })
        };
        states.iter().map(answer).collect()
    }

    fn holds(last_term: u64, last_index: u64) -> Option<v1::ReplicaState> {
        Some(v1::ReplicaState {
            replica_id: 10 * last_term + last_index,
            is_voter: true,
            last_term,
            last_index,
            log_end_offset: last_index * 100,
            high_watermark: last_index * 90,
            ..v1::ReplicaState::default()
        })
    }

    fn survivor(answers: &[Answer]) -> Option<(u32, Vec<u32>)> {
        let mut planned = plan(answers);
        assert!(planned.len() <= 1);
        let lost = planned.pop()?;
        Some((lost.survivor.map_or(0, |at| at.broker), lost.lost))
    }

    #[test]
    fn the_highest_term_and_then_the_highest_index_wins() {
        let placed = [1, 2, 3, 4, 5];
        let states = [(1, holds(3, 90)), (2, holds(4, 20))];
        assert_eq!(
            survivor(&answers(&placed, &states)),
            Some((2, vec![3, 4, 5]))
        );
        let states = [(1, holds(4, 21)), (2, holds(4, 20))];
        assert_eq!(
            survivor(&answers(&placed, &states)),
            Some((1, vec![3, 4, 5]))
        );
        let states = [(4, holds(4, 20)), (2, holds(4, 20))];
        assert_eq!(
            survivor(&answers(&placed, &states)),
            Some((2, vec![1, 3, 5]))
        );
    }

    #[test]
    fn a_failed_replica_on_a_broker_that_is_up_is_told_from_one_that_is_gone() {
        let damaged = holds(3, 9).map(|state| v1::ReplicaState {
            failure: "a segment is missing".to_owned(),
            ..state
        });
        let planned = plan(&answers(&[1, 2], &[(1, damaged)]));
        assert_eq!(planned[0].survivor, None);
        assert_eq!(planned[0].lost, [1, 2]);
        assert_eq!(planned[0].failed, [1]);
    }

    #[test]
    fn a_majority_that_is_left_gives_up_nothing() {
        let states = [(1, holds(3, 9)), (2, holds(3, 8))];
        assert_eq!(survivor(&answers(&[1, 2, 3], &states)), None);
    }

    #[test]
    fn a_majority_that_lost_its_cache_continues_from_the_most_complete_with_a_loss() {
        let unsure = |last_index| {
            holds(3, last_index).map(|state| v1::ReplicaState {
                has_lost_cache: true,
                is_placement_binding: true,
                ..state
            })
        };
        let known = answers(&[1, 2, 3], &[(1, unsure(8)), (2, unsure(9))]);
        assert_eq!(survivor(&known), Some((2, vec![3])));
        assert!(!plan(&known)[0].is_lossless);
    }

    #[test]
    fn a_move_needs_a_majority_of_the_new_voters_too() {
        let promoted = holds(3, 9).map(|state| v1::ReplicaState {
            voter_broker_ids: vec![1, 2],
            ..state
        });
        let states = [(1, promoted), (2, holds(3, 8))];
        assert_eq!(survivor(&answers(&[1], &states)), None);
        assert_eq!(survivor(&answers(&[1], &states[..1])), Some((1, vec![2])));
    }

    #[test]
    fn a_new_voter_that_is_ahead_is_kept() {
        let stale = holds(3, 9).map(|state| v1::ReplicaState {
            voter_broker_ids: vec![2, 3, 4],
            ..state
        });
        let states = [(1, stale), (2, holds(4, 20))];
        assert_eq!(survivor(&answers(&[1], &states)), Some((2, vec![3, 4])));
    }

    #[test]
    fn a_replica_that_a_move_has_removed_is_not_taken_for_one_that_is_rebuilt() {
        let state = |is_voter, last_index| {
            holds(3, last_index).map(|state| v1::ReplicaState {
                is_voter,
                voter_broker_ids: vec![3, 4, 5],
                ..state
            })
        };
        let states = [
            (1, state(false, 8)),
            (2, state(false, 8)),
            (5, state(true, 9)),
        ];
        let known = answers(&[1, 2, 3], &states);
        assert_eq!(survivor(&known), Some((5, vec![3, 4])));
        let why = elections(&known).pop_first().unwrap().1.why_stuck("t");
        assert!(why.unwrap().contains("bring brokers 3, 4 back"));
    }

    #[test]
    fn a_replica_that_a_move_has_removed_is_kept_if_the_one_that_stays_has_failed() {
        let state = |last_index, failure: &str| {
            holds(3, last_index).map(|state| v1::ReplicaState {
                is_voter: !failure.is_empty(),
                voter_broker_ids: vec![1],
                failure: failure.to_owned(),
                ..state
            })
        };
        let states = [
            (1, state(9, "the journal is damaged")),
            (2, state(7, "")),
            (3, state(8, "")),
        ];
        for (placed, kept) in [(&[1, 2, 3][..], 3), (&[1, 2], 2)] {
            let known = answers(placed, &states[..placed.len()]);
            assert_eq!(survivor(&known), Some((kept, vec![1])));
            assert!(!plan(&known)[0].is_lossless);
        }
    }

    #[test]
    fn a_replica_that_a_move_adds_is_kept_if_it_has_the_most() {
        let state = |last_index, failure: &str| {
            holds(3, last_index).map(|state| v1::ReplicaState {
                is_voter: !failure.is_empty(),
                voter_broker_ids: vec![1],
                failure: failure.to_owned(),
                is_placement_binding: true,
                ..state
            })
        };
        let (damaged, added) = (|end| (1, state(end, "zeros")), |end| (2, state(end, "")));
        for (states, kept) in [
            (vec![damaged(7), added(9), (3, state(8, ""))], 2),
            (vec![damaged(9), added(9)], 2),
            (vec![added(9)], 2),
            (vec![damaged(9), added(8)], 2),
            (vec![added(0)], 0),
            (vec![(2, state(9, "zeros"))], 0),
        ] {
            let known = answers(&[1], &states);
            assert_eq!(survivor(&known), Some((kept, vec![1])), "{states:?}");
            assert!(!plan(&known)[0].is_lossless);
        }
        for (end, kept) in [(8, 3), (9, 3), (10, 2)] {
            let known = answers(&[3, 4, 5], &[added(end), (3, holds(3, 9))]);
            assert_eq!(survivor(&known), Some((kept, vec![4, 5])));
        }
    }

    #[test]
    fn a_new_replica_that_does_not_answer_is_waited_for_whatever_is_left() {
        for (placed, state, kept) in [
            (&[1][..], holds(3, 9), 2),
            (&[1, 2], holds(3, 9), 2),
            (&[1], None, 0),
        ] {
            let mut known = answers(placed, &[(2, state)]);
            known[0].1.partitions[0].silent = Vec::from([1, 3].map(|broker_id| v1::SilentBroker {
                broker_id,
                lost_after_ms: 60_000,
                ..v1::SilentBroker::default()
            }));
            assert_eq!(survivor(&known), Some((kept, vec![1, 3])));
            assert_eq!(plan(&known)[0].silent[1].lost_in, Duration::from_secs(60));
        }
    }

    #[test]
    fn a_replica_that_is_being_rebuilt_is_kept_if_it_has_the_most() {
        let rebuilt = |end| {
            let is_voter = false;
            let state = holds(3, end).map(|state| v1::ReplicaState { is_voter, ..state });
            (3, state)
        };
        for (states, kept, lost) in [
            (vec![rebuilt(5)], 3, vec![1, 2]),
            (vec![rebuilt(0)], 0, vec![1, 2, 3]),
            (vec![(2, holds(3, 4)), rebuilt(5)], 3, vec![1]),
            (vec![(2, holds(3, 5)), rebuilt(5)], 2, vec![1, 3]),
        ] {
            let known = answers(&[1, 2, 3], &states);
            assert_eq!(survivor(&known), Some((kept, lost)));
            assert_eq!(plan(&known)[0].is_being_rebuilt, kept == 3);
        }
    }

    #[test]
    fn what_one_holder_knows_to_be_led_is_led() {
        let mut known = answers(&[1, 2, 3], &[(1, holds(3, 9))]);
        known.push((2, v1::DescribeLeaderlessResponse::default()));
        assert_eq!(survivor(&known), None);
        known[1].0 = 4;
        assert_eq!(survivor(&known), Some((1, vec![2, 3])));
    }

    #[test]
    fn a_holder_that_has_missed_a_move_is_waited_for_unless_its_replica_has_failed() {
        for (failure, is_stuck) in [("", false), ("the data directory failed", true)] {
            let old = holds(3, 9).map(|state| v1::ReplicaState {
                failure: failure.to_owned(),
                ..state
            });
            let mut known = answers(&[4], &[(1, Some(v1::ReplicaState::default())), (4, old)]);
            known[1].1.partitions[0].epoch -= 1;
            let found = elections(&known).values().any(Election::is_stuck);
            assert_eq!(found, is_stuck, "{failure}");
        }
    }

    #[test]
    fn a_replica_of_no_use_is_lost_though_its_broker_answers() {
        let damaged = holds(9, 9).map(|state| v1::ReplicaState {
            failure: "a bit flipped".to_owned(),
            ..state
        });
        let learner = holds(3, 7).map(|state| v1::ReplicaState {
            is_voter: false,
            ..state
        });
        let states = [(1, damaged), (2, holds(3, 8)), (3, learner)];
        assert_eq!(
            survivor(&answers(&[1, 2, 3], &states)),
            Some((2, vec![1, 3]))
        );
    }

    #[test]
    fn no_loss_is_claimed_only_where_every_majority_has_a_remaining_replica() {
        let state = |is_placement_binding, voters: &[u32]| {
            holds(3, 9).map(|state| v1::ReplicaState {
                is_placement_binding,
                voter_broker_ids: voters.to_vec(),
                ..state
            })
        };
        let is_lossless = |placed: &[u32], states: &[(u32, Option<v1::ReplicaState>)]| {
            plan(&answers(placed, states))[0].is_lossless
        };
        assert!(is_lossless(&[1, 2], &[(1, state(true, &[1, 2]))]));
        assert!(!is_lossless(&[1, 2, 3], &[(1, state(true, &[1, 2, 3]))]));
        // The new voters of a move may have gone on alone, unless its last leader knows better.
        let moved = |knows| [(1, state(knows, &[1, 4, 5])), (2, state(false, &[1, 4, 5]))];
        assert!(is_lossless(&[1, 2, 3], &moved(true)));
        assert!(!is_lossless(&[1, 2, 3], &moved(false)));
    }

    #[test]
    fn a_damaged_replica_is_kept_only_if_none_with_its_end_is_whole_and_then_with_a_loss() {
        let state = |last_index, is_damaged| {
            holds(3, last_index).map(|state| v1::ReplicaState {
                is_damaged,
                is_placement_binding: true,
                voter_broker_ids: vec![1, 4, 5],
                ..state
            })
        };
        let kept = |first, second| {
            let states = [(1, first), (2, second), (3, state(8, false))];
            let lost = plan(&answers(&[1, 2, 3], &states)).remove(0);
            (
                lost.survivor.unwrap().broker,
                lost.is_damaged,
                lost.is_lossless,
            )
        };
        assert_eq!(kept(state(9, false), state(9, false)), (1, false, true));
        assert_eq!(kept(state(9, true), state(9, false)), (2, false, true));
        assert_eq!(kept(state(9, true), state(9, true)), (1, true, false));
        assert_eq!(kept(state(9, true), state(8, false)), (1, true, false));
    }

    #[test]
    fn where_nothing_is_left_there_is_nothing_to_begin_with() {
        let states = [(9, None)];
        assert_eq!(survivor(&answers(&[1, 2], &states)), Some((0, vec![1, 2])));
    }

    #[test]
    fn a_broker_that_knows_older_replicas_is_not_asked() {
        let mut known = answers(&[1, 2, 3], &[(1, holds(3, 8)), (2, holds(9, 9))]);
        known[1].1.partitions[0].epoch = 2;
        known[1].0 = 9;
        assert_eq!(survivor(&known), Some((1, vec![2, 3])));
        let planned = plan(&known);
        assert_eq!(planned[0].request.epoch, 3);
        assert_eq!(planned[0].request.log_end_offset, 800);
    }

    #[test]
    fn who_heard_a_silent_broker_last_says_how_long_it_still_has() {
        let states = [(1, holds(3, 8)), (2, holds(3, 7))];
        let mut known = answers(&[1, 2, 3, 4, 5], &states);
        let silent = |broker_id, silent_ms| v1::SilentBroker {
            broker_id,
            silent_ms,
            lost_after_ms: 60_000,
        };
        known[0].1.partitions[0].silent = vec![silent(4, 90_000), silent(5, 70_000)];
        known[1].1.partitions[0].silent = vec![silent(1, 3_000), silent(4, 20_000)];
        // Broker 3 answers: that its replica is of no use is known, not guessed.
        known.push((3, v1::DescribeLeaderlessResponse::default()));
        known[2].1.partitions = answers(&[1, 2, 3, 4, 5], &[(3, None)])[0]
            .1
            .partitions
            .clone();
        known[0].1.partitions[0].silent.push(silent(3, 0));
        let planned = plan(&known);
        let left: Vec<_> = planned[0]
            .silent
            .iter()
            .map(|at| (at.broker, at.lost_in.as_secs()))
            .collect();
        assert_eq!(left, [(4, 40), (5, 0)]);
    }
}
