//! What the workers of a queue did with the records of one partition.
//!
//! Every offset has a record, and workers accept each sooner or later. A delivery can reach its
//! worker long after its lock has ended. It is told from a new one by its count.

use std::collections::BTreeMap;

use crate::checker::{Rule, Violation};

/// Records that are remembered after they are done: far more than are written while a delivery can
/// be on its way.
const KEPT_OFFSETS: u64 = 5_000;

/// What a worker does with a delivery, unless it releases that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// It has received the record.
    Taken,
    /// It is about to send its accept.
    Accepting,
    /// That is confirmed.
    Accepted,
}

/// A delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Job {
    /// The record's partition.
    pub partition: usize,
    /// The record's offset.
    pub offset: u64,
    /// How often the record was delivered, this time included.
    pub count: u32,
    /// The record's key.
    pub key: u32,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Queue {
    records: BTreeMap<u64, Record>,
    /// The highest offset of each key that was taken.
    last: BTreeMap<u32, u64>,
    /// The records below are forgotten.
    start: u64,
    /// The first offset that no worker has tried to accept, now and at the last settlement.
    reached: u64,
    settled: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Record {
    /// The highest count of a delivery that a worker has tried to accept.
    accepting: Option<u32>,
    is_accepted: bool,
}

impl Queue {
    /// Steps must be noted in the order in which they were made.
    pub(super) fn note(&mut self, step: Step, job: Job) -> Option<Violation> {
        if job.offset < self.start {
            return Some(Rule::AcceptIsFinal.broken(format!("{job:?} was done long ago")));
        }
        let record = self.records.entry(job.offset).or_default();
        match step {
            Step::Taken => return self.take(job),
            Step::Accepting => record.accepting = record.accepting.max(Some(job.count)),
            Step::Accepted => record.is_accepted = true,
        }
        while (self.records.get(&self.reached)).is_some_and(|it| it.accepting.is_some()) {
            self.reached += 1;
        }
        None
    }

    fn take(&mut self, job: Job) -> Option<Violation> {
        let last = self.last.get(&job.key).copied().unwrap_or(job.offset);
        self.last.insert(job.key, last.max(job.offset));
        let record = self.records[&job.offset];
        let is_last_open = (self.records.get(&last)).is_some_and(|it| it.accepting.is_none());
        if Some(job.count) < record.accepting {
            None
        } else if record.is_accepted {
            Some(Rule::AcceptIsFinal.broken(format!("{job:?} follows a confirmed accept")))
        } else if last > job.offset {
            Some(Rule::KeyOrder.broken(format!("{job:?} follows offset {last} of its key")))
        } else if last < job.offset && is_last_open {
            Some(Rule::KeyOrder.broken(format!("{job:?} passes offset {last} of its key")))
        } else {
            None
        }
    }

    pub(super) fn start(&self) -> u64 {
        self.start
    }

    pub(super) fn reached(&self) -> u64 {
        self.reached
    }

    /// Forgets old records, and returns how many were worked off since the last call.
    pub(super) fn settle(&mut self) -> u64 {
        self.start = self.reached.saturating_sub(KEPT_OFFSETS);
        self.records = self.records.split_off(&self.start);
        self.reached - std::mem::replace(&mut self.settled, self.reached)
    }
}

#[cfg(test)]
mod tests {
    use super::Step::{Accepted, Accepting, Taken};
    use super::*;

    /// The first rule that these steps break, each with an offset and a count. All have one key.
    fn judge(queue: &mut Queue, steps: &[(Step, u64, u32)]) -> Option<Rule> {
        steps.iter().find_map(|&(step, offset, count)| {
            let job = Job {
                partition: 0,
                offset,
                count,
                key: 7,
            };
            Some(queue.note(step, job)?.rule)
        })
    }

    fn broken_by(steps: &[(Step, u64, u32)]) -> Option<Rule> {
        judge(&mut Queue::default(), steps)
    }

    #[test]
    fn a_record_may_come_again_until_its_accept_is_confirmed() {
        let (taken, accepting, again) = ((Taken, 0, 1), (Accepting, 0, 1), (Taken, 0, 2));
        assert_eq!(broken_by(&[taken, again]), None);
        assert_eq!(broken_by(&[taken, accepting, again]), None);
        for again in [again, taken] {
            let confirmed = [taken, accepting, (Accepted, 0, 1), again];
            assert_eq!(broken_by(&confirmed), Some(Rule::AcceptIsFinal));
        }
    }

    #[test]
    fn an_earlier_delivery_may_arrive_late() {
        let done = [(Taken, 0, 2), (Accepting, 0, 2), (Accepted, 0, 2)];
        let late = [(Taken, 1, 1), (Taken, 0, 1), (Accepting, 0, 1)];
        assert_eq!(broken_by(&[done, late].concat()), None);
    }

    #[test]
    fn no_record_overtakes_an_earlier_one_of_its_key() {
        let (first, accepting, second) = ((Taken, 0, 1), (Accepting, 0, 1), (Taken, 1, 1));
        assert_eq!(broken_by(&[first, accepting, second]), None);
        assert_eq!(broken_by(&[first, second]), Some(Rule::KeyOrder));
        assert_eq!(broken_by(&[second, first]), Some(Rule::KeyOrder));
        let retried = [first, accepting, second, (Taken, 0, 2)];
        assert_eq!(broken_by(&retried), Some(Rule::KeyOrder));
    }

    #[test]
    fn a_skipped_record_is_never_passed() {
        let mut queue = Queue::default();
        let steps = [0, 2].map(|offset| [(Taken, offset, 1), (Accepting, offset, 1)]);
        assert_eq!(judge(&mut queue, steps.as_flattened()), None);
        assert_eq!(queue.reached(), 1);
    }

    #[test]
    fn old_records_are_forgotten_and_still_must_not_come_again() {
        let mut queue = Queue::default();
        for offset in 0..KEPT_OFFSETS + 10 {
            let steps = [Taken, Accepting, Accepted].map(|step| (step, offset, 1));
            assert_eq!(judge(&mut queue, &steps), None);
        }
        assert_eq!([queue.settle(), queue.settle()], [KEPT_OFFSETS + 10, 0]);
        assert_eq!(
            (queue.start(), queue.records.len() as u64),
            (10, KEPT_OFFSETS)
        );
        assert_eq!(
            judge(&mut queue, &[(Taken, 9, 2)]),
            Some(Rule::AcceptIsFinal)
        );
    }
}
