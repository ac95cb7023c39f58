//! A record that is locked for this worker, and its verdict.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use tokio::sync::oneshot;

use super::Shared;
use super::holdings::Taken;
use super::outbox::{Reply, Verdict};
use super::place::Place;
use crate::{ConsumedRecord, Error};

/// Brokers keep so many bytes of the reason for a rejection.
const MAX_REASON_BYTES: usize = 200;

/// A record that is locked for this worker until it gets a verdict. Dropping it releases it.
///
/// The lock is renewed in the background, for at most
/// [`QueueBuilder::max_processing`](crate::QueueBuilder::max_processing).
#[derive(Debug)]
#[must_use = "a job that is dropped is released, and its record is delivered again"]
pub struct Job {
    /// The record.
    pub record: ConsumedRecord,
    /// How often the record was delivered, this time included.
    pub delivery_count: u32,
    pub(super) lock: Lock,
}

impl Job {
    pub(super) fn new(taken: Taken, shared: Arc<Shared>) -> Self {
        Self {
            record: taken.record,
            delivery_count: taken.delivery_count,
            lock: Lock {
                shared,
                place: taken.place,
                releases: true,
            },
        }
    }

    /// The record is done, and is not delivered again.
    pub fn accept(self) -> Confirmation {
        self.settle(Verdict::Accept)
    }

    /// The attempt has failed. The record is delivered again after the group's back-off, unless it
    /// has reached the delivery limit.
    pub fn release(self) -> Confirmation {
        self.settle(Verdict::Release(None))
    }

    /// As [`Job::release`], with this pause instead of the group's back-off.
    pub fn retry_after(self, pause: Duration) -> Confirmation {
        let pause_ms = u64::try_from(pause.as_millis()).unwrap_or(u64::MAX);
        self.settle(Verdict::Release(Some(pause_ms)))
    }

    /// No attempt can succeed. The record is not delivered again, and becomes a dead letter with
    /// the first 200 bytes of `why`.
    pub fn reject(self, why: impl std::fmt::Display) -> Confirmation {
        let mut why = why.to_string();
        why.truncate(why.floor_char_boundary(MAX_REASON_BYTES));
        self.settle(Verdict::Reject(why))
    }

    /// There was no attempt. The record is available at once, and this delivery does not count.
    pub fn give_back(self) -> Confirmation {
        self.settle(Verdict::GiveBack)
    }

    fn settle(mut self, verdict: Verdict) -> Confirmation {
        let (reply, confirmation) = oneshot::channel();
        self.lock.settle(verdict, Some(reply));
        Confirmation(confirmation)
    }
}

/// The broker's answer to the verdict on a [`Job`], as a future.
///
/// It completes when the verdict is durable on a majority of the partition's replicas. Until then
/// the verdict is repeated, at a new leader too, for up to the request timeout. Verdicts that are
/// given meanwhile share one call.
///
/// Dropping it cancels nothing. A failure is then reported as
/// [`ProblemKind::LockLost`](crate::ProblemKind::LockLost), and
/// [`Jobs::close`](crate::Jobs::close) waits for the verdict.
///
/// # Errors
/// `INVALID_RECORD_STATE` if the lock has ended, or why the last attempt failed. The record may
/// then be delivered again. The worker goes on.
#[derive(Debug)]
#[must_use = "the broker may not have confirmed this yet; to continue without waiting, drop it"]
pub struct Confirmation(oneshot::Receiver<Result<(), Error>>);

impl Future for Confirmation {
    type Output = Result<(), Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let answer = Pin::new(&mut self.0).poll(context);
        answer.map(|answer| answer.unwrap_or(Err(Error::Closed)))
    }
}

/// The right to give a verdict. It is a field of the job, so that the record can be moved out.
pub(super) struct Lock {
    pub(super) shared: Arc<Shared>,
    pub(super) place: Place,
    /// Whether dropping it releases the record.
    pub(super) releases: bool,
}

impl Lock {
    fn settle(&mut self, verdict: Verdict, reply: Option<Reply>) {
        self.releases = false;
        let (place, now) = (&self.place, Instant::now());
        (self.shared).change(|holdings| holdings.settle(place, verdict, reply, now));
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        if self.releases {
            self.settle(Verdict::Release(None), None);
        }
    }
}

impl std::fmt::Debug for Lock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Lock").finish_non_exhaustive()
    }
}
