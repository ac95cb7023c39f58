//! Running handlers, with their records and results.

use std::collections::HashMap;
use std::future::Future;
use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_proto::Offset;
use tokio::task::{AbortHandle, Id, JoinError, JoinSet};

use super::key_queues::{KeyQueues, Ticket};
use super::{Processed, ProcessingError};
use crate::{ConsumedRecord, TopicPartition};

/// How many records may be queued per handler.
const WAITING_PER_HANDLER: usize = 64;

/// How often a partition that is blocked by an unprocessed record is reported.
const HELD_UP_INTERVAL: Duration = Duration::from_secs(2);

/// The result of a finished handler.
pub(crate) type Ended<E> = Result<(Id, Result<(), E>), JoinError>;

/// A handler that runs.
struct Running {
    ticket: Ticket,
    task: AbortHandle,
}

/// See the module. Dropping it ends the handlers that run.
pub(crate) struct RunningHandlers<E> {
    queues: KeyQueues,
    tasks: JoinSet<Result<(), E>>,
    running: HashMap<Id, Running>,
    /// When to check next for blocked partitions; `None` if no record has failed.
    look_at: Option<Instant>,
    /// The number of reports so far.
    told: usize,
}

impl<E> std::fmt::Debug for RunningHandlers<E> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RunningHandlers")
            .field("running", &self.running.len())
            .finish_non_exhaustive()
    }
}

impl<E> RunningHandlers<E> {
    pub(crate) fn new(concurrency: usize) -> Self {
        let concurrency = concurrency.max(1);
        Self {
            queues: KeyQueues::new(concurrency, WAITING_PER_HANDLER),
            tasks: JoinSet::new(),
            running: HashMap::new(),
            look_at: None,
            told: 0,
        }
    }

    /// Whether no handler runs.
    pub(crate) fn is_idle(&self) -> bool {
        self.running.is_empty()
    }

    /// Waits until it is time for [`RunningHandlers::held_up`]; forever if nothing has failed.
    pub(crate) fn time_to_look(&self) -> impl Future<Output = ()> + use<E> {
        let look_at = self.look_at;
        async move {
            match look_at {
                Some(at) => tokio::time::sleep_until(at.into()).await,
                None => std::future::pending().await,
            }
        }
    }

    /// Fails if an unprocessed record blocks a partition. Several blocked partitions are reported
    /// in turn.
    pub(crate) fn held_up(&mut self) -> Result<(), ProcessingError<E>> {
        self.look_at = Some(Instant::now() + HELD_UP_INTERVAL);
        let held_up: Vec<_> = self.queues.held_up().collect();
        if held_up.is_empty() {
            return Ok(());
        }
        let (place, offset) = held_up[self.told % held_up.len()];
        let error = ProcessingError::HeldUp {
            topic: Arc::clone(&place.topic),
            partition: place.partition,
            offset,
        };
        self.told += 1;
        Err(error)
    }

    /// Queues a record for processing.
    pub(crate) fn take_in(&mut self, record: ConsumedRecord) {
        self.queues.push(record);
    }

    /// Abandons a partition's queued records. They stay unprocessed.
    pub(crate) fn abandon(&mut self, topic: &Arc<str>, partition: u32) {
        self.queues.abandon(&place(topic, partition));
    }

    /// Whether a record of a partition is being processed.
    pub(crate) fn is_at(&self, topic: &Arc<str>, partition: u32) -> bool {
        self.queues.is_running(&place(topic, partition))
    }

    /// The first received but unprocessed record of a partition, if any.
    pub(crate) fn lowest_unfinished(&self, topic: &Arc<str>, partition: u32) -> Option<Offset> {
        self.queues.lowest_unfinished(&place(topic, partition))
    }

    /// Cancels a partition's running handlers and forgets its records.
    pub(crate) fn drop_partition(&mut self, topic: &Arc<str>, partition: u32) {
        let place = place(topic, partition);
        self.queues.forget(&place);
        let of_place = self
            .running
            .values()
            .filter(|one| one.ticket.place == place);
        of_place.for_each(|one| one.task.abort());
    }

    /// Forgets abandoned partitions that are no longer owned.
    pub(crate) fn forget_abandoned(&mut self, is_owned: impl Fn(&str, u32) -> bool) {
        let gone = |place: &&TopicPartition| !is_owned(&place.topic, place.partition);
        let gone: Vec<_> = self.queues.abandoned().filter(gone).cloned().collect();
        gone.iter().for_each(|place| self.queues.forget(place));
    }

    /// The offset from which to reread each partition's unprocessed records.
    pub(crate) fn unfinished(&self) -> impl Iterator<Item = (&Arc<str>, u32, Offset)> {
        let places = self.queues.unfinished();
        places.map(|(place, offset)| (&place.topic, place.partition, offset))
    }
}

impl<E: Send + 'static> RunningHandlers<E> {
    /// Starts handlers for the ready records.
    pub(crate) fn begin<F>(&mut self, handler: impl Fn(ConsumedRecord) -> F)
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
    {
        while let Some((ticket, record)) = self.queues.begin() {
            let task = self.tasks.spawn(handler(record));
            self.running.insert(task.id(), Running { ticket, task });
        }
    }

    /// A future for the next handler to finish, and a check for queue space in a partition. The
    /// future never completes if no handler runs. Dropping it loses nothing.
    pub(crate) fn at_work(
        &mut self,
    ) -> (
        impl Future<Output = Ended<E>> + '_,
        impl Fn(&Arc<str>, u32) -> bool + '_,
    ) {
        let Self { queues, tasks, .. } = self;
        let ended = async {
            match tasks.join_next_with_id().await {
                Some(ended) => ended,
                None => std::future::pending().await,
            }
        };
        let has_room = |topic: &Arc<str>, partition| queues.has_room(topic, partition);
        (ended, has_room)
    }

    /// Handles a finished handler. Returns its partition's progress if that has advanced.
    pub(crate) fn follow(
        &mut self,
        ended: Ended<E>,
    ) -> Result<Option<Processed>, ProcessingError<E>> {
        let id = match &ended {
            Ok((id, _)) => *id,
            Err(error) => error.id(),
        };
        let ticket = self.running.remove(&id).expect("it was begun here").ticket;
        let (topic, partition) = (Arc::clone(&ticket.place.topic), ticket.place.partition);
        let offset = ticket.offset;
        let error = match ended {
            Ok((_, Ok(()))) => {
                let finished = self.queues.finish(ticket);
                return Ok(finished.map(|offset| Processed {
                    topic,
                    partition,
                    offset,
                }));
            }
            Ok((_, Err(source))) => ProcessingError::Handler {
                topic,
                partition,
                offset,
                source,
            },
            Err(_) => ProcessingError::Panicked {
                topic,
                partition,
                offset,
            },
        };
        // Failures in a dropped partition are not reported.
        if self.queues.fail(&ticket) {
            let look_at = Instant::now() + HELD_UP_INTERVAL;
            self.look_at.get_or_insert(look_at);
            Err(error)
        } else {
            Ok(None)
        }
    }
}

fn place(topic: &Arc<str>, partition: u32) -> TopicPartition {
    TopicPartition {
        topic: Arc::clone(topic),
        partition,
    }
}
