//! Checks what earlier runs left on the brokers, so that a start loses and repeats nothing.

use highwater_client::{
    BatchEvent, GroupCommits, MemberDescription, Reason, StartOffset, partition_of_key,
};
use highwater_proto::batch::Record;
use highwater_streams_plan::{self as stored, state_log};

use super::Instance;
use super::deployment::Catalog;
use super::offsets::{commit_in, fetch_commits};
use crate::error::{Error, Result};
use crate::task::read_records;

const SAMPLED_KEYS: usize = 1000;

/// `commits` may be a moment old. Where a copy has gone on since, that errs towards a refusal.
pub(super) async fn check(
    instance: &Instance,
    [old, new]: [&stored::Plan; 2],
    existing: &Catalog,
    commits: &GroupCommits,
) -> Result<()> {
    check_rollback(instance, old, new).await?;
    check_tables(instance, old, new, commits).await?;
    for stage in &old.stages {
        let Some(log) = &stage.state_topic else {
            continue;
        };
        if !existing.contains_key(log) {
            return Err(Error::Incompatible(format!(
                "its changelog {log} was deleted"
            )));
        }
        if has_state_without_offsets(instance, commits, log, stage.tasks).await? {
            return Err(Error::Incompatible(
                "the offsets of its group were deleted or lost, so it would process its input \
                 twice. If you know where it had got, you can keep the state: set the offsets \
                 with `highwater group seek --override-owner`"
                    .to_owned(),
            ));
        }
    }
    check_placement(instance, [old, new], existing).await
}

/// An instance of the earlier program that restarts during an upgrade must not take the tasks back,
/// because the operators that only one of the programs has would miss events.
async fn check_rollback(instance: &Instance, old: &stored::Plan, new: &stored::Plan) -> Result<()> {
    if !old.is_rolled_back_by(new) || old.allows_rollback || members(instance).await?.is_empty() {
        return Ok(());
    }
    let current = old.used_operators();
    let earlier = new.used_operators();
    let changed: Vec<_> = current.symmetric_difference(&earlier).cloned().collect();
    Err(Error::Invalid(format!(
        "an upgrade has replaced this program by one with other stateful operators ({}), which \
         would miss events while this one runs. Start the later program instead. To roll back, \
         stop all instances first. A killed instance counts until its session times out",
        changed.join(", ")
    )))
}

pub(super) async fn members(instance: &Instance) -> Result<Vec<MemberDescription>> {
    match instance.client.admin().group(&instance.settings.name).await {
        Err(error) if error.reason() == Reason::GroupIdNotFound => Ok(Vec::new()),
        group => Ok(group?.members),
    }
}

/// A reset sets only the inputs to their start that have been tables, and no backfill follows it.
async fn check_tables(
    instance: &Instance,
    old: &stored::Plan,
    new: &stored::Plan,
    commits: &GroupCommits,
) -> Result<()> {
    let (admin, app) = (instance.client.admin(), &instance.settings.name);
    for (at, commit) in &commits.offsets {
        let topic: &str = &at.topic;
        let was_reset_as_stream = old.input_ever(topic).is_none()
            && old.known_input(topic).is_some_and(|it| !it.is_table);
        if !was_reset_as_stream || new.input(topic).is_none_or(|it| !it.is_table) {
            continue;
        }
        let first = admin.find_offset(topic, at.partition, StartOffset::Earliest);
        if first.await?.offset < commit.offset {
            return Err(Error::Incompatible(format!(
                "a reset has passed over records of the stream {topic}, and this program needs \
                 them as the rows of a table. Run `highwater group seek {app} --topics {topic} \
                 --to start`"
            )));
        }
    }
    Ok(())
}

/// A moved topic must not lead events past state that their producers have placed.
async fn check_placement(
    instance: &Instance,
    [old, new]: [&stored::Plan; 2],
    existing: &Catalog,
) -> Result<()> {
    for stage in &new.stages {
        let Some(log) = &stage.state_topic else {
            continue;
        };
        let Some((_, partitions)) = existing.get(log) else {
            continue;
        };
        if !may_get_first_moved_topic(old, stage) {
            continue;
        }
        let (misplaced, keys) = count_misplaced(instance, new, log, *partitions).await?;
        let problem = format!(
            "stage `{}` has keys in other tasks than murmur2 gives for them, and a repartition \
             topic leads their events past their state",
            stage.name
        );
        // A change of the program may leave a few stray keys behind. The app itself must not.
        let is_automatic = !instance.board().misplaced.is_empty();
        let tolerated = if is_automatic { 0 } else { keys / 10 };
        if misplaced > tolerated {
            return Err(Error::Incompatible(format!(
                "{problem}. To move the state, run `highwater app savepoint`, and `restore \
                 --tasks` with another number than {}",
                stage.tasks
            )));
        }
        if misplaced > 0 {
            let warning = format!(
                "{problem}. That concerns {misplaced} of {keys} sampled entries, whose results \
                 stay wrong until `highwater app reset`"
            );
            instance.warn(&problem, warning);
        }
    }
    Ok(())
}

/// Whether events that a stage has read where their producers put them may be moved from now on.
/// The plan does not record the inputs of a stage that comes back.
fn may_get_first_moved_topic(old: &stored::Plan, stage: &stored::Stage) -> bool {
    let mut moved = stage.inputs.iter().filter(|it| it.moved_format.is_some());
    let Some(before) = old.stages.iter().find(|it| it.name == stage.name) else {
        return moved.next().is_some();
    };
    before.inputs.iter().any(|it| it.moved_format.is_none())
        && moved.any(|input| before.inputs.iter().all(|it| it.topic != input.topic))
}

/// How many of the first entries of each task are misplaced, and how many were looked at. A step
/// may run in fewer tasks than its stage has. `new` knows the form of the keys, which a plan of
/// 0.1.1 does not.
async fn count_misplaced(
    instance: &Instance,
    new: &stored::Plan,
    log: &str,
    tasks: u32,
) -> Result<(usize, usize)> {
    let (mut keys, mut misplaced) = (0, 0);
    for partition in 0..tasks {
        let consumer = instance.client.consumer().skip_deleted();
        let consumer = consumer.assign(log, partition, StartOffset::Earliest);
        let (mut consumer, enough) = (consumer.build_batches().await?, keys + SAMPLED_KEYS);
        while keys < enough
            && let BatchEvent::Batch { bytes, .. } = consumer.recv_batch().await?
        {
            read_records(log, bytes, |record| {
                if let Some(entry) = &record.key
                    && let Some((step, Some(key))) = state_log::entry(new, entry)
                {
                    keys += 1;
                    misplaced += usize::from(partition_of_key(&key, step.partitions) != partition);
                }
                Ok(())
            })?;
        }
    }
    Ok((misplaced, keys))
}

/// Missing offsets are fetched again, because another copy may be making its first commit.
async fn has_state_without_offsets(
    instance: &Instance,
    commits: &GroupCommits,
    log: &str,
    partitions: u32,
) -> Result<bool> {
    Ok(commits.count() == 0
        && has_unread(instance, commits, log, partitions, |_| true).await?
        && fetch_commits(instance).await?.count() == 0)
}

/// Whether a record that `counts` lies behind the group's offsets.
pub(super) async fn has_unread(
    instance: &Instance,
    commits: &GroupCommits,
    topic: &str,
    partitions: u32,
    counts: fn(&Record) -> bool,
) -> Result<bool> {
    for partition in 0..partitions {
        let committed = commit_in(commits, topic, partition);
        let start = committed.map_or(StartOffset::Earliest, |at| StartOffset::at(at.offset.0));
        let mut consumer = instance
            .client
            .consumer()
            .skip_deleted()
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
