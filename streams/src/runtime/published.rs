//! Publishes the watermarks of the app's outputs, and follows those of the apps that write its
//! inputs.
//!
//! A watermark is published after the commit that has it, together with the ends that the output
//! has then. So it needs no transaction: a crash in between only delays it.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use highwater_client::{BatchEvent, Producer, Reason, Record, StartOffset};
use highwater_streams_plan::{OutputWatermarks, TaskWatermark, topics};

use super::Instance;
use super::deployment::Catalog;
use super::session::Session;
use crate::error::{Error, Result};
use crate::task::{TaskId, read_records};
use crate::time::Published;
use crate::topology::Plan;

const INTERVAL: Duration = Duration::from_millis(250);
/// Compaction keeps one record of a copy for about this many records of the output, which are the
/// steps in which the watermark of a reader of history rises.
const RECORDS_PER_KEY: u64 = 1 << 16;

/// What was published last for an output.
struct Sent {
    marks: BTreeMap<TaskId, Published>,
    ends: Vec<u64>,
}

pub(super) struct Publisher<'a> {
    session: &'a Session,
    producer: Producer,
    stages: BTreeMap<Arc<str>, BTreeMap<String, u32>>,
    sent: BTreeMap<Arc<str>, Sent>,
}

impl<'a> Publisher<'a> {
    pub(super) fn new(session: &'a Session) -> Result<Self> {
        let (mut stages, app) = (session.plan().published(), &session.plan().app);
        let existing = &session.deployment.topics;
        stages.retain(|output, _| existing.contains_key(&topics::watermarks(app, output)));
        Ok(Self {
            session,
            producer: session.instance.producer().override_owner().build()?,
            stages,
            sent: BTreeMap::new(),
        })
    }

    pub(super) async fn run(&mut self) -> Infallible {
        loop {
            tokio::time::sleep(INTERVAL).await;
            self.round().await;
        }
    }

    /// A failure is a warning, and the next round tries again unless a topic is gone.
    pub(super) async fn round(&mut self) {
        for output in Vec::from_iter(self.stages.keys().cloned()) {
            let Err(error) = self.publish(&output).await else {
                continue;
            };
            let is_gone = [Reason::UnknownTopicOrPartition, Reason::UnknownTopicId];
            if matches!(&error, Error::Client(cause) if is_gone.contains(&cause.reason())) {
                self.stages.remove(&output);
            }
            let message = format_args!("cannot publish the watermark of {output}: {error}");
            self.session.instance.warn("watermarks", message);
        }
    }

    async fn publish(&mut self, output: &Arc<str>) -> Result<()> {
        let Session {
            instance,
            deployment,
            ..
        } = self.session;
        let marks = instance.board().output_marks.get(output).cloned();
        let Some(marks) = marks.filter(|marks| !marks.is_empty()) else {
            return Ok(());
        };
        if self
            .sent
            .get(output)
            .is_some_and(|sent| sent.marks == marks)
        {
            return Ok(());
        }
        // A task that has come from another copy may have written before.
        let last = self.sent.remove(output);
        let last = last.filter(|last| marks.keys().all(|task| last.marks.contains_key(task)));
        let is_written = instance.board().written.remove(output);
        let ((id, partitions), admin) = (deployment.topics[&**output], instance.client.admin());
        let ends = match last.filter(|_| !is_written) {
            Some(last) => last.ends,
            None => {
                let asked =
                    (0..partitions).map(|partition| admin.high_watermark(output, partition));
                Vec::from_iter(try_join_all(asked).await?.into_iter().map(|end| end.0))
            }
        };
        let tasks = marks.iter().map(|(task, mark)| TaskWatermark {
            stage: deployment.plan.stages[task.stage].name.clone(),
            partition: task.partition,
            watermark_ms: mark.watermark.as_millis(),
            frontier_ms: Some(mark.frontier.as_millis()),
            has_lag: mark.has_lag,
            is_idle: false,
        });
        let record = OutputWatermarks {
            topic_id: id.to_string(),
            stages: self.stages[output].clone(),
            ends: ends.clone(),
            tasks: tasks.collect(),
        };
        let (first, step) = (&record.tasks[0], ends.iter().sum::<u64>() / RECORDS_PER_KEY);
        let key = format!("{}/{}/{step}", first.stage, first.partition);
        let json = serde_json::to_string(&record).expect("its maps have text keys");
        let topic = topics::watermarks(&instance.settings.name, output);
        let sending = self
            .producer
            .send(Record::to(&topic).key(&key).value(&json));
        sending.await?.await?;
        self.sent.insert(Arc::clone(output), Sent { marks, ends });
        Ok(())
    }
}

/// The topics in which other apps publish the watermarks of this one's inputs.
pub(super) fn of_inputs<'a>(
    plan: &'a Plan,
    existing: &'a Catalog,
) -> impl Iterator<Item = &'a String> {
    existing.keys().filter(|name| {
        topics::parse_watermarks(name).is_some_and(|(app, input)| {
            let settings = plan.reading(input).map(|reading| &reading.topic);
            app != plan.app && settings.is_some_and(|topic| topic.follows_writers)
        })
    })
}

/// Notes in the plan which apps write its inputs, as far as this user may read their watermarks.
pub(super) async fn find_writers(
    instance: &Instance,
    plan: &mut Plan,
    existing: &Catalog,
) -> Result<()> {
    for topic in Vec::from_iter(of_inputs(plan, existing).cloned()) {
        let Some((app, input)) = topics::parse_watermarks(&topic) else {
            continue;
        };
        let consumer = instance.client.consumer().skip_deleted();
        let consumer = consumer.assign(&topic, 0, StartOffset::Earliest);
        match async { consumer.build_batches().await?.recv_batch().await }.await {
            Ok(_) => (plan.writers.entry(input.to_owned()).or_default()).push(app.to_owned()),
            Err(error) if error.reason() == Reason::TopicAuthorizationFailed => instance.warn(
                &topic,
                format_args!(
                    "the app {app} writes {input}, and its results may be late here, because this \
                     user may not read {topic}"
                ),
            ),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

pub(super) async fn follow_writers(session: &Session) -> Result<Infallible> {
    let instance = &session.instance;
    let mut consumer = instance.client.consumer().skip_deleted();
    if session.plan().writers.is_empty() {
        return std::future::pending().await;
    }
    for (input, apps) in &session.plan().writers {
        let logs = apps.iter().map(|app| (app.clone(), Default::default()));
        (instance.board().writers).insert(input.clone(), logs.collect());
        for app in apps {
            consumer = consumer.assign(&topics::watermarks(app, input), 0, StartOffset::Earliest);
        }
    }
    let mut consumer = consumer.build_batches().await?;
    loop {
        let BatchEvent::Batch { topic, bytes, .. } = consumer.recv_batch().await? else {
            continue;
        };
        let Some((app, input)) = topics::parse_watermarks(&topic) else {
            continue;
        };
        let (id, partitions) = session.deployment.topics[input];
        let now = instance.now().elapsed;
        read_records(&topic, bytes, |record| {
            let read = serde_json::from_slice(record.value.as_deref().unwrap_or_default());
            let read = (read.ok()).filter(|it: &OutputWatermarks| it.topic_id == id.to_string());
            let mut board = instance.board();
            let log = board.writers.get_mut(input).and_then(|it| it.get_mut(app));
            if let Some((log, read)) = log.zip(read) {
                log.apply(read, partitions, now);
            }
            Ok(())
        })?;
        tokio::task::yield_now().await;
    }
}
