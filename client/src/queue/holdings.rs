//! The records that are locked for a worker, from their delivery until the broker has answered
//! their acknowledgement. Pure.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use highwater_proto::{ApiError, Reason};

use super::outbox::{Entry, Outbox, Reply, Run, Verdict};
use super::place::Place;
use crate::{ConsumedRecord, Error};

/// Records that the program has not asked for within this time go back to the other workers.
const PREFETCH_PATIENCE: Duration = Duration::from_secs(1);
/// Locks are renewed so often in their duration, so one renewal can fail and another be late.
const RENEWALS_PER_LOCK: u32 = 4;
/// A record that runs alone waits so long for the answers to long polls that are on their way.
const SUSPECT_GRACE: Duration = Duration::from_millis(250);
/// The shortest lock that a group can have.
const SHORTEST_LOCK: Duration = Duration::from_secs(1);

/// A record as a broker has delivered it.
#[derive(Debug)]
pub(super) struct Taken {
    pub(super) place: Place,
    pub(super) record: ConsumedRecord,
    pub(super) delivery_count: u32,
    /// It is the last delivery of a record that may have crashed a worker.
    pub(super) runs_alone: bool,
    pub(super) at: Instant,
}

/// A record that runs alone. No other record is acquired or handed out until it is settled.
#[derive(Debug)]
struct Suspect {
    place: Place,
    /// `None` once it is handed out.
    waiting: Option<Taken>,
    grace_ends_at: Option<Instant>,
    /// Whether a crash would now concern no other record.
    is_alone: bool,
}

/// See the module.
///
/// Invariant: `held` has the records that are `ready`, the suspect, and the unsettled jobs.
#[derive(Debug, Default)]
pub(super) struct Holdings {
    /// How many more jobs the program wants. Each that is handed out lowers it.
    pub(super) appetite: usize,
    /// Whether records can run alone. Otherwise the program decides how many jobs it holds, and may
    /// wait for the next before it finishes one.
    pub(super) isolates_suspects: bool,
    suspect: Option<Suspect>,
    /// Taken and not handed out yet, the oldest first.
    ready: VecDeque<Taken>,
    /// Each with the time of its delivery; `None` if its lock is not renewed any more.
    held: BTreeMap<Place, Option<Instant>>,
    pub(super) outbox: Outbox,
    /// How long locks last, as a broker said last.
    lock: Duration,
    renew_at: Option<Instant>,
    /// The program has let records wait too long, and has not asked for one since.
    is_neglected: bool,
    is_closing: bool,
    /// Why there are no more deliveries.
    failure: Option<Error>,
    /// The records that were lost without a caller to tell, and why the first of them was.
    untold: Option<(usize, Error)>,
}

impl Holdings {
    /// How many records to ask brokers for. While most of the wanted ones are ready, a call is not
    /// worth it.
    pub(super) fn room(&self) -> usize {
        match self.ready.len() <= self.wanted() / 2 {
            true => self.wanted() - self.ready.len(),
            false => 0,
        }
    }

    fn wanted(&self) -> usize {
        if self.is_neglected || self.is_ending() || self.suspect.is_some() {
            return 0;
        }
        self.appetite
    }

    fn is_ending(&self) -> bool {
        self.is_closing || self.failure.is_some()
    }

    /// Adds the records of an answer, whose locks last for `lock`.
    pub(super) fn add(&mut self, records: Vec<Taken>, lock: Duration, now: Instant) {
        for taken in records {
            self.held.insert(taken.place.clone(), Some(taken.at));
            if taken.runs_alone && self.isolates_suspects && self.suspect.is_none() {
                self.suspect = Some(Suspect {
                    place: taken.place.clone(),
                    waiting: Some(taken),
                    grace_ends_at: Some(now + SUSPECT_GRACE),
                    is_alone: false,
                });
            } else {
                self.ready.push_back(taken);
            }
        }
        self.lock = lock.max(SHORTEST_LOCK);
        self.plan_renewal(now);
    }

    /// The next record for the program.
    pub(super) fn hand_out(&mut self) -> Result<Option<Taken>, Error> {
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        self.is_neglected = false;
        if self.appetite == 0 {
            return Ok(None);
        }
        let taken = match &mut self.suspect {
            Some(suspect) if suspect.is_alone => suspect.waiting.take(),
            Some(_) => None,
            None => self.ready.pop_front(),
        };
        self.appetite -= usize::from(taken.is_some());
        Ok(taken)
    }

    /// Queues the acknowledgement of a record. Only the first one counts.
    pub(super) fn settle(
        &mut self,
        place: &Place,
        verdict: Verdict,
        reply: Option<Reply>,
        now: Instant,
    ) {
        self.suspect.take_if(|suspect| suspect.place == *place);
        if let Some((place, _)) = self.held.remove_entry(place) {
            self.outbox.put(Entry::new(place, verdict, reply, now));
        } else if let Some(reply) = reply {
            let problem = "the job is acknowledged already, because its worker was closed or its \
                           handler has returned. Retrying does not help; acknowledge it earlier";
            let error = ApiError::new(Reason::InvalidRecordState, problem);
            drop(reply.send(Err(place.queue.error(error))));
        }
    }

    /// Gives back the records that the program does not want, and renews the locks of the others.
    pub(super) fn keep_up(&mut self, now: Instant, max_processing: Duration) {
        self.is_neglected |= self.patience_ends_at().is_some_and(|at| at <= now);
        let is_ending = self.is_ending();
        if let Some(suspect) = self.suspect.as_mut().filter(|it| it.waiting.is_some()) {
            suspect.grace_ends_at.take_if(|at| *at <= now);
            // The wait for the other jobs is not part of its processing time.
            if let Some(Some(since)) = self.held.get_mut(&suspect.place) {
                *since = now;
            }
            if is_ending {
                self.ready.extend(suspect.waiting.take());
            }
        }
        while self.ready.len() > self.wanted()
            && let Some(unused) = self.ready.pop_back()
        {
            self.settle(&unused.place, Verdict::GiveBack, None, now);
        }
        if self.is_closing {
            for place in std::mem::take(&mut self.held).into_keys() {
                (self.outbox).put(Entry::new(place, Verdict::Release(None), None, now));
            }
        }
        if self.renew_at.take_if(|at| *at <= now).is_some() {
            self.renew(now, max_processing);
        }
    }

    /// Lets a waiting suspect run if no other record is locked for this worker, and returns whether
    /// it does. Call it while no acknowledgement is on its way to a broker.
    pub(super) fn admit_suspect(&mut self) -> bool {
        let Some(suspect) = self.suspect.as_mut().filter(|it| !it.is_alone) else {
            return false;
        };
        let mut locked = self.held.iter().filter(|(_, since)| since.is_some());
        suspect.is_alone = suspect.grace_ends_at.is_none()
            && self.outbox.is_empty()
            && locked.all(|(place, _)| *place == suspect.place);
        suspect.is_alone
    }

    /// When [`Holdings::keep_up`] has something to do without a change.
    pub(super) fn next_upkeep(&self) -> Option<Instant> {
        let grace_ends_at = self.suspect.as_ref().and_then(|it| it.grace_ends_at);
        let times = [self.renew_at, self.patience_ends_at(), grace_ends_at];
        times.into_iter().flatten().min()
    }

    fn patience_ends_at(&self) -> Option<Instant> {
        self.ready.front().map(|it| it.at + PREFETCH_PATIENCE)
    }

    fn renew(&mut self, now: Instant, max_processing: Duration) {
        let mut overdue = Vec::new();
        for (place, taken_at) in &self.held {
            match taken_at.map(|at| now.saturating_duration_since(at)) {
                Some(age) if age >= max_processing => overdue.push(place.clone()),
                Some(_) => (self.outbox).put(Entry::new(place.clone(), Verdict::Renew, None, now)),
                None => {}
            }
        }
        for place in overdue {
            let problem = format!(
                "the job at offset {} is not finished after {} s, so its lock ends; if it needs \
                 that long, raise `max_processing` (`--max-processing` of `queue work`)",
                place.offset,
                max_processing.as_secs_f64()
            );
            self.lose_lock(&place, ApiError::new(Reason::InvalidRecordState, problem));
        }
        self.plan_renewal(now);
    }

    fn plan_renewal(&mut self, now: Instant) {
        let latest = now + self.lock / RENEWALS_PER_LOCK;
        let next = self.renew_at.map_or(latest, |at| at.min(latest));
        self.renew_at = (!self.held.is_empty()).then_some(next);
    }

    /// A broker has answered an acknowledgement, and has refused it if there is an `error`.
    pub(super) fn answered(&mut self, Run(entries): Run, error: Option<&ApiError>) {
        let is_merged = entries.len() > 1;
        for mut entry in entries {
            // Brokers take only an accept or a reject a second time.
            let was_applied = entry.may_be_applied
                && matches!(entry.verdict, Verdict::Release(_) | Verdict::GiveBack);
            match error {
                // One lost lock must not fail the acknowledgements of its neighbours.
                Some(_) if is_merged => {
                    entry.goes_alone = true;
                    self.outbox.put(entry);
                }
                Some(error) if !was_applied => self.give_up(entry, error.clone()),
                _ => entry
                    .reply
                    .into_iter()
                    .for_each(|reply| drop(reply.send(Ok(())))),
            }
        }
    }

    /// An attempt to send an acknowledgement has failed. It is repeated if that can help, until
    /// its entries are older than `patience`.
    pub(super) fn unanswered(
        &mut self,
        Run(entries): Run,
        error: &ApiError,
        patience: Duration,
        now: Instant,
    ) {
        for mut entry in entries {
            entry.may_be_applied |= !error.is_definite();
            let is_late = now.saturating_duration_since(entry.given_at) >= patience;
            if !error.is_retriable() {
                self.give_up(entry, error.clone());
            } else if !is_late {
                self.outbox.put(entry);
            } else if entry.verdict != Verdict::Renew {
                let problem = format!(
                    "the acknowledgement of offset {} was not confirmed within {} s, so the record \
                     may be delivered again; the last attempt: {error}",
                    entry.place.offset,
                    patience.as_secs_f64()
                );
                self.give_up(entry, ApiError::new(Reason::RequestTimedOut, problem));
            }
        }
    }

    fn give_up(&mut self, entry: Entry, error: ApiError) {
        if entry.verdict == Verdict::Renew {
            return self.lose_lock(&entry.place, error);
        }
        let error = entry.place.queue.error(error);
        let reply = entry.reply;
        if reply.is_none_or(|reply| reply.send(Err(error.clone())).is_err()) {
            self.untold.get_or_insert((0, error)).0 += 1;
        }
    }

    /// Stops renewing a lock. The job can still be acknowledged, which the broker may refuse.
    fn lose_lock(&mut self, place: &Place, error: ApiError) {
        if self.held.get_mut(place).and_then(Option::take).is_some() {
            self.untold.get_or_insert((0, place.queue.error(error))).0 += 1;
        }
    }

    /// How many records were lost since the last call without a caller to tell, and one cause.
    pub(super) fn take_untold(&mut self) -> Option<(usize, Error)> {
        self.untold.take()
    }

    /// Ends the deliveries with an error for the program. The first counts.
    pub(super) fn fail(&mut self, error: Error) {
        self.failure.get_or_insert(error);
    }

    /// Ends the deliveries, and lets go of all records.
    pub(super) fn close(&mut self) {
        self.is_closing = true;
    }

    pub(super) fn is_closing(&self) -> bool {
        self.is_closing
    }

    /// Whether no record is held, and no acknowledgement waits to be sent.
    pub(super) fn is_empty(&self) -> bool {
        self.held.is_empty() && self.outbox.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;
    use crate::Headers;

    const LOCK: Duration = Duration::from_secs(40);
    const MINUTE: Duration = Duration::from_secs(60);

    fn taken(offset: u64, runs_alone: bool, at: Instant) -> Taken {
        Taken {
            place: Place::at(offset, 1),
            record: ConsumedRecord {
                topic: "t".into(),
                partition: 0,
                offset,
                timestamp_ms: 0,
                key: None,
                value: None,
                headers: Headers::default(),
            },
            delivery_count: 1,
            runs_alone,
            at,
        }
    }

    /// They want `appetite` jobs, and have got `count` records.
    fn holdings(appetite: usize, count: u64, now: Instant) -> Holdings {
        let mut holdings = Holdings {
            appetite,
            ..Holdings::default()
        };
        let records = (0..count).map(|offset| taken(offset, false, now));
        holdings.add(records.collect(), LOCK, now);
        holdings
    }

    fn pack(holdings: &mut Holdings) -> Vec<Run> {
        holdings.outbox.pack(&Place::at(0, 0).queue, usize::MAX)
    }

    fn sent_at(holdings: &mut Holdings, now: Instant) -> Vec<(u64, Verdict)> {
        holdings.keep_up(now, MINUTE);
        let entries = pack(holdings).into_iter().flat_map(|run| run.0);
        entries.map(|it| (it.place.offset, it.verdict)).collect()
    }

    #[test]
    fn records_that_the_program_does_not_ask_for_go_back() {
        let now = Instant::now();
        let mut holdings = holdings(2, 3, now);
        assert_eq!(sent_at(&mut holdings, now), [(2, Verdict::GiveBack)]);
        assert!(holdings.hand_out().unwrap().is_some());
        let later = holdings.next_upkeep().unwrap();
        assert_eq!(sent_at(&mut holdings, later), [(1, Verdict::GiveBack)]);
        assert_eq!(holdings.room(), 0);
        assert!(holdings.hand_out().unwrap().is_none());
        assert_eq!(holdings.room(), 1);
    }

    #[test]
    fn a_suspect_waits_for_the_running_jobs_and_nothing_is_held_beside_it() {
        let now = Instant::now();
        let later = now + SUSPECT_GRACE;
        let mut holdings = holdings(8, 1, now);
        holdings.isolates_suspects = true;
        let running = holdings.hand_out().unwrap().unwrap();
        holdings.add(vec![taken(1, false, now), taken(2, true, now)], LOCK, now);
        assert!(holdings.hand_out().unwrap().is_none());
        assert_eq!(sent_at(&mut holdings, later), [(1, Verdict::GiveBack)]);
        assert!(!holdings.admit_suspect());
        holdings.settle(&running.place, Verdict::Accept, None, later);
        assert!(!holdings.admit_suspect());
        assert_eq!(sent_at(&mut holdings, later), [(0, Verdict::Accept)]);
        assert!(holdings.admit_suspect());
        let suspect = holdings.hand_out().unwrap().unwrap();
        assert_eq!((suspect.record.offset, holdings.room()), (2, 0));
        holdings.settle(&suspect.place, Verdict::Accept, None, later);
        assert!(holdings.room() > 0);
    }

    #[test]
    fn a_suspect_that_has_not_run_keeps_its_last_delivery_when_the_worker_closes() {
        let now = Instant::now();
        let mut holdings = holdings(8, 0, now);
        holdings.isolates_suspects = true;
        holdings.add(vec![taken(0, true, now)], LOCK, now);
        holdings.close();
        assert_eq!(sent_at(&mut holdings, now), [(0, Verdict::GiveBack)]);
    }

    #[test]
    fn a_lock_is_renewed_until_the_job_has_taken_too_long() {
        let now = Instant::now();
        let mut holdings = holdings(1, 1, now);
        assert!(holdings.hand_out().unwrap().is_some());
        assert_eq!(holdings.next_upkeep(), Some(now + LOCK / 4));
        assert_eq!(sent_at(&mut holdings, now + LOCK), [(0, Verdict::Renew)]);
        assert!(sent_at(&mut holdings, now + MINUTE).is_empty());
        let (count, cause) = holdings.take_untold().unwrap();
        assert_eq!((count, cause.reason()), (1, Reason::InvalidRecordState));
    }

    #[test]
    fn a_refused_acknowledgement_is_sent_again_record_by_record() {
        let now = Instant::now();
        let mut holdings = holdings(0, 2, now);
        holdings.keep_up(now, MINUTE);
        let lost = ApiError::new(Reason::InvalidRecordState, "");
        for runs in [1, 2, 0] {
            let packed = pack(&mut holdings);
            assert_eq!(packed.len(), runs);
            for run in packed {
                holdings.answered(run, Some(&lost));
            }
        }
        assert_eq!(holdings.take_untold().unwrap().0, 2);
    }

    #[test]
    fn an_acknowledgement_with_an_unknown_outcome_is_repeated() {
        let now = Instant::now();
        let cut = ApiError::new(Reason::NetworkException, "");
        let lost = ApiError::new(Reason::InvalidRecordState, "");
        for (verdict, failed_at, outcome) in [
            (Verdict::Accept, now, Err(Reason::InvalidRecordState)),
            (Verdict::Release(None), now, Ok(())),
            (Verdict::Accept, now + MINUTE, Err(Reason::RequestTimedOut)),
        ] {
            let (mut holdings, (reply, mut answer)) = (holdings(1, 1, now), oneshot::channel());
            holdings.settle(&Place::at(0, 1), verdict, Some(reply), now);
            for run in pack(&mut holdings) {
                holdings.unanswered(run, &cut, MINUTE, failed_at);
            }
            for run in pack(&mut holdings) {
                holdings.answered(run, Some(&lost));
            }
            let answer = answer.try_recv().unwrap();
            assert_eq!(answer.map_err(|error| error.reason()), outcome);
        }
    }
}
