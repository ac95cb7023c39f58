//! Lets all batches that a producer has in flight share one sync.
//!
//! Java's producer keeps five batches of 16 KiB in flight. If the shard takes each as it arrives,
//! they split into two groups that alternate: one is synced while the other waits. Each group pays
//! for a sync, and each batch waits for two. So after taking several such batches, the shard takes
//! no further requests until the producer has *refilled* its window.
//!
//! Nothing in a request tells the size of that window. If too few batches arrive in time, the wait
//! was in vain, and the shard tries ever more rarely.

use std::ops::RangeInclusive;
use std::time::Instant;

use super::gathering::{Input, SMALL_BYTES};

/// Smaller batches are taken in rounds. For larger ones the bytes cost more than the sync, so it is
/// better to sync some while the others are being sent.
const BATCH_BYTES: RangeInclusive<usize> = SMALL_BYTES..=32 << 10;
/// The wait ends with this many batches: the most that Kafka's idempotent producers have in flight.
const REFILLED_BATCHES: u32 = 5;
/// A wait follows only a turn with this many batches, so a producer that sends one batch at a time
/// never waits.
const MIN_TAKEN_BATCHES: u32 = 2;
/// The most turns that do without a wait after one was in vain.
const MAX_PAUSE_TURNS: u32 = 1024;

/// Whether the requests in one shard's mailbox wait for more batches.
#[derive(Debug, Default)]
pub(super) struct Refill {
    deadline: Option<Instant>,
    /// The waiting batches that have a size in [`BATCH_BYTES`].
    batches: u32,
    has_other_requests: bool,
    /// The turns with requests that still do without a wait.
    pause: u32,
    /// The last pause, halved for each successful wait since.
    backoff: u32,
}

impl Refill {
    /// Counts a client's request. Any other request than such a batch ends the wait.
    pub(super) fn arrived(&mut self, request: Input) {
        if matches!(request, Input::Batch(_, bytes) if BATCH_BYTES.contains(&bytes)) {
            self.batches += 1;
            if self.batches >= REFILLED_BATCHES && self.deadline.take().is_some() {
                self.backoff /= 2;
            }
        } else {
            self.has_other_requests = true;
            self.give_up();
        }
    }

    /// Until when requests wait, as of the last look.
    pub(super) fn holds_until(&self) -> Option<Instant> {
        self.deadline
    }

    /// Ends the wait if its time is over.
    pub(super) fn look(&mut self, now: Instant) {
        if self.deadline.is_some_and(|deadline| now >= deadline) {
            self.give_up();
        }
    }

    /// The shard has taken the requests. A wait may begin if there is a `deadline` for it.
    pub(super) fn taken(&mut self, deadline: Option<Instant>) {
        let may_wait = self.batches >= MIN_TAKEN_BATCHES && !self.has_other_requests;
        self.deadline = deadline.filter(|_| may_wait && self.pause == 0);
        self.pause = self.pause.saturating_sub(1);
        self.batches = 0;
        self.has_other_requests = false;
    }

    /// Extends a wait that delays no batch yet. The producer can send only after the responses,
    /// which any later turn may have sent.
    pub(super) fn extend(&mut self, later: Instant) {
        if self.batches == 0 {
            self.deadline = self.deadline.map(|deadline| deadline.max(later));
        }
    }

    fn give_up(&mut self) {
        if self.deadline.take().is_some() && self.batches > 0 {
            self.backoff = (4 * self.backoff).clamp(1, MAX_PAUSE_TURNS);
            self.pause = self.backoff;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::time::Duration;

    use super::*;
    use crate::SenderId;
    use crate::gathering::Source;

    const SYNC_US: u64 = 1000;
    const WAIT_US: u64 = SYNC_US + 2000;
    /// The producer needs this long for each batch.
    const SEND_US: u64 = 100;

    fn batch(bytes: usize) -> Input {
        Input::Batch(Source::Client(SenderId::default()), bytes)
    }

    /// The syncs and the acknowledged batches of ten seconds, for a producer that keeps `window`
    /// batches in flight.
    fn run(window: u64, bytes: usize, wait_us: u64) -> (u64, u64) {
        let start = Instant::now();
        let mut refill = Refill::default();
        let mut arrivals: VecDeque<u64> = (0..window).map(|number| number * SEND_US).collect();
        let mut busy_until = 0;
        let mut waiting = 0;
        let mut syncs = 0;
        let mut batches = 0;
        for us in (0..10_000_000).step_by(50) {
            let now = start + Duration::from_micros(us);
            while arrivals.pop_front_if(|at| *at <= us).is_some() {
                refill.arrived(batch(bytes));
                waiting += 1;
            }
            refill.look(now);
            if us < busy_until || waiting == 0 || refill.holds_until().is_some() {
                continue;
            }
            refill.taken(Some(now + Duration::from_micros(wait_us)));
            busy_until = us + SYNC_US;
            arrivals.extend((1..=waiting).map(|number| busy_until + number * SEND_US));
            syncs += 1;
            batches += std::mem::take(&mut waiting);
        }
        (syncs, batches)
    }

    #[test]
    fn a_window_of_five_batches_gets_fewer_syncs_and_a_higher_rate() {
        let (syncs_without, batches_without) = run(5, 16 << 10, 0);
        let (syncs, batches) = run(5, 16 << 10, WAIT_US);
        assert!(batches_without < 3 * syncs_without);
        assert!(batches * 100 >= 499 * syncs, "{batches} in {syncs}");
        assert!(batches * 100 > batches_without * 120, "{batches}");
    }

    #[test]
    fn smaller_and_larger_windows_keep_their_rate() {
        for window in [1, 2, 3, 4, 8, 16] {
            let (_, without) = run(window, 16 << 10, 0);
            let (_, with) = run(window, 16 << 10, WAIT_US);
            assert!(with * 100 >= without * 99, "{window}: {with} of {without}");
        }
    }

    #[test]
    fn small_and_large_batches_do_not_wait() {
        for bytes in [300, 64 << 10] {
            assert_eq!(run(5, bytes, WAIT_US), run(5, bytes, 0));
        }
    }

    #[test]
    fn a_wait_is_extended_only_while_it_delays_no_batch() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut refill = Refill::default();
        refill.arrived(batch(16 << 10));
        refill.arrived(batch(16 << 10));
        refill.taken(Some(at(1)));
        refill.extend(at(2));
        refill.arrived(batch(16 << 10));
        refill.extend(at(3));
        assert_eq!(refill.holds_until(), Some(at(2)));
        refill.look(at(2));
        assert_eq!(refill.holds_until(), None);
    }
}
