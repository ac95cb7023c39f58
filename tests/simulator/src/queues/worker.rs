//! A member of the share group. It takes records and gives each any verdict; it hangs beyond its
//! locks, misses answers and dies. When the trouble is over it accepts all that it gets.

use std::collections::BTreeMap;
use std::rc::Rc;

use highwater_partition::queue::{Acknowledgement, Holder, Verdict};
use highwater_storage::Offset;
use tokio::sync::oneshot;

use super::Work;
use super::eras::era_of;
use super::feeder::{Answer, Call};
use super::story::{Confirmed, Receipt};
use crate::counts::Counter;
use crate::schedule::{MS, SECOND, Time};
use crate::violation::Checked;

/// The longest usual pause between two calls, and the wait for an answer, in microseconds.
const MOST_PAUSE: u64 = 150 * MS;
const PATIENCE: u64 = SECOND;
/// The most records that it asks for during the trouble, and afterwards.
const FEW: u64 = 8;
const MANY: u64 = 50;
/// One record in so many fails each time.
const POISON_INTERVAL: u64 = 16;

/// See the module's documentation.
pub(super) struct Worker {
    work: Rc<Work>,
    holder: Holder,
    held: BTreeMap<Offset, Held>,
}

/// A record that it believes it holds.
struct Held {
    grant: u64,
    /// What it has said without getting an answer.
    verdict: Option<Verdict>,
}

impl Worker {
    pub(super) fn new(work: Rc<Work>, in_session: bool) -> Self {
        let id = work.link.new_id().to_string();
        Self {
            holder: match in_session {
                true => Holder::session(&id),
                false => Holder::native(&id),
            },
            work,
            held: BTreeMap::new(),
        }
    }

    pub(super) async fn run(mut self) -> Checked {
        let work = Rc::clone(&self.work);
        while !work.is_drained.get() {
            let most = match work.is_unlucky(3) {
                true => 2 * work.rules.lock(),
                false => MOST_PAUSE * u64::from(!work.link.is_calm()),
            };
            let pause = work.link.chance().within(0..=most);
            work.link.sleep(pause).await;
            match self.leader() {
                Some(leader) if work.is_unlucky(2) => self.die(leader),
                Some(leader) => self.exchange(leader).await?,
                None => work.link.pause().await,
            }
        }
        Ok(())
    }

    /// Any broker whose feeder believes that it leads.
    fn leader(&self) -> Option<usize> {
        let feeders = self.work.feeders.borrow();
        let leaders = Vec::from_iter((0..feeders.len()).filter(|at| feeders[*at].leads()));
        let place = self.work.link.chance().place(leaders.len());
        leaders.get(place).copied()
    }

    /// Another member takes its place. Only the end of a session is noticed.
    fn die(&mut self, leader: usize) {
        let (work, holder) = (Rc::clone(&self.work), self.holder);
        if holder.in_session {
            work.eras.borrow_mut().closed(holder);
            work.feeders.borrow_mut()[leader].closed.push(holder);
        }
        *self = Self::new(work, holder.in_session);
    }

    /// Sends its verdicts, and asks for more records.
    async fn exchange(&mut self, leader: usize) -> Checked {
        let (work, acknowledgements) = (Rc::clone(&self.work), self.decide());
        let records = match work.link.is_calm() {
            true => MANY,
            false => work.link.chance().within(0..=FEW),
        };
        let ((reply, answered), asked_at) = (oneshot::channel(), work.link.now());
        work.feeders.borrow_mut()[leader].calls.push(Call {
            holder: self.holder,
            acknowledgements: acknowledgements.clone(),
            records,
            reply,
        });
        let answer = tokio::select! {
            biased;
            answer = answered => answer.ok(),
            () = work.link.sleep(PATIENCE) => None,
        };
        if let Some(answer) = answer.filter(|_| !work.is_unlucky(2)) {
            return self.hear(acknowledgements, answer, asked_at);
        }
        // Only a native client repeats its verdicts.
        if self.holder.in_session {
            self.held.retain(|_, held| held.verdict.is_none());
        }
        Ok(())
    }

    fn decide(&mut self) -> Vec<Acknowledgement> {
        let (mut all, is_native) = (Vec::new(), !self.holder.in_session);
        for (offset, held) in &mut self.held {
            if held.verdict.is_none() {
                held.verdict = draw_verdict(&self.work, *offset, is_native);
            }
            all.extend(held.verdict.clone().map(|verdict| Acknowledgement {
                offsets: *offset..offset.plus(1),
                grant: is_native.then_some(held.grant),
                verdict,
            }));
        }
        all
    }

    fn hear(&mut self, said: Vec<Acknowledgement>, answer: Answer, asked_at: Time) -> Checked {
        let (work, holder) = (&self.work, self.holder);
        let (link, mut eras) = (&work.link, work.eras.borrow_mut());
        let receipt = Receipt {
            holder,
            asked_at,
            told_at: link.now(),
            stamp: answer.stamp,
        };
        for (at, one) in said.into_iter().enumerate() {
            let (offset, verdict) = (one.offsets.start, one.verdict);
            let Held { grant, .. } = self.held.remove(&offset).expect("it said what it held");
            if era_of(grant) != era_of(answer.stamp.version) {
                link.count(Counter::VerdictsAcrossResets);
            }
            // The verdicts of a session apply together or not at all.
            if (answer.unsettled.iter()).any(|(failed, _)| *failed == at || holder.in_session) {
                link.count(Counter::RefusedVerdicts);
                continue;
            }
            if verdict == Verdict::Renew {
                let verdict = None;
                self.held.insert(offset, Held { grant, verdict });
            } else if verdict == Verdict::Accept {
                link.count(Counter::AcceptedRecords);
            }
            let confirmed = Confirmed {
                receipt,
                grant,
                verdict,
            };
            eras.confirmed(offset, confirmed)?;
        }
        for job in answer.jobs {
            eras.delivered(&job, receipt)?;
            if eras.was_settled(job.offset(), answer.stamp.version) {
                link.count(Counter::DeliveriesAfterResets);
            }
            if let Some(known) = &work.transactions {
                let id = job.record.timestamp_ms.unsigned_abs();
                known.borrow_mut().shown(id, "a queue")?;
                link.count(Counter::CommittedDeliveries);
            }
            if job.deliveries > 1 {
                link.count(Counter::Redeliveries);
            }
            let (grant, verdict) = (answer.stamp.version, None);
            self.held.insert(job.offset(), Held { grant, verdict });
        }
        Ok(())
    }
}

/// `None`: it is still working on the record.
fn draw_verdict(work: &Work, offset: Offset, is_native: bool) -> Option<Verdict> {
    if work.link.is_calm() {
        return Some(Verdict::Accept);
    }
    let lot = work.link.chance().place(100);
    Some(match lot {
        0..15 => return None,
        15..30 => Verdict::Renew,
        30..35 if is_native => Verdict::GiveBack,
        _ if offset.0.is_multiple_of(POISON_INTERVAL) => Verdict::Release(None),
        35..45 => Verdict::Release(None),
        45..50 if is_native => Verdict::Release(Some(work.rules.clock.ms(SECOND))),
        50..55 => Verdict::Reject("bad".into()),
        _ => Verdict::Accept,
    })
}
