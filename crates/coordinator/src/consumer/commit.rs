//! Which offsets the members of a consumer group may commit and fetch, and which they protect.

use std::collections::BTreeSet;

use highwater_proto::{CollectTree as _, TopicIdPartition};

use super::group::ConsumerGroup;
use super::member::CurrentAssignment;
use crate::command::{CommitItem, KafkaCommit};
use crate::error::Error;
use crate::group::Epoch;
use crate::mixed::generation_of;

/// For each item of a member's commit, why it is refused, if it is.
///
/// # Errors
/// Why the whole commit is rejected.
pub(crate) fn refusals(
    group: &ConsumerGroup,
    member: &str,
    asked: Epoch,
    items: &[CommitItem],
) -> Result<Vec<Option<Error>>, Error> {
    let held = held_by(group, member)?;
    if asked > held.epoch {
        let current = held.epoch;
        return Err(Error::FencedEpoch { asked, current });
    }
    let refusal = |item: &CommitItem| match held.since(item.partition) {
        None => Some(Error::NotAssigned),
        Some(since) if since > asked => Some(Error::StaleEpoch { asked, since }),
        Some(_) => None,
    };
    Ok(items.iter().map(refusal).collect())
}

/// Checks the commit of a Kafka client, which is accepted or rejected as a whole.
pub(crate) fn check_kafka_member(group: &ConsumerGroup, commit: &KafkaCommit) -> Result<(), Error> {
    let held = held_by(group, &commit.identity.member)?;
    let asked = Epoch(u64::try_from(commit.generation).unwrap_or(0));
    let partitions = commit.items.iter().map(|item| &item.partition);
    let has_held_all = partitions
        .chain(&commit.cleared)
        .all(|partition| held.since(*partition).is_some_and(|since| since <= asked));
    if asked == held.epoch || (asked < held.epoch && has_held_all) {
        return Ok(());
    }
    let record = group.record(&commit.identity.member);
    if record.is_some_and(|record| record.member.is_classic()) {
        let (asked, current) = (commit.generation, generation_of(held.epoch));
        return Err(Error::IllegalGeneration { asked, current });
    }
    let since = held.epoch;
    Err(Error::StaleEpoch { asked, since })
}

/// Checks that a member may fetch offsets with the epoch that it sent.
pub(crate) fn check_fetcher(
    group: &ConsumerGroup,
    member: &str,
    asked: Epoch,
) -> Result<(), Error> {
    let held = held_by(group, member)?;
    if asked > held.epoch || asked < held.known_epoch {
        let current = held.epoch;
        return Err(Error::FencedEpoch { asked, current });
    }
    Ok(())
}

/// A test of whether a member subscribes to a partition's topic, or still owns the partition.
pub(crate) fn is_read_by(group: &ConsumerGroup) -> impl Fn(&TopicIdPartition) -> bool {
    let records = group.records.values();
    let topics: BTreeSet<_> = records
        .flat_map(|record| &record.member.topics)
        .collect_tree();
    move |partition| topics.contains(&partition.topic) || group.owners.contains_key(partition)
}

/// The assignment of a member that has not left temporarily.
fn held_by<'a>(group: &'a ConsumerGroup, member: &str) -> Result<&'a CurrentAssignment, Error> {
    let held = &group.record(member).ok_or(Error::UnknownMember)?.held;
    if held.is_away {
        return Err(Error::Away);
    }
    Ok(held)
}
