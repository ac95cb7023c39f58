//! Completes or retries batches after a response, a timeout or a lost connection.

use std::time::{Duration, Instant};

use highwater_proto::{ApiError, Reason};

use super::{Attempt, ConnectionId, Finished, Numbering, Pipeline, Sent};
use crate::Error;

impl Pipeline {
    /// Marks the batch as stored. It comes first among the finished batches returned.
    pub(crate) fn acknowledged(&mut self, correlation: u64) -> Vec<Finished> {
        let Some(place) = self.place(correlation) else {
            return Vec::new();
        };
        self.failures = 0;
        let mut finished = vec![self.remove(place, None)];
        finished.extend(self.settle());
        finished
    }

    /// The batch was refused, or its effect is unknown. Returns the permanently failed batches.
    pub(crate) fn refused(
        &mut self,
        connection: ConnectionId,
        correlation: u64,
        error: ApiError,
        retry_at: Instant,
    ) -> Vec<Finished> {
        let on = |sent: &Sent| sent.correlation == correlation && sent.is_out_on(connection);
        let Some(place) = self.batches.iter().position(on) else {
            return Vec::new();
        };
        self.batches[place].maybe_stored |= !error.is_definite();
        let out_of_order = error.reason == Reason::OutOfOrderSequenceNumber;
        let behind_a_gap = out_of_order && place == 0 && self.gap;
        // If the leader has no batch of a producer, it reports an unknown producer instead of an
        // out-of-order sequence.
        let unknown = error.reason == Reason::UnknownProducerId;
        let forgotten = unknown && place == 0;
        self.renumber |= self.numbering == Numbering::On && (behind_a_gap || forgotten);
        let behind_another = (out_of_order || unknown) && place > 0;
        let mut finished = Vec::new();
        if error.is_retriable() || behind_another || behind_a_gap || forgotten || self.begins_anew {
            self.retry(place, error, retry_at);
        } else {
            self.gap = true;
            finished.push(self.give_up(place, error));
        }
        finished.extend(self.settle());
        finished
    }

    /// Handles a lost connection, whose requests will get no response. `carried` says whether it
    /// ever carried anything.
    pub(crate) fn disconnected(
        &mut self,
        connection: ConnectionId,
        error: &ApiError,
        carried: bool,
        retry_at: Instant,
    ) -> Vec<Finished> {
        for place in 0..self.batches.len() {
            let sent = &mut self.batches[place];
            if sent.is_out_on(connection) {
                sent.maybe_stored |= carried;
                self.retry(place, error.clone(), retry_at);
            }
        }
        self.settle()
    }

    /// Fails the oldest batch if it was opened at or before `opened_by`.
    pub(crate) fn expire(&mut self, opened_by: Instant, waited: Duration) -> Vec<Finished> {
        let Some(oldest) = self.batches.front().filter(|b| b.opened_at <= opened_by) else {
            return Vec::new();
        };
        let error = Error::DeliveryTimeout {
            waited,
            maybe_stored: oldest.maybe_stored || oldest.attempt != Attempt::Failed,
            last: oldest.last_error.clone(),
        };
        self.gap = true;
        let mut finished = vec![self.remove(0, Some(error))];
        finished.extend(self.settle());
        finished
    }

    /// Fails all batches.
    pub(crate) fn abandon(&mut self, error: &Error) -> Vec<Finished> {
        self.gap = true;
        let mut finished = Vec::with_capacity(self.batches.len());
        while !self.batches.is_empty() {
            finished.push(self.remove(0, Some(error.clone())));
        }
        finished.extend(self.settle());
        finished
    }

    /// Handles a recreated topic: batches go to the new one once none is in flight to the old one.
    pub(crate) fn begin_anew(&mut self) {
        self.begins_anew = true;
        self.leader_epoch = 0;
        let failed = self.settle();
        debug_assert!(failed.is_empty(), "nothing is stored in a new topic");
    }

    fn retry(&mut self, place: usize, error: ApiError, retry_at: Instant) {
        if !self.batches.iter().any(Sent::has_failed) {
            self.failures = self.failures.saturating_add(1);
        }
        self.retry_at = Some(self.retry_at.map_or(retry_at, |at| at.max(retry_at)));
        let sent = &mut self.batches[place];
        sent.attempt = Attempt::Failed;
        sent.last_error = Some(error);
    }

    /// Drops an unusable identity once it has no batch in flight. Batches that may be stored under
    /// it cannot be renumbered, so they fail.
    fn settle(&mut self) -> Vec<Finished> {
        let spent = self.renumber || self.begins_anew || self.gap && self.batches.is_empty();
        if !spent
            || self
                .batches
                .iter()
                .any(|sent| sent.attempt != Attempt::Failed)
        {
            return Vec::new();
        }
        if std::mem::take(&mut self.begins_anew) {
            self.retry_at = None;
            for sent in &mut self.batches {
                sent.maybe_stored = false;
            }
        }
        let mut finished = Vec::new();
        while let Some(place) = self.batches.iter().position(|sent| sent.maybe_stored) {
            let last = self.batches[place].last_error.clone();
            let error = last.unwrap_or_else(|| ApiError::new(Reason::UnknownServerError, ""));
            finished.push(self.give_up(place, error));
        }
        (self.renumber, self.gap) = (false, false);
        self.burnt = self
            .identity
            .take()
            .map(|identity| identity.id)
            .or(self.burnt);
        finished
    }

    fn give_up(&mut self, place: usize, error: ApiError) -> Finished {
        let maybe_stored = self.batches[place].maybe_stored;
        self.remove(
            place,
            Some(Error::Delivery {
                maybe_stored,
                source: error,
            }),
        )
    }
}
