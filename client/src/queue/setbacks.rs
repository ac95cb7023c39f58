//! The queues whose last call has failed, and when each is called again. Pure.

use std::collections::BTreeMap;
use std::time::Instant;

use highwater_proto::ApiError;

use super::place::Queue;
use crate::retry::Backoff;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Setbacks(BTreeMap<Queue, Setback>);

#[derive(Debug)]
struct Setback {
    failures: u32,
    error: ApiError,
    /// `None` once the pause is over.
    paused_until: Option<Instant>,
}

impl Setbacks {
    /// Pauses a queue. `random` is any number.
    pub(super) fn add(
        &mut self,
        queue: Queue,
        error: ApiError,
        backoff: Backoff,
        now: Instant,
        random: u64,
    ) {
        let failures = self.0.get(&queue).map_or(0, |it| it.failures);
        let failures = failures.saturating_add(1);
        let setback = Setback {
            failures,
            paused_until: Some(now + backoff.wait_after(&error, failures, random)),
            error,
        };
        self.0.insert(queue, setback);
    }

    /// A call has succeeded. A pause stays, since that call may be older than the one that failed.
    pub(super) fn succeeded(&mut self, queue: &Queue) {
        if !self.is_paused(queue) {
            self.0.remove(queue);
        }
    }

    /// Forgets all queues but these, which are in order.
    pub(super) fn keep_only(&mut self, queues: &[Queue]) {
        (self.0).retain(|queue, _| queues.binary_search(queue).is_ok());
    }

    pub(super) fn is_paused(&self, queue: &Queue) -> bool {
        (self.0.get(queue)).is_some_and(|it| it.paused_until.is_some())
    }

    /// Ends the pauses that are over, and returns whether there were any.
    pub(super) fn resume(&mut self, now: Instant) -> bool {
        let mut is_any = false;
        for setback in self.0.values_mut() {
            is_any |= setback.paused_until.take_if(|at| *at <= now).is_some();
        }
        is_any
    }

    pub(super) fn next_resumption(&self) -> Option<Instant> {
        self.0.values().filter_map(|it| it.paused_until).min()
    }

    /// One of the queues, and why its call has failed.
    pub(super) fn first(&self) -> Option<(&Queue, &ApiError)> {
        let (queue, setback) = self.0.first_key_value()?;
        Some((queue, &setback.error))
    }
}
