//! What a session does besides processing: it reports its tasks, trims moved topics, and watches
//! for changed topics. A failure here is a warning, and the next round tries again.

use std::time::{Duration, Instant};

use highwater_client::{Offset, ProblemKind, TaskId};
use highwater_streams_plan::TaskReport;

use super::plan_topic::PlanWriter;
use super::session::{End, Session};
use crate::error::{Error, Result};
use crate::{Time, task};

const TICK: Duration = Duration::from_millis(500);
const ROUND_INTERVAL: Duration = Duration::from_secs(10);
/// The lag that is reported for a checkpoint until it is opened: too much to take a task over at
/// once, and less than an empty store lacks of a large state.
const ASSUMED_LAG: u64 = 100_000;
/// A checkpoint that is so much older than the newest is of a task that had moved away.
const OUTDATED_MS: i64 = 60_000;
/// How long lags are assumed.
const ASSUMED_FOR: Duration = Duration::from_mins(10);

pub(super) struct Housekeeping<'a> {
    session: &'a Session,
    writer: PlanWriter,
    published: Vec<TaskReport>,
    /// The tasks with a checkpoint that no worker has reported on, with their assumed lags.
    unopened: Vec<(task::TaskId, u64)>,
    began: Instant,
}

impl<'a> Housekeeping<'a> {
    /// Tells the group at once which tasks have a checkpoint here, so that it prefers those.
    pub(super) fn new(session: &'a Session, kept: &[(task::TaskId, Time)]) -> Result<Self> {
        let mut housekeeping = Self {
            session,
            writer: PlanWriter::new(&session.instance)?,
            published: Vec::new(),
            unopened: assumed_lags(kept),
            began: Instant::now(),
        };
        housekeeping.report_to_group();
        Ok(housekeeping)
    }

    pub(super) async fn run_until_change(&mut self) -> Result<End> {
        let Session {
            instance,
            deployment,
            ..
        } = self.session;
        let mut last_round = Instant::now();
        loop {
            tokio::time::sleep(TICK).await;
            self.check_instance_id()?;
            self.report_to_group();
            let is_due = last_round.elapsed() >= ROUND_INTERVAL || self.have_tasks_changed();
            if !is_due && !self.may_get_a_writer() {
                continue;
            }
            last_round = if is_due { Instant::now() } else { last_round };
            match deployment.is_current(instance).await {
                Ok(true) if is_due => self.round().await,
                Ok(true) => {}
                Ok(false) => return Ok(End::TopicsChanged),
                Err(error) => instance.warn("brokers", format_args!("{error}. The app waits")),
            }
        }
    }

    pub(super) async fn round(&mut self) {
        let instance = &self.session.instance;
        self.published = instance.board().reports().collect();
        // The stored plan does not have the tasks of a backfill.
        if self.session.deployment.backfill.is_none()
            && let Err(error) = self.writer.write_tasks(&self.published).await
        {
            instance.warn(
                "status",
                format_args!("cannot publish the status of tasks: {error}"),
            );
        }
        let processed = std::mem::take(&mut instance.board().trimmable);
        let admin = instance.client.admin().override_owner();
        for (of, offset) in processed {
            if let Err(error) = admin
                .trim_partition(&of.topic, of.partition, Some(Offset(offset)))
                .await
            {
                instance.warn("trim", format_args!("cannot trim {}: {error}", of.topic));
            }
        }
    }

    /// The client waits for an instance id that is in use. If that outlasts a session, the other
    /// copy is alive.
    fn check_instance_id(&self) -> Result<()> {
        let instance = &self.session.instance;
        let settings = &instance.settings;
        let Some(id) = &settings.instance_id else {
            return Ok(());
        };
        let is_taken = instance.client.health().problems.iter().any(|problem| {
            problem.kind == ProblemKind::InstanceIdInUse
                && problem.subject.strip_prefix("group ") == Some(&settings.name)
                && problem.since.elapsed() > settings.session_timeout
        });
        if is_taken && self.published.is_empty() {
            return Err(Error::Invalid(format!(
                "another instance has the instance id {id:?}. Give each instance its own"
            )));
        }
        Ok(())
    }

    /// Whether a task still waits for its first event, which an app may be about to write.
    fn may_get_a_writer(&self) -> bool {
        let (stages, board) = (&self.session.plan().stages, self.session.instance.board());
        let mut tasks = board.tasks.iter();
        tasks
            .any(|(id, task)| stages[id.stage].carries_time() && task.status.watermark_ms.is_none())
    }

    /// Whether a task has come, gone, learned its lag, finished restoring, or got a note since the
    /// last round.
    fn have_tasks_changed(&self) -> bool {
        let phase = |TaskReport { status, notes }| {
            let is_restoring = status.restore_records_left.is_some();
            let restore = is_restoring.then_some(status.lag > 0);
            (status.stage, status.partition, restore, notes.len())
        };
        let published = self.published.iter().cloned();
        let board = self.session.instance.board();
        board.reports().map(phase).ne(published.map(phase))
    }

    fn report_to_group(&mut self) {
        let mut behind = self.session.instance.board().behind.clone();
        let is_recent = self.began.elapsed() < ASSUMED_FOR;
        (self.unopened).retain(|(task, _)| is_recent && !behind.contains_key(task));
        behind.extend(self.unopened.iter().copied());
        self.session
            .member
            .report(behind.into_iter().map(|(task, records)| {
                let stage = self.session.plan().stages[task.stage].name.clone();
                (
                    TaskId {
                        stage,
                        partition: task.partition,
                    },
                    records,
                )
            }));
    }
}

fn assumed_lags<T: Copy>(kept: &[(T, Time)]) -> Vec<(T, u64)> {
    let newest = kept.iter().map(|(_, at)| at.as_millis()).max().unwrap_or(0);
    let lag = |at: &Time| match newest.saturating_sub(at.as_millis()) < OUTDATED_MS {
        true => ASSUMED_LAG,
        false => 10 * ASSUMED_LAG,
    };
    kept.iter().map(|(task, at)| (*task, lag(at))).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use highwater_broker::Broker;
    use highwater_client::{Client, MemberEvent, NewTopic};
    use highwater_kit::in_time;

    use super::*;
    use crate::runtime::deploying::deploy_for_test;
    use crate::runtime::stores::Stores;
    use crate::runtime::{Backend, Instance, Settings, Until, session};
    use crate::state::Update;
    use crate::{App, Topic};

    #[test]
    fn an_outdated_checkpoint_draws_its_task_less() {
        let lags = assumed_lags(&[0, 90_000, 99_000].map(|ms| ((), Time::from_millis(ms))));
        assert!(lags[0] > lags[1] && lags[1] == lags[2]);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_copy_that_returns_prepares_the_task_of_which_it_has_a_checkpoint() {
        let broker = Broker::builder().in_memory().start().await.unwrap();
        let client = Client::connect(broker.address()).await.unwrap();
        let input = NewTopic::new("in").partitions(2);
        client.admin().create_topic(input).await.unwrap();
        let (app, folder) = (App::new("app"), tempfile::tempdir().unwrap());
        let counts = app.stream(&Topic::<String, _>::text("in")).count();
        counts.to(&Topic::json("out"));
        let settings = Settings {
            backend: Some(Backend::Disk(folder.path().into())),
            standbys: 0,
            ..Settings::new("app")
        };
        let instance = Instance::new(&client, settings, app.take_graph(), Until::Stopped);
        let deployment = Arc::new(deploy_for_test(&instance).await.unwrap());
        let stores = Stores::open(&instance).await.unwrap();
        let mut store = stores
            .store(deployment.topics["app-count-state"].0, 1)
            .unwrap();
        store.apply(Update::new(b"k", Some(&[1]), false));
        store.write_checkpoint().unwrap();
        let mut owner = session::join(&instance, &deployment).unwrap();
        in_time(owner.next()).await.unwrap();

        let kept = stores.kept_tasks(&deployment).await.unwrap();
        let mut member = session::join(&instance, &deployment).unwrap();
        let session = Session::new(&instance, &deployment, &member);
        let _reports = Housekeeping::new(&session, &kept).unwrap();
        let is_its_own = |event| match event {
            MemberEvent::Standbys(tasks) => tasks.iter().map(|it| it.partition).eq([1]),
            _ => false,
        };
        while !is_its_own(in_time(member.next()).await.unwrap()) {}
    }
}
