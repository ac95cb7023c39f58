//! Decides what an instance does before a session: join, take the app over, or stand by.
//!
//! An app runs one topology at a time. An instance that has the stored topology joins the others.
//! An instance that starts with another topology takes over. The instances that it has replaced
//! stand by, so the program that has started last wins.

use std::sync::Arc;

use highwater_streams_plan::takeover::Phase;
use highwater_streams_plan::{self as stored, UNFINISHED};

use super::deployment::Deployment;
use super::draft::{Draft, Survey};
use super::lease::Observer;
use super::plan_topic::Reading;
use super::stores::Stores;
use super::{Instance, Until, halt, leftovers, misplaced, old_instances, takeover};
use crate::error::{Error, Result};
use crate::topology::Fingerprint;

enum Outcome {
    Deployed(Box<Deployment>),
    /// What was read is outdated.
    Again,
    /// The instance has to wait, and the caller has not allowed that.
    MustWait,
}

/// Returns `None` instead of waiting for other instances or making a backfill. Nothing is created
/// or stored unless all checks against the stored plan pass.
pub(super) async fn deploy_without_waiting(
    instance: &Arc<Instance>,
    stores: &Stores,
) -> Result<Option<Deployment>> {
    let deploying = Deploying {
        instance,
        stores,
        last: None,
        may_wait: false,
    };
    deploying.run().await
}

/// `last` is the plan with which the instance has run.
pub(super) async fn deploy(
    instance: &Arc<Instance>,
    stores: &Stores,
    last: Option<&stored::Plan>,
) -> Result<Deployment> {
    let deploying = Deploying {
        instance,
        stores,
        last: last.cloned(),
        may_wait: true,
    };
    Ok(deploying.run().await?.expect("the instance may wait"))
}

#[cfg(test)]
pub(super) async fn deploy_for_test(instance: &Arc<Instance>) -> Result<Deployment> {
    deploy(instance, &Stores(None), None).await
}

struct Deploying<'a> {
    instance: &'a Arc<Instance>,
    stores: &'a Stores,
    /// The plan with which the instance has run, or would have run but for a takeover.
    last: Option<stored::Plan>,
    may_wait: bool,
}

impl Deploying<'_> {
    async fn run(mut self) -> Result<Option<Deployment>> {
        let instance = self.instance;
        loop {
            let outcome = self.attempt().await;
            let outcome = outcome.map_err(|error| misplaced::explain(instance, error))?;
            if old_instances::are_members(instance).await? {
                if !self.may_wait {
                    return Ok(None);
                }
                old_instances::stand_by(instance).await?;
                continue;
            }
            match outcome {
                Outcome::Deployed(deployment) => {
                    let mut board = instance.board();
                    board.absence = None;
                    board.is_superseded = false;
                    return Ok(Some(*deployment));
                }
                Outcome::Again => {}
                Outcome::MustWait => return Ok(None),
            }
        }
    }

    async fn attempt(&mut self) -> Result<Outcome> {
        let instance = self.instance;
        let mut survey = Survey::read(instance).await?;
        let draft = Draft::new(instance, &survey);
        if let Some(cause) = self.superseded_by(&survey.reading.plan, &draft) {
            return self.stand_by(survey.reading, &cause).await;
        }
        halt::check(instance, &survey.reading)?;
        let mut draft = draft?;
        let is_start = self.last.is_none();
        if !draft.check(instance, &survey, is_start).await? {
            return Ok(Outcome::Again);
        }
        if draft.old.version < stored::VERSION && old_instances::are_members(instance).await? {
            return Ok(Outcome::Again);
        }
        let phase = survey.reading.request.as_ref().map(|request| request.phase);
        if draft.needs_takeover() {
            return match phase {
                Some(_) => self.await_takeover(survey.reading).await,
                None => self.take_over(survey, &draft).await,
            };
        }
        if phase == Some(Phase::Closed) {
            // It must not undo that takeover afterwards.
            self.last = Some(draft.stored);
            return self.await_takeover(survey.reading).await;
        }
        draft.create_topics(instance, &survey).await?;
        // Another plan would make a takeover begin again.
        if phase.is_none() && !survey.reading.replace(&draft.stored, None).await? {
            return Ok(Outcome::Again);
        }
        let deployment = draft.deploy(instance, survey, is_start).await?;
        Ok(Outcome::Deployed(Box::new(deployment)))
    }

    /// Why the instance must leave the app to the program of the stored plan.
    fn superseded_by(&self, stored: &stored::Plan, draft: &Result<Draft>) -> Option<String> {
        let last = self.last.as_ref()?;
        // A reset or a restore does not say which program comes next.
        if stored.stages.is_empty() || stored.version == UNFINISHED {
            let cause = "a later program has run before a reset or a restore";
            return self
                .instance
                .board()
                .is_superseded
                .then(|| cause.to_owned());
        }
        let is_own_program = stored.program == self.instance.graph.program_hash();
        let cause = "a program with another topology has taken the app over";
        match draft {
            _ if Fingerprint::of(last) == Fingerprint::of(stored) => None,
            Ok(draft) if is_own_program || !draft.needs_takeover() => None,
            Ok(_) => Some(cause.to_owned()),
            Err(error) => Some(format!("{cause} (this one would fail: {error})")),
        }
    }

    /// Waits until another plan is stored.
    async fn stand_by(&self, mut reading: Reading, cause: &str) -> Result<Outcome> {
        let instance = self.instance;
        if instance.until != Until::Stopped {
            let problem = format!("this run has not finished, because {cause}");
            return Err(Error::Invalid(problem));
        }
        let note = format!(
            "this instance stands by, because {cause}. Replace it by an instance of that program. \
             To go back, stop all instances and then restart this one"
        );
        instance.board().is_superseded = true;
        instance.board().absence = Some(note.clone());
        let seen = reading.plan.clone();
        while reading.plan == seen {
            instance.warn("superseded", &note);
            reading.read_next().await?;
        }
        Ok(Outcome::Again)
    }

    /// Waits until the takeover of another instance has ended, in whichever way.
    async fn await_takeover(&self, mut reading: Reading) -> Result<Outcome> {
        let note = "this instance waits while another one takes the app over";
        self.instance.board().absence = Some(note.to_owned());
        if !self.may_wait {
            return Ok(Outcome::MustWait);
        }
        let seen = reading.request.clone();
        let mut observer = Observer::default();
        while reading.request == seen {
            observer.read_next(self.instance, &mut reading).await?;
        }
        Ok(Outcome::Again)
    }

    async fn take_over(&self, survey: Survey, draft: &Draft) -> Result<Outcome> {
        let instance = self.instance;
        let is_running = !leftovers::members(instance).await?.is_empty();
        if !self.may_wait && (is_running || draft.backfill.is_some()) {
            takeover::report(instance, "checks the running instances");
            return Ok(Outcome::MustWait);
        }
        let is_start = self.last.is_none();
        let taken = takeover::run(
            instance,
            self.stores,
            survey.reading,
            draft,
            is_running,
            is_start,
        );
        Ok(match taken.await? {
            Some(deployment) => Outcome::Deployed(Box::new(deployment)),
            None => Outcome::Again,
        })
    }
}
