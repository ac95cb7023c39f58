//! Checks what earlier runs left on the brokers, so that a start loses and repeats nothing.

use highwater_client::{BatchEvent, GroupCommits, Reason, StartOffset};
use highwater_proto::batch::Record;
use highwater_streams_plan as stored;

use super::deployment::Catalog;
use super::{Delivery, Instance};
use crate::error::{Error, Result};
use crate::steps::moved;
use crate::task::read_records;
use crate::topology::Plan;

pub(super) async fn check(
    instance: &Instance,
    plan: &Plan,
    old: &stored::Plan,
    existing: &Catalog,
) -> Result<()> {
    for stage in &old.stages {
        let Some(log) = &stage.state_topic else {
            continue;
        };
        if !existing.contains_key(log) {
            return Err(Error::Incompatible(format!(
                "its state log {log} was deleted"
            )));
        }
        if has_state_without_offsets(instance, log, stage.tasks).await? {
            return Err(Error::Incompatible(
                "the offsets of its group were deleted, so it would process its \
                 input twice. To keep the state, set the offsets with `highwater group`"
                    .to_owned(),
            ));
        }
        for input in &stage.inputs {
            let topic = &input.topic;
            let is_dropped = input
                .moved_format
                .is_some_and(|format| !plan.can_read(topic, format));
            if is_dropped
                && existing.contains_key(topic)
                && has_unread(instance, topic, input.partitions, moved::is_event).await?
            {
                return Err(Error::Incompatible(format!(
                    "{topic} has unprocessed events, and this program no longer reads it or \
                     expects another type. Pause the input, and let the program that ran last \
                     process them; or convert them with `state_from`; or go back to a savepoint \
                     with `highwater app restore`"
                )));
            }
        }
    }
    Ok(())
}

/// The offsets are fetched twice, because another copy may be making its first commit.
async fn has_state_without_offsets(
    instance: &Instance,
    log: &str,
    partitions: u32,
) -> Result<bool> {
    Ok(instance.settings.delivery == Delivery::ExactlyOnce
        && commits(instance).await?.count() == 0
        && has_unread(instance, log, partitions, |_| true).await?
        && commits(instance).await?.count() == 0)
}

async fn commits(instance: &Instance) -> Result<GroupCommits> {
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

/// Whether a record that `counts` lies behind the group's offsets.
async fn has_unread(
    instance: &Instance,
    topic: &str,
    partitions: u32,
    counts: fn(&Record) -> bool,
) -> Result<bool> {
    let offsets = commits(instance).await?.offsets;
    for partition in 0..partitions {
        let committed = offsets.iter().find(|(at, _)| at.is(topic, partition));
        let start = committed.map_or(StartOffset::Earliest, |(_, at)| {
            StartOffset::at(at.offset.0)
        });
        let mut consumer = instance
            .client
            .consumer()
            .assign(topic, partition, start)
            .build_batches()
            .await?;
        while let BatchEvent::Batch { from, bytes, .. } = consumer.recv_batch().await? {
            let mut is_found = false;
            read_records(topic, bytes, |record| {
                is_found |= record.offset >= from && counts(&record);
                Ok(())
            })?;
            if is_found {
                return Ok(true);
            }
        }
    }
    Ok(false)
}
