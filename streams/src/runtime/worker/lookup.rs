//! A task's requests to brokers. They run in the background and do not block other tasks.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::FutureExt;
use highwater_client::{MemberDescription, StartOffset};
use tokio_util::task::AbortOnDropHandle;

use crate::error::{Error, Result};
use crate::runtime::session::Session;
use crate::runtime::{joined, partition_of};
use crate::task::{Progress, TaskId};
use crate::time::Now;

/// The pause between two looks at a copy of an earlier program.
const PREDECESSOR_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct Lookup<T>(AbortOnDropHandle<Result<T>>);

impl<T: Send + 'static> Lookup<T> {
    pub(super) fn spawn(request: impl Future<Output = Result<T>> + Send + 'static) -> Self {
        Self(AbortOnDropHandle::new(tokio::spawn(request)))
    }

    /// The answer if it has come. The lookup must then be dropped.
    pub(super) fn answer(&mut self) -> Option<Result<T>> {
        (&mut self.0).now_or_never().map(joined)
    }
}

/// Where the previous owner left a task.
pub(super) struct Handover {
    pub(super) progress: Vec<Progress>,
    /// The high watermark of the state log, and not its last stable offset: the last transaction
    /// may be committed without the log knowing it yet.
    pub(super) state_end: u64,
    /// The high watermarks of the inputs.
    pub(super) input_ends: Vec<u64>,
}

/// `waits` is set while a copy of another program keeps the task from beginning.
pub(super) async fn handover(
    session: Arc<Session>,
    task: TaskId,
    waits: Arc<AtomicBool>,
) -> Result<Handover> {
    let (admin, partition) = (session.instance.client.admin(), task.partition);
    let inputs = Vec::from_iter(
        session
            .topics_of(task)
            .iter()
            .map(|topic| partition_of(topic, partition)),
    );
    let committed = session.member.committed(&inputs).await?;
    let (mut progress, mut input_ends) = (Vec::new(), Vec::new());
    for input in &inputs {
        let topic = input.topic.to_string();
        let earliest = admin
            .find_offset(&topic, partition, StartOffset::Earliest)
            .await?
            .offset
            .0;
        let stored = session.deployment.stored.input(&topic);
        let start = stored.and_then(|stored| stored.start(partition));
        let commit = committed.iter().find(|commit| commit.partition == *input);
        let offset = commit
            .map(|commit| commit.offset.0)
            .or(start)
            .unwrap_or(earliest);
        // An offset that a tool has set has no watermarks, so time begins again there.
        let at = commit.and_then(|commit| Progress::parse(offset, &commit.metadata));
        let mut at = at.unwrap_or(Progress::start(offset, session.plan().epoch));
        let joined_after = stored.and_then(|stored| stored.joined_after);
        at.epoch = at.epoch.max(joined_after.unwrap_or(0));
        let watermark_ms = at.task_watermark.as_millis();
        let is_former = stored.is_some_and(|it| it.is_former_watermark(partition, watermark_ms));
        if commit.is_none() || is_former {
            at = at.joining();
        }
        if at.offset < earliest {
            return Err(Error::Gap {
                topic,
                partition,
                missing: earliest - at.offset,
            });
        }
        progress.push(at.fill_from(earliest));
        input_ends.push(admin.high_watermark(&topic, partition).await?.0);
    }
    let state_end = match session.plan().state_topic(task.stage) {
        Some(topic) => {
            let is_upgraded = session.deployment.stored.stages[task.stage].format > 1;
            if is_upgraded {
                wait_for_predecessor(&session, partition, &waits).await?;
            }
            admin.high_watermark(&topic, partition).await?.0
        }
        None => 0,
    };
    Ok(Handover {
        progress,
        state_end,
        input_ends,
    })
}

/// Waits until no copy of another program has yet to give up a task of this number.
///
/// The group hands over partitions, and not state logs. Where an upgrade changes a stage's inputs,
/// those are free at once, while the task's previous owner may still commit to its state log.
async fn wait_for_predecessor(session: &Session, partition: u32, waits: &AtomicBool) -> Result<()> {
    let instance = &session.instance;
    let stages = session.deployment.stored.stages.iter();
    let own = BTreeSet::from_iter(stages.flat_map(|it| &it.inputs).map(|it| &it.topic));
    let is_predecessor = |member: &MemberDescription| {
        let mut held = member.partitions.iter().chain(&member.revoking);
        member.id != session.member_id
            && !member.topics.iter().eq(own.iter().copied())
            && held.any(|it| it.partition == partition && !member.target.contains(it))
    };
    let (admin, app) = (instance.client.admin(), &instance.settings.name);
    while admin.group(app).await?.members.iter().any(is_predecessor) {
        waits.store(true, Ordering::Relaxed);
        tokio::time::sleep(PREDECESSOR_INTERVAL).await;
    }
    waits.store(false, Ordering::Relaxed);
    Ok(())
}

pub(super) struct Ends {
    pub(super) high_watermarks: Vec<u64>,
    pub(super) asked: Now,
    pub(super) answered: Now,
}

/// Asks the leaders of one partition of each topic.
pub(super) async fn ends(
    session: Arc<Session>,
    topics: Vec<Arc<str>>,
    partition: u32,
) -> Result<Ends> {
    let (admin, asked) = (session.instance.client.admin(), session.instance.now());
    let mut ends = Vec::new();
    for topic in topics {
        ends.push(admin.high_watermark(&topic, partition).await?.0);
    }
    Ok(Ends {
        high_watermarks: ends,
        asked,
        answered: session.instance.now(),
    })
}
