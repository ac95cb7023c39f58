//! Replaces the topology of an app at a barrier.
//!
//! 1. The instance stores a request. The running instances stop reading their inputs, and process
//!    what the repartition topics hold.
//! 2. It closes the request. They commit and leave the group.
//! 3. It plans for the offsets that they have left, and backfills its new operators.
//! 4. It stores its plan, which removes the request.
//!
//! The stored plan and its state stay valid until the last step. So if the instance fails or dies
//! before that, the instances of that plan go on.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_client::{GroupCommits, TopicPartition};
use highwater_streams_plan as stored;
use highwater_streams_plan::takeover::Phase;

use super::deployment::Deployment;
use super::draft::{Draft, Survey};
use super::lease::{self, Lease};
use super::plan_topic::Reading;
use super::stores::Stores;
use super::{Instance, Until, backfill, bounded, halt, in_flight, leftovers, offsets};
use crate::error::Result;

/// The pause between two checks of the running instances. A draining task commits more often.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// `is_running` if the group has members. Returns `None` if the instance must plan again.
pub(super) async fn run(
    instance: &Arc<Instance>,
    stores: &Stores,
    mut reading: Reading,
    draft: &Draft,
    is_running: bool,
    is_start: bool,
) -> Result<Option<Deployment>> {
    if is_running && instance.until != Until::Stopped {
        // A bounded run would leave the app without any instance when it ends.
        let patience = instance.settings.session_timeout + bounded::PATIENCE;
        let waiting = tokio::time::timeout(patience, await_members(instance, false));
        waiting.await.map_err(|_| bounded::not_alone())??;
        return Ok(None);
    }
    let phase = if is_running {
        Phase::Draining
    } else {
        Phase::Closed
    };
    let removed = draft.removed_operators();
    let taken = match Lease::acquire(instance, &mut reading, phase, removed).await {
        Ok(Some(lease)) => {
            let takeover = Takeover {
                instance,
                stores,
                lease,
                is_start,
            };
            takeover.run(reading).await
        }
        Ok(None) => Ok(None),
        Err(error) => Err(error),
    };
    lease::withdraw(instance).await;
    taken
}

struct Takeover<'a> {
    instance: &'a Arc<Instance>,
    stores: &'a Stores,
    lease: Lease,
    is_start: bool,
}

impl Takeover<'_> {
    async fn run(mut self, mut reading: Reading) -> Result<Option<Deployment>> {
        let instance = self.instance;
        let mut is_drained = false;
        if self.lease.request().phase == Phase::Draining {
            report(
                instance,
                "waits until the running instances have drained their repartition topics",
            );
            is_drained = self.await_drain(&mut reading).await?;
            if !self.lease.close(&mut reading).await? {
                return Ok(None);
            }
        }
        report(instance, "waits until the running instances have left");
        await_members(instance, false).await?;

        let mut survey = Survey::read(instance).await?;
        if !self.lease.is_held(&survey.reading) {
            return Ok(None);
        }
        halt::check(instance, &survey.reading)?;
        let mut draft = Draft::new(instance, &survey)?;
        if !draft.check(instance, &survey, self.is_start).await? {
            return Ok(None);
        }
        match in_flight::refusal(instance, &draft, &survey).await? {
            None => {}
            Some(_) if is_drained => return self.drain_again().await,
            Some(refusal) => {
                self.allow_rollback(&draft, &mut survey.reading).await?;
                return Err(refusal);
            }
        }
        backfill::delete_unfinished_topics(instance, &draft, &mut survey).await?;
        draft.create_topics(instance, &survey).await?;
        if !backfill::run(instance, self.stores, &self.lease, &draft, &mut survey).await?
            || !survey.reading.replace(&draft.stored, None).await?
        {
            return Ok(None);
        }
        instance.board().takeover = None;
        // The topics of an interrupted backfill show which of its results are written already.
        if draft.backfill.is_some() || draft.stored.incomplete.is_empty() {
            backfill::clean_up(instance).await;
        }
        Ok(Some(draft.deploy(instance, survey, self.is_start).await?))
    }

    /// Waits until the inputs stand still and the repartition topics have no events. Returns false
    /// if the instances have left or the lease is lost before that.
    ///
    /// An instance that was slow to pause can still add events. That costs at most another attempt,
    /// because the topics are checked again when all instances have left.
    async fn await_drain(&self, reading: &mut Reading) -> Result<bool> {
        let instance = self.instance;
        let mut earlier = None;
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            reading.read_on().await?;
            if !self.lease.is_held(reading) || leftovers::members(instance).await?.is_empty() {
                return Ok(false);
            }
            let commits = offsets::fetch_commits(instance).await?;
            let offsets = input_offsets(&reading.plan, &commits);
            if in_flight::has_any(instance, &reading.plan, &commits).await? {
                earlier = None;
            } else if earlier.replace(offsets.clone()) == Some(offsets) {
                return Ok(true);
            }
        }
    }

    /// The refusal advises to start this program beside the stored one. For a rollback that would
    /// be refused too, as the restart of an instance that an upgrade has replaced.
    async fn allow_rollback(&self, draft: &Draft, reading: &mut Reading) -> Result<()> {
        if reading.plan.is_rolled_back_by(&draft.stored) {
            let mut plan = reading.plan.clone();
            plan.allows_rollback = true;
            reading.replace(&plan, Some(self.lease.request())).await?;
        }
        Ok(())
    }

    /// Lets the instances that have just left return, so that the next attempt finds them.
    async fn drain_again(self) -> Result<Option<Deployment>> {
        let instance = self.instance;
        lease::withdraw(instance).await;
        let waiting = await_members(instance, true);
        if let Ok(joined) = tokio::time::timeout(instance.settings.session_timeout, waiting).await {
            joined?;
        }
        Ok(None)
    }
}

/// Says in the instance's status what it is doing.
pub(super) fn report(instance: &Instance, activity: &str) {
    let note = format!("this instance takes the app over, and {activity}");
    instance.board().absence = Some(note);
}

/// Waits until the group has members, or until it has none.
async fn await_members(instance: &Instance, wants_any: bool) -> Result<()> {
    while leftovers::members(instance).await?.is_empty() == wants_any {
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
    Ok(())
}

fn input_offsets(plan: &stored::Plan, commits: &GroupCommits) -> BTreeMap<TopicPartition, u64> {
    let is_input = |topic: &str| {
        plan.input(topic)
            .is_some_and(|it| it.moved_format.is_none())
    };
    let offsets = commits.offsets.iter().filter(|(at, _)| is_input(&at.topic));
    offsets
        .map(|(at, commit)| (at.clone(), commit.offset.0))
        .collect()
}
