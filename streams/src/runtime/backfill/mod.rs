//! Gives new operators their state, by a bounded run up to the offsets that the app has committed.
//!
//! The run has changelogs and repartition topics of its own. It is the only member of the app's
//! group, so it needs no further permission, and the group fences it like any instance. Its results
//! are committed with its offsets, so a run that is interrupted goes on and writes none twice.
//! At its end it copies the state of the new operators to the app's changelogs.

mod copying;
mod offsets;

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_client::TopicPartition;
use highwater_streams_plan as stored;
use highwater_streams_plan::takeover::Request;

use self::offsets::Offsets;
use super::deployment::{Deployment, catalog, sizes};
use super::draft::{Draft, Survey};
use super::lease::Lease;
use super::misplaced::{self, Finding};
use super::offsets::commit_in;
use super::session::{self, End, Session};
use super::stores::Stores;
use super::written_topics::create_topics;
use super::{Instance, partition_of};
use crate::error::{Error, Result};
use crate::task::{self, Progress};
use crate::time::Position;
use crate::topology::{Backfill, Transfer};

/// What the session of a backfill needs besides its plan.
pub(super) struct BackfillRun {
    /// The session ends if the plan topic has another.
    pub(super) request: Request,
    pub(super) offsets: Offsets,
    transfers: Vec<Transfer>,
}

impl BackfillRun {
    /// All tasks must have made their last commit.
    pub(super) async fn copy_state(&self, session: &Session) -> Result<()> {
        let note = "this instance takes the app over, and copies the state of its new operators";
        session.instance.board().absence = Some(note.to_owned());
        copying::copy(session, &self.transfers).await
    }
}

/// Makes the backfill of a draft, if that has one. Returns false if the takeover must begin again.
pub(super) async fn run(
    instance: &Instance,
    stores: &Stores,
    lease: &Lease,
    draft: &Draft,
    survey: &mut Survey,
) -> Result<bool> {
    let Some(backfill) = &draft.backfill else {
        return Ok(true);
    };
    let mut marked = survey.reading.plan.clone();
    marked.incomplete.extend(backfill.operators(&draft.plan));
    if !survey
        .reading
        .replace(&marked, Some(lease.request()))
        .await?
    {
        return Ok(false);
    }
    let runner = instance.for_backfill();
    let deployment = Arc::new(deploy(&runner, backfill, lease, draft, survey).await?);
    instance.board().backfill = Some(Arc::clone(&runner));
    let ended = session::run(&runner, &deployment, stores).await;
    instance.board().end_backfill();
    match ended {
        Ok(end) => Ok(matches!(end, End::Stopped) && !instance.stop.is_cancelled()),
        Err(Error::Misplaced {
            topic,
            partition,
            offset,
        }) => {
            let finding = Finding { partition, offset };
            misplaced::note(instance, &draft.stored, &topic, finding)?;
            Ok(false)
        }
        Err(error) => Err(error),
    }
}

async fn deploy(
    runner: &Instance,
    backfill: &Backfill,
    lease: &Lease,
    draft: &Draft,
    survey: &Survey,
) -> Result<Deployment> {
    let admin = runner.client.admin();
    let (ends, unread) = committed_ends(runner, draft, survey).await?;
    let mut plan = backfill.plan(&draft.plan, &sizes(&draft.written), unread);
    let stored = plan.succeed(&stored::Plan::default())?;
    let offsets = Offsets::open(runner, &plan, &stored, &ends).await?;
    runner.board().ends = ends;
    let existing = catalog(&admin).await?;
    let mut written = create_topics(&admin, &mut plan, &stored, &existing).await?;
    // The session deletes the local checkpoints of all changelogs that it does not know.
    written.extend(draft.written.clone());
    let losses = Arc::clone(&draft.losses);
    let mut deployment = Deployment::new(runner, plan, stored, written, &existing, losses);
    deployment.backfill = Some(BackfillRun {
        request: lease.request().clone(),
        offsets,
        transfers: backfill.transfers(&draft.plan, &draft.old),
    });
    Ok(deployment)
}

/// How far the app has read each input, and the first position that it has yet to read.
async fn committed_ends(
    instance: &Instance,
    draft: &Draft,
    survey: &Survey,
) -> Result<(BTreeMap<TopicPartition, task::End>, Position)> {
    let admin = instance.client.admin();
    let mut ends = BTreeMap::new();
    let mut unread = Position::MAX;
    for (topic, source) in draft.plan.input_sources() {
        for partition in 0..source.partitions {
            let place = partition_of(&topic.into(), partition);
            let commit = commit_in(&survey.commits, topic, partition);
            let offset = commit.map_or(0, |commit| commit.offset.0);
            let end = admin.high_watermark(topic, partition).await?.0;
            let has_more = draft.losses.records_in(topic, partition, offset, end) > 0;
            if has_more {
                let progress = commit.and_then(|it| Progress::parse(offset, &it.metadata));
                let progress = progress.unwrap_or(Progress::start(offset));
                unread = unread.min(source.position_of(partition, &progress));
            }
            ends.insert(place, task::End { offset, has_more });
        }
    }
    Ok((ends, unread))
}

/// Deletes the repartition topics in which an unfinished [`stored::Fill`] has left old records.
pub(super) async fn delete_unfinished_topics(
    instance: &Instance,
    draft: &Draft,
    survey: &mut Survey,
) -> Result<()> {
    let admin = instance.client.admin().override_owner();
    let backfill = draft.backfill.iter();
    for topic in backfill.flat_map(|it| it.repartition_topics(&draft.plan)) {
        if draft.old.fills.iter().any(|it| it.added.contains(topic))
            && let Some((id, _)) = survey.existing.remove(topic)
        {
            admin.delete_topic(topic, Some(id)).await?;
        }
    }
    Ok(())
}

/// Deletes the topics of a backfill that has ended. The app can run without that.
pub(super) async fn clean_up(instance: &Instance) {
    if let Err(error) = offsets::delete_all_topics(instance).await {
        let message = format!(
            "cannot delete the topics of a finished backfill: {error}. The next backfill tries \
             again"
        );
        instance.warn("backfill", message);
    }
}
