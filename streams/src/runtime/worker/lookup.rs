//! A task's requests to brokers. They run in the background and do not block other tasks.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use futures::FutureExt;
use highwater_client::{StartOffset, TopicPartition};
use tokio_util::task::AbortOnDropHandle;

use crate::error::{Error, Result};
use crate::runtime::session::Session;
use crate::runtime::{joined, losses, partition_of};
use crate::task::{Progress, TaskId};
use crate::time::Now;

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

pub(super) async fn handover(session: Arc<Session>, task: TaskId) -> Result<Handover> {
    let (admin, partition) = (session.instance.client.admin(), task.partition);
    let inputs = Vec::from_iter(
        session
            .topics_of(task)
            .iter()
            .map(|topic| partition_of(topic, partition)),
    );
    let backfill = session.deployment.backfill.as_ref();
    let committed = match backfill {
        Some(backfill) => backfill.offsets.committed.clone(),
        None => losses::committed_offsets(&session, &inputs).await?,
    };
    let mut progress = Vec::new();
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
        let mut offset = commit
            .map(|commit| commit.offset.0)
            .or(start)
            .unwrap_or(earliest);
        // A backfill takes the records that are left.
        if backfill.is_some() {
            offset = offset.max(earliest);
        }
        // An offset that a tool has set has no watermarks, so time begins again there.
        let at = commit.and_then(|commit| Progress::parse(offset, &commit.metadata));
        let mut at = at.unwrap_or(Progress::start(offset));
        let watermark_ms = at.task_watermark.as_millis();
        let is_former = stored.is_some_and(|it| it.is_former_watermark(partition, watermark_ms));
        if commit.is_none() || is_former {
            at = at.joining();
        }
        if at.offset < earliest {
            require_no_deleted_records(&session, input, at.offset..earliest).await?;
            at.offset = earliest;
        }
        progress.push(at);
    }
    let state_topic = Vec::from_iter(session.plan().state_topic(task.stage));
    let state_ends = ends(Arc::clone(&session), state_topic, partition).await?;
    let input_ends = ends(Arc::clone(&session), session.topics_of(task), partition).await?;
    Ok(Handover {
        progress,
        state_end: state_ends.high_watermarks.first().copied().unwrap_or(0),
        input_ends: input_ends.high_watermarks,
    })
}

/// Fails unless a loss has skipped all these offsets, which lie before the start of the partition.
async fn require_no_deleted_records(
    session: &Session,
    of: &TopicPartition,
    offsets: Range<u64>,
) -> Result<()> {
    let admin = session.instance.client.admin();
    let losses = admin.losses(&of.topic, of.partition).await?;
    match losses.records_in(offsets) {
        0 => Ok(()),
        missing => Err(Error::Gap {
            topic: of.topic.to_string(),
            partition: of.partition,
            missing,
        }),
    }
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
    let mut high_watermarks = Vec::new();
    let mut by_partition = BTreeMap::new();
    for topic in topics {
        let end = admin.high_watermark(&topic, partition).await?.0;
        high_watermarks.push(end);
        by_partition.insert(partition_of(&topic, partition), end);
    }
    let answered = session.instance.now();
    losses::check_ends(&session, by_partition).await?;
    Ok(Ends {
        high_watermarks,
        asked,
        answered,
    })
}
