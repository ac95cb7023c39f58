//! Asks the program where to start in partitions that a member is given.

use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt as _, TryFutureExt as _};
use tokio_util::task::AbortOnDropHandle;

use super::GroupPartition;
use super::membership::Owned;
use crate::monitor::{Alarm, Monitor, if_slow};
use crate::{Error, Problem, ProblemKind, Reason, StartOffset};

/// The wait before the program is asked again after a failure.
const RETRY_WAIT: Duration = Duration::from_millis(500);

type BoxError = Box<dyn std::error::Error + Send + Sync>;
type Ask =
    dyn Fn(GroupPartition) -> BoxFuture<'static, Result<StartOffset, BoxError>> + Send + Sync;
type Found = Result<Vec<(Owned, StartOffset)>, Error>;

/// See the module.
pub(super) struct StartLookup {
    ask: Arc<Ask>,
    monitor: Arc<Monitor>,
    /// The partitions that are not read until their starts are known.
    pub(super) waiting: Vec<Owned>,
    /// A task, so that the program's future does not stop with a lock held when `recv` is dropped.
    running: Option<AbortOnDropHandle<Found>>,
    has_failed: bool,
}

impl StartLookup {
    pub(super) fn new<F, E>(
        ask: impl Fn(GroupPartition) -> F + Send + Sync + 'static,
        monitor: Arc<Monitor>,
    ) -> Self
    where
        F: Future<Output = Result<StartOffset, E>> + Send + 'static,
        E: Into<BoxError> + 'static,
    {
        Self {
            ask: Arc::new(move |partition| ask(partition).map_err(Into::into).boxed()),
            monitor,
            waiting: Vec::new(),
            running: None,
            has_failed: false,
        }
    }

    /// Polls for the start offsets of all waiting partitions. After an error they keep waiting.
    pub(super) fn poll(&mut self, context: &mut Context<'_>) -> Poll<Found> {
        let running = self.running.get_or_insert_with(|| {
            let (ask, alarm) = (Arc::clone(&self.ask), Alarm::new(&self.monitor));
            let lookup = look_up(ask, self.waiting.clone(), alarm, self.has_failed);
            AbortOnDropHandle::new(tokio::spawn(lookup))
        });
        let ended = ready!(running.poll_unpin(context));
        self.running = None;
        let found = ended.unwrap_or_else(|error| match error.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            Err(_) => Err(Error::Closed),
        });
        self.has_failed = found.is_err();
        if found.is_ok() {
            self.waiting.clear();
        }
        Poll::Ready(found)
    }
}

async fn look_up(ask: Arc<Ask>, partitions: Vec<Owned>, mut alarm: Alarm, is_retry: bool) -> Found {
    if is_retry {
        tokio::time::sleep(RETRY_WAIT).await;
    }
    let mut starts = Vec::new();
    for owned in partitions {
        let asked = if_slow(ask(GroupPartition::from(&owned)), || {
            alarm.set(Some(Problem::new(
                ProblemKind::ReadingStalled,
                format!("partition {} of topic {}", owned.partition, owned.topic),
                Reason::RequestTimedOut,
                "the member waits for the function that was given to `start_at`",
            )));
        });
        let start = asked.await.map_err(|source| Error::StartLookup {
            topic: Arc::clone(&owned.topic),
            partition: owned.partition,
            source: source.into(),
        })?;
        starts.push((owned, start));
    }
    alarm.set(None);
    Ok(starts)
}
