//! What a session does besides processing: it reports its tasks, trims moved topics, and watches
//! for changed topics. A failure here is a warning, and the next round tries again.

use std::time::{Duration, Instant};

use highwater_client::{Offset, ProblemKind, TaskId};
use highwater_streams_plan::TaskReport;

use super::plan_topic::PlanWriter;
use super::session::Session;
use crate::error::{Error, Result};

const TICK: Duration = Duration::from_millis(500);
const ROUND_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct Housekeeping<'a> {
    session: &'a Session,
    writer: PlanWriter,
    published: Vec<TaskReport>,
}

impl<'a> Housekeeping<'a> {
    pub(super) fn new(session: &'a Session) -> Result<Self> {
        Ok(Self {
            session,
            writer: PlanWriter::new(&session.instance)?,
            published: Vec::new(),
        })
    }

    pub(super) async fn run_until_topics_change(&mut self) -> Result<()> {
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
                Ok(false) => return Ok(()),
                Err(error) => instance.warn("brokers", format_args!("{error}. The app waits")),
            }
        }
    }

    pub(super) async fn round(&mut self) {
        let instance = &self.session.instance;
        self.published = instance.board().reports().collect();
        if let Err(error) = self.writer.write_tasks(&self.published).await {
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
                "another copy has the instance id {id:?}. Give each copy its own"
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

    /// Whether a task has come, gone, finished restoring, or got a note since the last round.
    fn have_tasks_changed(&self) -> bool {
        let phase = |TaskReport { status, notes }| {
            let is_restoring = status.restore_records_left.is_some();
            (status.stage, status.partition, is_restoring, notes.len())
        };
        let published = self.published.iter().cloned();
        let board = self.session.instance.board();
        board.reports().map(phase).ne(published.map(phase))
    }

    fn report_to_group(&self) {
        let behind = self.session.instance.board().behind.clone();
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
