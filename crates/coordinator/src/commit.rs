//! Committing, fetching and deleting offsets.

use std::collections::BTreeSet;

use highwater_proto::TopicIdPartition;

use super::classic::{Phase, consumer_protocol};
use super::command::{Commit, CommitItem, DeleteOffsets, FetchOffsets, KafkaCommit};
use super::error::Error;
use super::event::Change;
use super::group::{Epoch, Group};

/// Decides which offsets of a commit are accepted, and why the others are not.
///
/// # Errors
/// Why the whole commit is rejected.
pub(super) fn decide(
    group: Option<&Group>,
    commit: Commit,
    now_ms: i64,
) -> Result<(Option<Change>, Vec<Option<Error>>), Error> {
    let refusals = refusals(group, &commit)?;
    let valid = commit
        .items
        .into_iter()
        .zip(&refusals)
        .filter(|(_, refusal)| refusal.is_none());
    let change = committed(valid.map(|(item, _)| item), now_ms);
    Ok((change, refusals))
}

/// Checks the offsets of a transaction; all are accepted or none.
pub(super) fn check_all(group: Option<&Group>, commit: &Commit) -> Result<(), Error> {
    refusals(group, commit)?
        .into_iter()
        .flatten()
        .next()
        .map_or(Ok(()), Err)
}

fn refusals(group: Option<&Group>, commit: &Commit) -> Result<Vec<Option<Error>>, Error> {
    let refusals: Vec<_> = match &commit.member {
        None => {
            let members = group.map_or(0, Group::member_count);
            if members > 0 {
                return Err(Error::NotEmpty { members });
            }
            commit.items.iter().map(|_| None).collect()
        }
        Some((member, epoch)) => {
            let record = group
                .and_then(|group| group.record(member))
                .ok_or(Error::UnknownMember)?;
            if record.held.is_away {
                return Err(Error::Away);
            }
            if *epoch > record.held.epoch {
                return Err(Error::FencedEpoch {
                    asked: *epoch,
                    current: record.held.epoch,
                });
            }
            let refusal = |since: Option<Epoch>| match since {
                None => Some(Error::NotAssigned),
                Some(since) if since > *epoch => Some(Error::StaleEpoch {
                    asked: *epoch,
                    since,
                }),
                Some(_) => None,
            };
            commit
                .items
                .iter()
                .map(|item| refusal(record.held.since(item.partition)))
                .collect()
        }
    };
    Ok(refusals)
}

/// Checks the member for which a Kafka producer commits in a transaction. It need not name one, and
/// may commit during a rebalance.
pub(super) fn check_kafka_producer(
    group: Option<&Group>,
    commit: &KafkaCommit,
) -> Result<(), Error> {
    if commit.generation < 0 && commit.identity.member.is_empty() {
        return Ok(());
    }
    match check_kafka_member(group.ok_or(Error::UnknownMember)?, commit) {
        Err(Error::Rebalancing) => Ok(()),
        checked => checked,
    }
}

/// The changes that a Kafka client's commit makes.
///
/// # Errors
/// Why the client may not commit.
pub(super) fn decide_for_kafka(
    group: Option<&Group>,
    commit: KafkaCommit,
    now_ms: i64,
) -> Result<Vec<Change>, Error> {
    if commit.generation >= 0 || group.is_some_and(|group| !group.is_empty()) {
        check_kafka_member(group.ok_or(Error::UnknownGroup)?, &commit)?;
    }
    let mut changes = Vec::from_iter(committed(commit.items.into_iter(), now_ms));
    if group.is_some() && !commit.cleared.is_empty() {
        changes.push(Change::OffsetsRemoved(commit.cleared));
    }
    Ok(changes)
}

fn check_kafka_member(group: &Group, commit: &KafkaCommit) -> Result<(), Error> {
    if let Some(classic) = &group.classic {
        classic.member_in(&commit.identity, commit.generation)?;
        return match classic.phase() {
            Phase::Completing => Err(Error::Rebalancing),
            _ => Ok(()),
        };
    }
    let record = group.record(&commit.identity.member);
    let held = &record.ok_or(Error::UnknownMember)?.held;
    if held.is_away {
        return Err(Error::Away);
    }
    let asked = Epoch(u64::try_from(commit.generation).unwrap_or(0));
    let partitions = commit.items.iter().map(|item| &item.partition);
    let has_held_all = partitions
        .chain(&commit.cleared)
        .all(|partition| held.since(*partition).is_some_and(|since| since <= asked));
    if asked == held.epoch || (asked < held.epoch && has_held_all) {
        return Ok(());
    }
    let since = held.epoch;
    Err(Error::StaleEpoch { asked, since })
}

fn committed(items: impl Iterator<Item = CommitItem>, at_ms: i64) -> Option<Change> {
    let offsets: Vec<_> = items.collect();
    (!offsets.is_empty()).then_some(Change::OffsetsCommitted { at_ms, offsets })
}

/// Decides which offsets can be deleted.
///
/// # Errors
/// There is no such group, or it has members whose subscriptions are opaque.
pub(super) fn delete(
    group: Option<&Group>,
    delete: DeleteOffsets,
) -> Result<(Option<Change>, Vec<Option<Error>>), Error> {
    let group = group.ok_or(Error::UnknownGroup)?;
    let read: BTreeSet<_> = match &group.classic {
        Some(classic) => {
            consumer_protocol::subscribed(classic, &delete.catalog).ok_or(Error::NotEmpty {
                members: group.member_count(),
            })?
        }
        None => {
            let topics = group
                .records
                .values()
                .flat_map(|record| &record.member.topics);
            topics.copied().collect()
        }
    };
    let is_read = |partition: &TopicIdPartition| {
        read.contains(&partition.topic) || group.owners.contains_key(partition)
    };
    let refusals: Vec<_> = delete
        .partitions
        .iter()
        .map(|partition| is_read(partition).then_some(Error::Subscribed))
        .collect();
    let valid = delete.partitions.into_iter().zip(&refusals);
    let removed: Vec<_> = valid
        .filter(|(_, refusal)| refusal.is_none())
        .map(|(partition, _)| partition)
        .collect();
    let change = (!removed.is_empty()).then_some(Change::OffsetsRemoved(removed));
    Ok((change, refusals))
}

/// Checks that a member may fetch offsets with the epoch that it sent. Any classic member may.
///
/// # Errors
/// The member is unknown or has left temporarily, or its epoch is fenced.
pub(super) fn check_fetcher(group: Option<&Group>, fetch: &FetchOffsets) -> Result<(), Error> {
    let Some((member, epoch)) = &fetch.member else {
        return Ok(());
    };
    if group.is_some_and(|group| group.classic.is_some()) {
        return Ok(());
    }
    let record = group
        .and_then(|group| group.record(member))
        .ok_or(Error::UnknownMember)?;
    let held = &record.held;
    if held.is_away {
        return Err(Error::Away);
    }
    if *epoch > held.epoch || *epoch < held.known_epoch {
        return Err(Error::FencedEpoch {
            asked: *epoch,
            current: held.epoch,
        });
    }
    Ok(())
}
