//! Chooses the replica from which to recover a partition that permanently lost its majority, and
//! works out the data loss.
//!
//! Pure: computes a plan from the brokers' responses. As far as the remaining replicas know, the
//! one with the highest term, then index, holds all that a majority acknowledged: none with less
//! could have been leader. A silent broker may still return; the plan says how long to wait for it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_proto::{TopicPartition, v1};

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
    /// adds, if no leader can be elected without them.
    pub lost: Vec<u32>,
    /// Those of them that do not answer but may come back. The partition cannot be recovered until
    /// each has been silent for long enough.
    pub silent: Vec<SilentBroker>,
    /// The replica that it can be recovered from; `None` if none is left.
    pub survivor: Option<RemainingReplica>,
    /// For an internal partition with the offsets of consumer groups: the ids of the groups in the
    /// remaining replica, up to a thousand. Their latest commits may be lost.
    pub groups: Vec<String>,
    /// The total number of these groups.
    pub group_count: u32,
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

/// A broker's id and its response.
pub(crate) type Answer = (u32, v1::DescribeLeaderlessResponse);

/// The partitions that need recovery. A partition is left out if a majority of its replicas can
/// still elect a leader, or if a broker with one of its replicas knows a leader.
pub(crate) fn plan(answers: &[Answer]) -> Vec<OfflinePartition> {
    let mut partitions: BTreeMap<TopicPartition, Vec<(u32, &v1::LeaderlessPartition)>> =
        BTreeMap::new();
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
    let lost = partitions.into_iter().filter_map(|(key, described)| {
        let newest = described.iter().map(|(_, at)| at.epoch).max()?;
        let known: Vec<_> = described
            .into_iter()
            .filter(|(_, at)| at.epoch == newest)
            .collect();
        let placed = &known.first()?.1.replica_broker_ids;
        let states = known.iter().filter_map(|(_, at)| at.replica.as_ref());
        let voters = states.flat_map(|state| &state.voter_broker_ids);
        let placed: BTreeSet<_> = placed.iter().chain(voters).collect();
        let mut holders = answers.iter().filter(|(broker, _)| placed.contains(broker));
        let says_so = |(broker, _): &Answer| known.iter().any(|(by, _)| by == broker);
        if !holders.all(says_so) {
            return None;
        }
        let answered: BTreeSet<u32> = answers.iter().map(|(broker, _)| *broker).collect();
        let mut lost = of_partition(&key, &known)?;
        lost.silent
            .retain(|silent| !answered.contains(&silent.broker));
        Some(lost)
    });
    lost.collect()
}

fn of_partition(
    key: &TopicPartition,
    known: &[(u32, &v1::LeaderlessPartition)],
) -> Option<OfflinePartition> {
    let (_, placed) = known.first()?;
    let replicas = placed.replica_broker_ids.clone();
    let is_well = |state: &&v1::ReplicaState| state.failure.is_empty() && state.is_voter;
    let mut well: Vec<_> = known
        .iter()
        .filter(|(broker, _)| replicas.contains(broker))
        .filter_map(|(broker, at)| Some((*broker, at.replica.as_ref().filter(is_well)?)))
        .collect();
    let blocking = blocking_voters(&well, known);
    if well.len() * 2 > replicas.len() && blocking.is_empty() {
        return None;
    }
    // Among equal replicas, the preferred broker wins.
    well.sort_by_key(|(broker, _)| replicas.iter().position(|placed| placed == broker));
    let best = well
        .iter()
        .rev()
        .max_by_key(|(_, state)| (state.last_term, state.last_index));
    let well: BTreeSet<u32> = well.iter().map(|(broker, _)| *broker).collect();
    let mut lost: Vec<u32> = replicas.clone();
    lost.retain(|broker| !well.contains(broker));
    lost.extend(blocking.iter().filter(|broker| !replicas.contains(broker)));
    let request = v1::RecoverPartitionRequest {
        partition: placed.partition.clone(),
        epoch: placed.epoch,
        replica_id: best.map_or(0, |(_, state)| state.replica_id),
        lost_broker_ids: lost.clone(),
        log_end_offset: best.map_or(0, |(_, state)| state.log_end_offset),
    };
    let left = best.and_then(|(broker, _)| known.iter().find(|(by, _)| by == broker));
    let groups = left.map_or_else(Vec::new, |(_, at)| at.group_ids.clone());
    Some(OfflinePartition {
        topic: key.topic.to_string(),
        partition: key.partition,
        replicas,
        silent: silent(&lost, known),
        groups,
        group_count: left.map_or(0, |(_, at)| at.group_count),
        lost,
        survivor: best.map(|(broker, state)| RemainingReplica {
            broker: *broker,
            log_start_offset: state.log_start_offset,
            log_end_offset: state.log_end_offset,
            high_watermark: state.high_watermark,
        }),
        request,
    })
}

/// The missing voters of those replicas in `well` that lack a majority of their voters. A
/// reassignment may have promoted them. Empty if a replica that it adds is ahead of all in `well`:
/// a recovery would abandon that one's records.
fn blocking_voters(
    well: &[(u32, &v1::ReplicaState)],
    known: &[(u32, &v1::LeaderlessPartition)],
) -> BTreeSet<u32> {
    let end = |state: &v1::ReplicaState| (state.last_term, state.last_index);
    let newest = well.iter().map(|(_, state)| end(state)).max();
    let mut answering = known.iter().filter_map(|(_, at)| at.replica.as_ref());
    if answering.any(|state| state.failure.is_empty() && Some(end(state)) > newest) {
        return BTreeSet::new();
    }
    let can_vote = |voter: &u32| {
        let said = known.iter().find(|(broker, _)| broker == voter);
        let replica = said.and_then(|(_, at)| at.replica.as_ref());
        replica.is_some_and(|replica| replica.failure.is_empty())
    };
    let missing = well.iter().filter_map(|(_, state)| {
        let voters = state.voter_broker_ids.iter().copied();
        let (up, missing): (Vec<_>, Vec<_>) = voters.partition(can_vote);
        (up.len() <= missing.len()).then_some(missing)
    });
    missing.flatten().collect()
}

/// The lost brokers that another broker reports as silent. The most recent contact counts.
fn silent(lost: &[u32], known: &[(u32, &v1::LeaderlessPartition)]) -> Vec<SilentBroker> {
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
    fn a_majority_that_is_left_gives_up_nothing() {
        let states = [(1, holds(3, 9)), (2, holds(3, 8))];
        assert_eq!(survivor(&answers(&[1, 2, 3], &states)), None);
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
    fn an_old_replica_does_not_replace_a_new_one_that_is_ahead() {
        let stale = holds(3, 9).map(|state| v1::ReplicaState {
            voter_broker_ids: vec![2, 3, 4],
            ..state
        });
        let states = [(1, stale), (2, holds(4, 20))];
        assert_eq!(survivor(&answers(&[1], &states)), None);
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
    fn a_replica_of_no_use_is_lost_though_its_broker_answers() {
        let damaged = holds(9, 9).map(|state| v1::ReplicaState {
            failure: "a bit flipped".to_owned(),
            ..state
        });
        let learner = holds(9, 9).map(|state| v1::ReplicaState {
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
