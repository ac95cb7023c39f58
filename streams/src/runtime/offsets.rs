//! What the committed offsets of an app's group say about its inputs.

use highwater_client::{CommittedOffset, GroupCommits, Reason};
use highwater_streams_plan::{self as stored, progress::Metadata};

use super::losses::KnownLosses;
use super::{Instance, partition_of};
use crate::error::Result;

/// An app that has never run has no group, and so no commits.
pub(super) async fn fetch_commits(instance: &Instance) -> Result<GroupCommits> {
    match instance
        .client
        .admin()
        .commits(&instance.settings.name)
        .await
    {
        Err(error) if error.reason() == Reason::GroupIdNotFound => Ok(GroupCommits::default()),
        commits => Ok(commits?),
    }
}

pub(super) fn commit_in<'a>(
    commits: &'a GroupCommits,
    topic: &str,
    partition: u32,
) -> Option<&'a CommittedOffset> {
    commits.offsets.get(&partition_of(&topic.into(), partition))
}

/// Where the app will go on reading each partition. `None` is the earliest record.
pub(super) fn next_offsets(input: &stored::Input, commits: &GroupCommits) -> Vec<Option<u64>> {
    let mut offsets: Vec<_> = (0..input.partitions).map(|it| input.start(it)).collect();
    for (at, commit) in &commits.offsets {
        if *at.topic == *input.topic
            && let Some(offset) = offsets.get_mut(at.partition as usize)
        {
            *offset = Some(commit.offset.0);
        }
    }
    offsets
}

/// An offset that a command has set does not count, since the app has no rows from before it.
pub(super) fn has_read(commits: &GroupCommits, losses: &KnownLosses, topic: &str) -> bool {
    commits.offsets.iter().any(|(at, commit)| {
        *at.topic == *topic
            && losses.records_in(topic, at.partition, 0, commit.offset.0) > 0
            && Metadata::parse(&commit.metadata).is_some()
    })
}
