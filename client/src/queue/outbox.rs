//! The verdicts that wait to be sent, and how they are packed into calls.

use std::collections::BTreeMap;
use std::time::Instant;

use highwater_proto::v1;
use tokio::sync::oneshot;

use super::place::{Place, Queue};
use crate::Error;

/// Tells the program what became of a verdict.
pub(super) type Reply = oneshot::Sender<Result<(), Error>>;

/// What a worker says about a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Accept,
    /// With a pause in milliseconds, or with the group's back-off.
    Release(Option<u64>),
    Reject(String),
    Renew,
    GiveBack,
}

/// The verdict on one delivery.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) place: Place,
    pub(super) verdict: Verdict,
    pub(super) reply: Option<Reply>,
    pub(super) given_at: Instant,
    /// It was part of an acknowledgement that failed as a whole.
    pub(super) goes_alone: bool,
    /// An attempt had an unknown outcome.
    pub(super) may_be_applied: bool,
}

/// The entries of one acknowledgement: equal verdicts on adjacent records of a grant. Never empty.
#[derive(Debug)]
pub(super) struct Run(pub(super) Vec<Entry>);

/// By queue, offset and grant. No queue is without entries.
#[derive(Debug, Default)]
pub(super) struct Outbox(BTreeMap<Queue, BTreeMap<(u64, u64), Entry>>);

impl Entry {
    pub(super) fn new(place: Place, verdict: Verdict, reply: Option<Reply>, now: Instant) -> Self {
        Self {
            place,
            verdict,
            reply,
            given_at: now,
            goes_alone: false,
            may_be_applied: false,
        }
    }

    fn follows(&self, before: &Self) -> bool {
        !(self.goes_alone || before.goes_alone)
            && self.place.offset.checked_sub(1) == Some(before.place.offset)
            && self.place.grant == before.place.grant
            && self.verdict == before.verdict
    }
}

impl Run {
    pub(super) fn acknowledgement(&self) -> v1::Acknowledgement {
        let first = &self.0[0];
        let (verdict, retry_after_ms, message) = match &first.verdict {
            Verdict::Accept => (v1::Verdict::Accept, None, ""),
            Verdict::Release(pause_ms) => (v1::Verdict::Release, *pause_ms, ""),
            Verdict::Reject(why) => (v1::Verdict::Reject, None, why.as_str()),
            Verdict::Renew => (v1::Verdict::Renew, None, ""),
            Verdict::GiveBack => (v1::Verdict::GiveBack, None, ""),
        };
        v1::Acknowledgement {
            offset: first.place.offset,
            count: u32::try_from(self.0.len()).unwrap_or(u32::MAX),
            grant: first.place.grant,
            verdict: verdict.into(),
            retry_after_ms,
            message: message.to_owned(),
        }
    }
}

impl Outbox {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The queues with entries, beginning with that of the longest wait, as far as its lowest
    /// offset tells. So none starves where a call has no room for all.
    pub(super) fn queues(&self) -> Vec<Queue> {
        let mut queues = Vec::from_iter(&self.0);
        queues.sort_by_key(|(_, entries)| entries.values().next().map(|it| it.given_at));
        queues.into_iter().map(|(queue, _)| queue.clone()).collect()
    }

    /// A final verdict takes the place of a renewal, and a renewal never that of another entry.
    pub(super) fn put(&mut self, entry: Entry) {
        let entries = self.0.entry(entry.place.queue.clone()).or_default();
        let key = (entry.place.offset, entry.place.grant);
        if entry.verdict != Verdict::Renew || !entries.contains_key(&key) {
            entries.insert(key, entry);
        }
    }

    /// Takes out at most `most` runs of a queue, in the order of their offsets. A call names each
    /// offset once, so the verdict on a second delivery of a record stays for the next.
    pub(super) fn pack(&mut self, queue: &Queue, most: usize) -> Vec<Run> {
        let mut runs: Vec<Run> = Vec::new();
        for entry in self.0.remove(queue).unwrap_or_default().into_values() {
            let last = runs.last().and_then(|run| run.0.last());
            let follows = last.is_some_and(|last| entry.follows(last));
            let is_named = last.is_some_and(|last| last.place.offset == entry.place.offset);
            if follows && let Some(run) = runs.last_mut() {
                run.0.push(entry);
            } else if is_named || runs.len() >= most {
                self.put(entry);
            } else {
                runs.push(Run(vec![entry]));
            }
        }
        runs
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outbox(entries: &[(u64, u64, Verdict)]) -> Outbox {
        let mut outbox = Outbox::default();
        for (offset, grant, verdict) in entries {
            let place = Place::at(*offset, *grant);
            outbox.put(Entry::new(place, verdict.clone(), None, Instant::now()));
        }
        outbox
    }

    /// Offset, count and verdict of each acknowledgement of the next call.
    fn sent(outbox: &mut Outbox, most: usize) -> Vec<(u64, u32, v1::Verdict)> {
        let runs = outbox.pack(&Place::at(0, 0).queue, most);
        let all = runs.iter().map(Run::acknowledgement);
        all.map(|it| (it.offset, it.count, it.verdict())).collect()
    }

    #[test]
    fn equal_verdicts_on_adjacent_records_of_a_grant_are_merged() {
        let mut outbox = outbox(&[
            (1, 7, Verdict::Accept),
            (0, 7, Verdict::Accept),
            (2, 8, Verdict::Accept),
            (3, 8, Verdict::GiveBack),
            (5, 8, Verdict::GiveBack),
        ]);
        let (accept, give_back) = (v1::Verdict::Accept, v1::Verdict::GiveBack);
        assert_eq!(sent(&mut outbox, 2), [(0, 2, accept), (2, 1, accept)]);
        assert_eq!(sent(&mut outbox, 2), [(3, 1, give_back), (5, 1, give_back)]);
        assert!(outbox.is_empty());
    }

    #[test]
    fn a_call_names_each_offset_once() {
        let mut outbox = outbox(&[
            (0, 7, Verdict::Renew),
            (0, 7, Verdict::Accept),
            (0, 7, Verdict::Renew),
            (0, 8, Verdict::Release(None)),
        ]);
        assert_eq!(sent(&mut outbox, 9), [(0, 1, v1::Verdict::Accept)]);
        assert_eq!(sent(&mut outbox, 9), [(0, 1, v1::Verdict::Release)]);
    }
}
