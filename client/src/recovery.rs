//! Chooses the replica from which to recover a partition that permanently lost its majority, and
//! works out the data loss.
//!
//! Pure: computes a plan from the brokers' responses. As far as the remaining replicas know, the
//! one with the highest term, then index, holds all that a majority acknowledged: none with less
//! could have been leader. A silent broker may still return; the plan says how long to wait for it.

mod candidates;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_proto::election::{Election, Outlook, Standing};
use highwater_proto::wire::Wire;
use highwater_proto::{CollectTree as _, TopicPartition, v1};

use self::candidates::{Candidate, Kind, best, candidates, end, is_lossless, well};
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
    /// The failed replicas that may hold more than the remaining one.
    pub repairable: Vec<OtherReplica>,
    /// The usable replicas that could be kept instead. Their files stay.
    pub unused: Vec<OtherReplica>,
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
    /// Whether the remaining replica was stopped for a rebuild. Its groups are not known then,
    /// and of its transactions only those that their coordinators have not ended.
    pub is_stopped: bool,
    /// Why the remaining replica has failed, if it has. The partition goes on after its repair.
    pub failure: Option<String>,
    /// The transactions that are open in the remaining replica, and those of which it has nothing
    /// although their coordinators count the partition in.
    pub transactions: Vec<InterruptedTransaction>,
    /// Whether all coordinators have told their transactions.
    pub has_all_transactions: bool,
    /// The request that recovers it.
    pub(crate) request: v1::RecoverPartitionRequest,
}

impl OfflinePartition {
    /// The id of the remaining replica's log.
    pub fn kept_log(&self) -> Option<u64> {
        self.survivor.as_ref().map(|_| self.request.replica_id)
    }

    /// Whether it can be recovered, but perhaps not with all that was committed.
    pub fn is_lossy(&self) -> bool {
        self.survivor.is_some() && !self.is_lossless
    }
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

/// A replica on a broker which is up, other than the one that is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OtherReplica {
    /// Its broker.
    pub broker: u32,
    /// The id of its log, by which it can be [chosen](crate::Admin::lost_partitions_keeping).
    pub log: u64,
    /// The offset after its last record; `None` if that is known only after a restart.
    pub log_end_offset: Option<u64>,
    /// Whether it was stopped for a rebuild. If it has failed, it can be kept once it is repaired.
    pub is_stopped: bool,
}

impl OtherReplica {
    fn new(broker: u32, state: &v1::ReplicaState, is_stopped: bool) -> Self {
        Self {
            broker,
            log: state.replica_id,
            log_end_offset: (state.last_index > 0).then_some(state.log_end_offset),
            is_stopped,
        }
    }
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

/// A transaction that is unfinished in a partition that can be recovered.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct InterruptedTransaction {
    /// Its owner; `None` if no coordinator names it, or this user may not describe it.
    pub owner: Option<TransactionOwner>,
    /// Its producer id.
    pub producer_id: i64,
    /// The offset of its first record; `None` if the remaining replica has none, as that of a
    /// coordinator, or is stopped.
    pub first_offset: Option<u64>,
    /// How it ends after the recovery.
    pub fate: TransactionFate,
}

/// How a transaction ends in a recovered partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TransactionFate {
    /// It is not decided yet. Its coordinator ends it, and aborts it unless the recovery is
    /// [lossless](OfflinePartition::is_lossless).
    Open,
    /// Its coordinator knows it as committed, so it is committed.
    Committed,
    /// Its coordinator knows it as aborted, so it is aborted.
    Aborted,
    /// Its outcome is lost, so it is aborted, although it may be committed elsewhere.
    Forgotten,
    /// A coordinator does not answer.
    Unknown,
    /// Its commit is under way together with its last batches. It is committed if those are kept,
    /// even without earlier records. Otherwise it is aborted everywhere, even if acknowledged.
    Committing,
}

impl From<&v1::InterruptedTransaction> for InterruptedTransaction {
    fn from(transaction: &v1::InterruptedTransaction) -> Self {
        Self {
            owner: Wire::decode(transaction.owner.clone()).unwrap_or_default(),
            producer_id: transaction.producer.unwrap_or_default().producer_id,
            first_offset: transaction.first_offset,
            fate: match transaction.fate() {
                v1::TransactionFate::Open => TransactionFate::Open,
                v1::TransactionFate::Committed => TransactionFate::Committed,
                v1::TransactionFate::Aborted => TransactionFate::Aborted,
                v1::TransactionFate::Committing => TransactionFate::Committing,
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
        .collect_tree()
}

/// The partitions that need recovery. A partition is left out if a majority of its replicas can
/// still elect a leader, or if a broker with one of its replicas knows a leader. The replicas
/// with the ids in `chosen` are kept whatever the others hold.
pub(crate) fn plan(answers: &[Answer], chosen: &[u64]) -> Vec<OfflinePartition> {
    let answered: BTreeSet<u32> = answers.iter().map(|(broker, _)| *broker).collect_tree();
    let lost = leaderless(answers).into_iter().filter_map(|(key, known)| {
        let mut lost = of_partition(&key, &known, chosen)?;
        lost.silent
            .retain(|silent| !answered.contains(&silent.broker));
        Some(lost)
    });
    lost.collect()
}

/// The brokers that a plan counts as lost although nothing shows it: they have not answered, are
/// not silent, and have not lost their disks. Such a broker has come up a moment ago.
pub(crate) fn unexplained(answers: &[Answer], plan: &[OfflinePartition]) -> BTreeSet<u32> {
    let mut brokers = BTreeSet::new();
    for partition in plan {
        let is_silent = |broker: &u32| partition.silent.iter().any(|it| it.broker == *broker);
        brokers.extend(partition.lost.iter().filter(|broker| !is_silent(broker)));
    }
    for (broker, answer) in answers {
        brokers.remove(broker);
        for wiped in answer.partitions.iter().flat_map(|it| &it.lost_broker_ids) {
            brokers.remove(wiped);
        }
    }
    brokers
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
        let failed: BTreeSet<_> = failed.map(|(broker, _)| *broker).collect_tree();
        let newest = known.iter().map(|(_, at)| at.epoch).max();
        known.retain(|(_, at)| Some(at.epoch) == newest);
        let placed = known.iter().flat_map(|(_, at)| &at.replica_broker_ids);
        let states = known.iter().filter_map(|(_, at)| at.replica.as_ref());
        let voters = states.flat_map(|state| &state.voter_broker_ids);
        let placed: BTreeSet<_> = placed.chain(voters).collect_tree();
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
        } else if state.is_voter || state.has_stale_voters || is_removed || !is_placed {
            Standing::Votes
        } else {
            Standing::Rebuilding
        };
        if state.has_stale_voters {
            election.voters.push(Vec::new());
        } else if standing == Standing::Votes && (is_placed || state.is_voter) && !voters.is_empty()
        {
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

fn of_partition(
    key: &TopicPartition,
    known: &[Report<'_>],
    chosen: &[u64],
) -> Option<OfflinePartition> {
    let (election, (_, placed)) = (election(known), known.first()?);
    let Outlook::NoQuorum(lack) = election.outlook() else {
        return None;
    };
    let replicas = election.replicas.clone();
    let all = candidates(&election, known, chosen);
    let best = best(&all);
    let mut lost = replicas.clone();
    lost.retain(|at| well(&all).chain(&best).all(|it| it.broker != *at));
    // A new replica that does not answer may hold more than any other, with or without a vote.
    let unheard = known.iter().flat_map(|(_, at)| &at.silent);
    let mut new: BTreeSet<_> = unheard.map(|it| it.broker_id).collect_tree();
    new.retain(|at| known.iter().all(|(by, _)| by != at));
    new.extend(lack.missing.keys());
    new.retain(|at| !replicas.contains(at) && best.is_none_or(|best| best.broker != *at));
    lost.extend(new);
    let is_lossless = best.is_some_and(|best| is_lossless(best, &all, replicas.len()));
    let request = v1::RecoverPartitionRequest {
        partition: placed.partition.clone(),
        epoch: placed.epoch,
        replica_id: best.map_or(0, |it| it.state.replica_id),
        lost_broker_ids: lost.clone(),
        log_end_offset: best.map_or(0, |it| it.state.log_end_offset),
        is_lossless,
    };
    let is_stopped = best.is_some_and(|it| it.kind == Kind::Replaced);
    let failed_one = best.filter(|it| it.kind == Kind::Failed);
    let left = best.filter(|_| !is_stopped).map(|it| it.report);
    Some(OfflinePartition {
        topic: key.topic.to_string(),
        partition: key.partition,
        silent: silent(&lost, known),
        failed: failed(&lost, known),
        repairable: match is_lossless {
            true => Vec::new(),
            false => repairable(known, best),
        },
        groups: left.map_or_else(Vec::new, |at| at.group_ids.clone()),
        group_count: left.map_or(0, |at| at.group_count),
        is_lossless,
        is_damaged: best.is_some_and(|it| it.state.is_damaged) || failed_one.is_some(),
        is_stopped,
        failure: failed_one.map(|it| it.state.failure.clone()),
        unused: unused(&all, request.replica_id),
        transactions: best.map_or_else(Vec::new, transactions),
        has_all_transactions: best.is_some_and(|it| it.report.has_all_transactions),
        lost,
        survivor: best.map(|Candidate { broker, state, .. }| RemainingReplica {
            broker,
            log_start_offset: state.log_start_offset,
            log_end_offset: state.log_end_offset,
            high_watermark: state.high_watermark,
        }),
        replicas,
        request,
    })
}

fn transactions(kept: Candidate<'_>) -> Vec<InterruptedTransaction> {
    use TransactionFate::{Committed, Committing, Open};
    let mut all = Vec::from_iter(
        kept.report
            .transactions
            .iter()
            .map(InterruptedTransaction::from),
    );
    // The report is about the replica that was to replace it.
    if kept.kind == Kind::Replaced {
        all.retain(|it| {
            it.first_offset.is_none() || matches!(it.fate, Open | Committing | Committed)
        });
        all.iter_mut().for_each(|it| it.first_offset = None);
    }
    all
}

fn unused(all: &[Candidate<'_>], kept: u64) -> Vec<OtherReplica> {
    let others = all
        .iter()
        .filter(|it| it.state.replica_id != kept && it.kind != Kind::Repaired);
    let described =
        others.map(|it| OtherReplica::new(it.broker, it.state, it.kind == Kind::Replaced));
    described.collect()
}

/// The failed replicas that may end later than the `best` of the others.
fn repairable(known: &[Report<'_>], best: Option<Candidate<'_>>) -> Vec<OtherReplica> {
    let is_ahead = |state: &v1::ReplicaState| best.is_none_or(|best| end(state) > end(best.state));
    let mut failed = Vec::new();
    for (broker, at) in known {
        let own = at.replica.iter().filter(|it| is_ahead(it));
        let is_stopped = |state| at.replaced.as_ref() == Some(state);
        // One that has not been read since it was stopped tells nothing of its log.
        let replaced = (at.replaced.iter()).filter(|it| is_ahead(it) || it.last_index == 0);
        let states = own.chain(replaced).filter(|it| !it.failure.is_empty());
        failed.extend(states.map(|it| OtherReplica::new(*broker, it, is_stopped(it))));
    }
    failed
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
mod tests;
