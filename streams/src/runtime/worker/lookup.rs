//! A task's requests to brokers. They run in the background and do not block other tasks.

use std::sync::Arc;

use futures::FutureExt;
use highwater_client::StartOffset;
use tokio_util::task::AbortOnDropHandle;

use crate::error::{Error, Result};
use crate::runtime::session::Session;
use crate::runtime::{joined, partition_of};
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
        None => session.member.committed(&inputs).await?,
    };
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
            return Err(Error::Gap {
                topic,
                partition,
                missing: earliest - at.offset,
            });
        }
        progress.push(at);
        input_ends.push(admin.high_watermark(&topic, partition).await?.0);
    }
    let state_end = match session.plan().state_topic(task.stage) {
        Some(topic) => admin.high_watermark(&topic, partition).await?.0,
        None => 0,
    };
    Ok(Handover {
        progress,
        state_end,
        input_ends,
    })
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
