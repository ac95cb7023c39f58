//! Queues: any number of workers take single records, and acknowledge each.
//!
//! The program and one background task share the [`Holdings`]: the records that are locked for this
//! worker, and the verdicts that it has yet to send. The task asks the partitions' leaders, and
//! needs the coordinator only to learn which partitions there are. It runs on the thread for
//! heartbeats, so a handler that blocks the program's runtime loses no lock.

mod builder;
mod call;
mod holdings;
mod job;
mod member;
mod outbox;
mod place;
mod routes;
mod setbacks;
mod task;
mod worker;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Poll;

use futures::task::AtomicWaker;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

pub use self::builder::QueueBuilder;
use self::holdings::Holdings;
pub use self::job::{Confirmation, Job};
pub use self::worker::QueueWorker;
use crate::Error;

/// The records of a share group, one by one. Made by [`Client::queue`](crate::Client::queue).
///
/// ```no_run
/// # use std::time::Duration;
/// # async fn send_mail(_: &[u8]) -> std::io::Result<()> { Ok(()) }
/// # async fn example(client: highwater_client::Client) -> Result<(), highwater_client::Error> {
/// let mut jobs = client.queue("mail").topics(["emails"]).build().await?;
/// loop {
///     let job = jobs.recv().await?;
///     let verdict = match &job.record.value {
///         None => job.reject("it has no text"),
///         Some(text) => match send_mail(text).await {
///             Ok(()) => job.accept(),
///             Err(_) => job.retry_after(Duration::from_secs(10)),
///         },
///     };
///     if let Err(error) = verdict.await {
///         eprintln!("the record may come again: {error}");
///     }
/// }
/// # }
/// ```
///
/// All workers of a group take from all partitions, so there can be more workers than partitions.
/// Each record is locked for one worker until its [`Job`] gets a verdict. It is delivered at least
/// once, and never again after its accept was confirmed. The group's configs set the delivery
/// limit, back-off, delay, order and dead-letter topic.
///
/// The worker follows leaders and new partitions, and goes on while the group has no coordinator.
/// [`Client::health`](crate::Client::health) says what holds it up. Dropping it does what
/// [`Jobs::close`] does, in the background.
pub struct Jobs {
    shared: Arc<Shared>,
    prefetch: usize,
    task: JoinHandle<Result<(), Error>>,
}

impl std::fmt::Debug for Jobs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Jobs").finish_non_exhaustive()
    }
}

impl Jobs {
    /// Waits for the next job. Any number of jobs may be in hand at a time. Dropping the future
    /// loses nothing.
    ///
    /// # Errors
    /// Only those that retrying cannot mend, such as `TOPIC_AUTHORIZATION_FAILED`. Each later call
    /// returns the same. The jobs in hand can still get their verdicts.
    pub async fn recv(&mut self) -> Result<Job, Error> {
        self.ask_for_one();
        self.shared.next_job().await
    }

    /// The next job, if it is prefetched already.
    ///
    /// # Errors
    /// As [`Jobs::recv`].
    pub fn try_recv(&mut self) -> Result<Option<Job>, Error> {
        self.ask_for_one();
        self.shared.ready_job()
    }

    /// Changes [`QueueBuilder::prefetch`], from the next [`Jobs::recv`] on.
    pub fn set_prefetch(&mut self, records: usize) {
        self.prefetch = records;
    }

    /// Gives back the prefetched records, releases the jobs that are still in hand, waits until all
    /// verdicts are confirmed, and leaves the group.
    ///
    /// # Errors
    /// A verdict did not reach its broker within the request timeout, or was refused for another
    /// reason than a lost lock. Its record may be delivered again.
    pub async fn close(mut self) -> Result<(), Error> {
        self.shared.change(Holdings::close);
        (&mut self.task).await.unwrap_or(Err(Error::Closed))
    }

    fn ask_for_one(&self) {
        self.shared.holdings().appetite = self.prefetch.saturating_add(1);
    }
}

impl Drop for Jobs {
    fn drop(&mut self) {
        self.shared.change(Holdings::close);
    }
}

/// What the program and the task share.
#[derive(Default)]
struct Shared {
    holdings: Mutex<Holdings>,
    /// There may be something new to do for the task.
    wake: Notify,
    /// There may be a job to receive.
    arrived: AtomicWaker,
}

impl Shared {
    fn holdings(&self) -> MutexGuard<'_, Holdings> {
        // Each method of the holdings leaves them consistent.
        self.holdings.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the holdings, and lets the task look at them.
    fn change<T>(&self, change: impl FnOnce(&mut Holdings) -> T) -> T {
        let outcome = change(&mut self.holdings());
        self.wake.notify_one();
        outcome
    }

    /// Ends the deliveries, and tells the program why.
    fn fail(&self, error: Error) {
        self.change(|holdings| holdings.fail(error));
        self.arrived.wake();
    }

    fn ready_job(self: &Arc<Self>) -> Result<Option<Job>, Error> {
        let mut holdings = self.holdings();
        let (taken, has_room) = (holdings.hand_out(), holdings.room() > 0);
        drop(holdings);
        if has_room {
            self.wake.notify_one();
        }
        Ok(taken?.map(|taken| Job::new(taken, Arc::clone(self))))
    }

    async fn next_job(self: &Arc<Self>) -> Result<Job, Error> {
        let job = std::future::poll_fn(|context| {
            self.arrived.register(context.waker());
            let job = self.ready_job().transpose();
            job.map_or(Poll::Pending, Poll::Ready)
        });
        job.await
    }
}
