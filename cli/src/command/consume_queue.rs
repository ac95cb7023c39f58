//! `highwater consume --queue`: records as a worker of a share group.
//!
//! A record is accepted when `consume -g` would commit it. All others are given back, so that a
//! reader such as `head` does not use up their deliveries.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use highwater_client::{Client, ConsumedRecord, Error, Job, Jobs};

use super::consume_group::{self, Source};
use crate::queue_backlog::{ASK_INTERVAL, QueueBacklog};
use highwater_commands::context::{CommandContext, explain_topic};
use highwater_commands::failure::Failure;

/// A quarter of the locks that a queue has by default: printed records hold theirs too.
const PREFETCH: usize = 500;

struct Worker<'a> {
    jobs: Jobs,
    /// The jobs whose records are not done, in the order in which they came.
    printed: VecDeque<Job>,
    /// How many more records are wanted.
    remaining: usize,
    backlog: Option<QueueBacklog>,
    asked_at: Instant,
    context: &'a CommandContext,
}

/// Joins the group, and prints its records.
pub(super) async fn run(
    task: consume_group::Job<'_>,
    what: &str,
    client: &Client,
    context: &CommandContext,
) -> Result<(), Failure> {
    let (group, topic) = (task.group, task.topic);
    let backlog = match task.exits_at_end {
        true => Some(QueueBacklog::present(client.admin(), group, topic, what).await?),
        false => None,
    };
    let queue = client.queue(group).topics([topic]);
    // The reader of a pipe may take any time.
    let queue = queue
        .client_id(task.client_id)
        .max_processing(Duration::MAX);
    let jobs = match queue.build().await {
        Ok(jobs) => jobs,
        Err(error) => return Err(explain_topic(&client.admin(), what, topic, &error).await),
    };
    let count = task.count.and_then(|count| usize::try_from(count).ok());
    let worker = Worker {
        jobs,
        printed: VecDeque::new(),
        remaining: count.unwrap_or(usize::MAX),
        backlog,
        asked_at: Instant::now(),
        context,
    };
    consume_group::drain(worker, task, what, context).await
}

impl Worker<'_> {
    /// The jobs, of which no more are taken than `-n` leaves.
    fn limited(&mut self) -> &mut Jobs {
        let beyond_next = self.remaining.saturating_sub(1);
        self.jobs.set_prefetch(beyond_next.min(PREFETCH));
        &mut self.jobs
    }

    /// Keeps a job without its record's contents.
    fn hold(&mut self, mut job: Job) -> ConsumedRecord {
        let record = ConsumedRecord {
            key: job.record.key.take(),
            value: job.record.value.take(),
            headers: std::mem::take(&mut job.record.headers),
            ..job.record.clone()
        };
        self.remaining = self.remaining.saturating_sub(1);
        self.printed.push_back(job);
        record
    }
}

impl Source for Worker<'_> {
    async fn recv(&mut self) -> Result<ConsumedRecord, Error> {
        let job = self.limited().recv().await?;
        Ok(self.hold(job))
    }

    fn try_recv(&mut self) -> Result<Option<ConsumedRecord>, Error> {
        let job = self.limited().try_recv()?;
        Ok(job.map(|job| self.hold(job)))
    }

    fn done(&mut self, _: &ConsumedRecord) {
        // Closing waits for the confirmations.
        drop(self.printed.pop_front().map(Job::accept));
    }

    fn has_end(&self) -> bool {
        self.backlog.is_some()
    }

    async fn is_at_end(&mut self) -> Result<bool, Error> {
        let is_due = self.asked_at.elapsed() >= ASK_INTERVAL;
        let Some(backlog) = self.backlog.as_mut().filter(|_| is_due) else {
            return Ok(false);
        };
        let is_finished = backlog.is_finished(self.printed.len(), self.context).await;
        self.asked_at = Instant::now();
        is_finished
    }

    async fn close(self) -> Result<(), Error> {
        for job in self.printed {
            drop(job.give_back());
        }
        self.jobs.close().await
    }
}
