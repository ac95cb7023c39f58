//! Committing, fetching and deleting offsets.

use super::classic::{Phase, consumer_protocol};
use super::command::{Commit, CommitItem, DeleteOffsets, FetchOffsets, KafkaCommit};
use super::consumer;
use super::error::Error;
use super::event::Change;
use super::group::{Group, Kind};
use super::share::group::as_share;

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
    match (&commit.member, group.map(|group| &group.kind)) {
        (_, Some(Kind::Share(_))) => Err(Error::ShareGroup),
        (Some((member, epoch)), Some(Kind::Consumer(group))) => {
            consumer::commit::refusals(group, member, *epoch, &commit.items)
        }
        (Some(_), Some(Kind::Classic(_)) | None) => Err(Error::UnknownMember),
        (None, Some(Kind::Consumer(_) | Kind::Classic(_)) | None) => {
            match group.map_or(0, Group::member_count) {
                0 => Ok(vec![None; commit.items.len()]),
                members => Err(Error::NotEmpty { members }),
            }
        }
    }
}

/// Checks the member for which a Kafka producer commits in a transaction. It need not name one, and
/// may commit during a rebalance.
pub(super) fn check_kafka_producer(
    group: Option<&Group>,
    commit: &KafkaCommit,
) -> Result<(), Error> {
    refuse_share(group)?;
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
    refuse_share(group)?;
    if commit.generation >= 0 || group.is_some_and(|group| !group.is_empty()) {
        check_kafka_member(group.ok_or(Error::UnknownGroup)?, &commit)?;
    }
    let mut changes = Vec::from_iter(committed(commit.items.into_iter(), now_ms));
    if group.is_some() && !commit.cleared.is_empty() {
        changes.push(Change::OffsetsRemoved(commit.cleared));
    }
    Ok(changes)
}

/// A share group has no offsets, even while it has no members.
fn refuse_share(group: Option<&Group>) -> Result<(), Error> {
    match group.and_then(as_share) {
        Some(_) => Err(Error::ShareGroup),
        None => Ok(()),
    }
}

fn check_kafka_member(group: &Group, commit: &KafkaCommit) -> Result<(), Error> {
    match &group.kind {
        Kind::Consumer(group) => consumer::commit::check_kafka_member(group, commit),
        Kind::Classic(group) => {
            group.member_in(&commit.identity, commit.generation)?;
            match group.phase() {
                Phase::Completing => Err(Error::Rebalancing),
                _ => Ok(()),
            }
        }
        Kind::Share(_) => Err(Error::ShareGroup),
    }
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
    let partitions = delete.partitions.iter();
    let refusal = |is_read: bool| is_read.then_some(Error::Subscribed);
    let refusals: Vec<_> = match &group.kind {
        Kind::Consumer(group) => {
            let is_read = consumer::commit::is_read_by(group);
            partitions.map(|one| refusal(is_read(one))).collect()
        }
        Kind::Classic(group) => {
            let members = group.members.len();
            let read = consumer_protocol::subscribed(group, &delete.catalog);
            let read = read.ok_or(Error::NotEmpty { members })?;
            partitions
                .map(|one| refusal(read.contains(&one.topic)))
                .collect()
        }
        Kind::Share(_) => return Err(Error::ShareGroup),
    };
    let valid = delete.partitions.into_iter().zip(&refusals);
    let removed: Vec<_> = valid
        .filter(|(_, refusal)| refusal.is_none())
        .map(|(partition, _)| partition)
        .collect();
    let change = (!removed.is_empty()).then_some(Change::OffsetsRemoved(removed));
    Ok((change, refusals))
}

/// Checks that a member may fetch offsets with the epoch that it sent. Any classic member may.
/// Tools ask without a member, and for every kind of group.
///
/// # Errors
/// The member is unknown or has left temporarily, or its epoch is fenced.
pub(super) fn check_fetcher(group: Option<&Group>, fetch: &FetchOffsets) -> Result<(), Error> {
    let Some((member, epoch)) = &fetch.member else {
        return Ok(());
    };
    match &group.ok_or(Error::UnknownMember)?.kind {
        Kind::Consumer(group) => consumer::commit::check_fetcher(group, member, *epoch),
        Kind::Classic(_) => Ok(()),
        Kind::Share(_) => Err(Error::ShareGroup),
    }
}
