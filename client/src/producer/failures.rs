//! The failures that the next `flush` or `close` has to report.

use std::sync::Arc;

use super::outcome::Outcome;
use crate::Error;

/// Which failures are reported.
#[derive(Clone, Copy, Debug)]
pub(super) enum Report {
    Any,
    /// Only those that their `Delivery` has not returned.
    Unseen,
}

/// The failed batches since the last flush, oldest first.
#[derive(Debug, Default)]
pub(super) struct Failures {
    batches: Vec<Failed>,
    /// The first failure since the last flush, which `batches` forgets once it is seen.
    oldest: Option<Error>,
    /// All records that have ever failed, reported or not.
    pub(super) records: u64,
    /// The first failure since the current transaction began, reported or not.
    pub(super) first: Option<Error>,
}

#[derive(Debug)]
struct Failed {
    outcome: Arc<Outcome>,
    records: u32,
    error: Error,
}

impl Failures {
    pub(super) fn add(&mut self, outcome: &Arc<Outcome>, records: u32, error: &Error) {
        if self.batches.len() == self.batches.capacity() {
            self.prune();
        }
        self.records += u64::from(records);
        self.oldest.get_or_insert_with(|| error.clone());
        self.first.get_or_insert_with(|| error.clone());
        self.batches.push(Failed {
            outcome: Arc::clone(outcome),
            records,
            error: error.clone(),
        });
    }

    /// Forgets all failures, and returns the first that is to be reported.
    pub(super) fn take(&mut self, report: Report) -> Option<Error> {
        let oldest = self.oldest.take();
        let unseen = self.batches.drain(..).find(Failed::is_unseen);
        match report {
            Report::Any => oldest,
            Report::Unseen => unseen.map(|failed| failed.error),
        }
    }

    /// Keeps the list in proportion to the deliveries that the program still holds.
    fn prune(&mut self) {
        let mut is_decided = false;
        self.batches.retain_mut(|failed| {
            // Read first: once no delivery is left, what was seen cannot change.
            let has_no_delivery = Arc::get_mut(&mut failed.outcome).is_some();
            let matters = !is_decided && failed.is_unseen();
            is_decided |= matters && has_no_delivery;
            matters
        });
        self.batches.reserve(self.batches.len());
    }
}

impl Failed {
    fn is_unseen(&self) -> bool {
        self.outcome.failures_seen() < self.records
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;
    use crate::Delivery;

    /// Fails a batch of two records, of whose deliveries the program awaits `awaited`.
    fn fail(failures: &mut Failures, awaited: u32) {
        let outcome = Outcome::new("t".into(), 0);
        failures.add(&outcome, 2, &Error::Closed);
        outcome.resolve(Err(Error::Closed));
        for place in 0..awaited {
            let delivery = Delivery::new(Arc::clone(&outcome), place, 0);
            delivery.now_or_never().unwrap().unwrap_err();
        }
    }

    #[test]
    fn a_failure_is_kept_in_bounded_memory_unless_every_delivery_returned_it() {
        for (awaited, is_reported) in [(0, true), (1, true), (2, false)] {
            let mut failures = Failures::default();
            (0..100).for_each(|_| fail(&mut failures, awaited));
            (0..100).for_each(|_| fail(&mut failures, 2));
            assert!(failures.batches.len() < 10);
            assert_eq!(
                failures.take(Report::Unseen).is_some(),
                is_reported,
                "{awaited}"
            );
            fail(&mut failures, awaited);
            assert!(failures.take(Report::Any).is_some());
        }
    }
}
