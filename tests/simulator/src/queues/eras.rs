//! An *era* lasts from the control that makes a queue to the reset or drop that ends it. All
//! promises hold within one, so each has a judge of its own: a record may come again only in
//! another era, and only from where that begins.
//!
//! The generations of eras lie far apart, as those of a coordinator do, which are times. A queue's
//! versions begin with its generation, so each version tells its era. A control that should have
//! changed nothing begins none, and what it brings back is judged as a repetition.

use std::collections::BTreeMap;
use std::ops::Range;

use highwater_partition::queue::Holder;
use highwater_storage::Offset;

use super::judge::Judge;
use super::stock::Job;
use super::story::{Confirmed, Receipt, Rules, is_final};
use crate::schedule::Time;
use crate::violation::{Check, Checked, broken};

/// The generations and versions of one era.
const SPAN: u64 = 1 << 32;

/// The eras of one queue.
pub(super) struct Eras {
    rules: Rules,
    compacts: bool,
    /// By [`era_of`].
    all: BTreeMap<u64, Era>,
}

struct Era {
    judge: Judge,
    beginning: Beginning,
    /// When the control that ends it was confirmed.
    ended_at: Option<Time>,
}

/// Where a queue is told to begin. It begins at the log start if that is higher.
#[derive(Clone, Copy, Debug)]
pub(super) enum Beginning {
    At(Offset),
    /// At the end of the log, which was here before the control was sent.
    AtEnd(Offset),
}

/// Names the era of a generation, a version or a grant.
pub(super) fn era_of(version: u64) -> u64 {
    version - version % SPAN
}

impl Eras {
    /// The first one begins at the first record.
    pub(super) fn new(rules: Rules, compacts: bool) -> Self {
        let mut eras = Self {
            rules,
            compacts,
            all: BTreeMap::new(),
        };
        eras.insert(0, Beginning::At(Offset(0)));
        eras
    }

    /// Returns the generation of the control that begins the era after that of `generation`.
    pub(super) fn begin_after(&mut self, generation: u64, beginning: Beginning) -> u64 {
        let next = era_of(generation) + SPAN;
        self.insert(next, beginning);
        next
    }

    /// A control that ends the era of `generation` is confirmed.
    pub(super) fn end(&mut self, generation: u64, now: Time) {
        let era = self.era(generation);
        era.ended_at = era.ended_at.or(Some(now));
    }

    pub(super) fn judge(&mut self, version: u64) -> &mut Judge {
        &mut self.era(version).judge
    }

    /// A leader has a queue of this version, and these offsets.
    pub(super) fn seen(&mut self, version: u64, log: Range<Offset>) {
        let era = self.era(version);
        era.judge.opened(match era.beginning {
            Beginning::At(offset) => offset.max(log.start),
            Beginning::AtEnd(_) => log.end,
        });
    }

    pub(super) fn closed(&mut self, holder: Holder) {
        for era in self.all.values_mut() {
            era.judge.closed(holder);
        }
    }

    /// A verdict says something of the era that has answered it, whichever has delivered the
    /// record. A session names no grant, so it may have held the record there too.
    pub(super) fn confirmed(&mut self, offset: Offset, confirmed: Confirmed) -> Checked {
        let Receipt { holder, stamp, .. } = confirmed.receipt;
        let (granted, answered) = (era_of(confirmed.grant), era_of(stamp.version));
        let may_be_done = is_final(&confirmed.verdict) && (granted < answered || holder.in_session);
        if granted == answered || may_be_done {
            return self.judge(stamp.version).confirmed(offset, confirmed);
        }
        if holder.in_session {
            return Ok(());
        }
        let detail = format!("the record at {offset} obeys a holder of another era: {confirmed:?}");
        broken(Check::OneHolder, detail)
    }

    pub(super) fn delivered(&mut self, job: &Job, receipt: Receipt) -> Checked {
        let (era, offset) = (self.era(receipt.stamp.version), job.offset());
        let (Beginning::At(least) | Beginning::AtEnd(least)) = era.beginning;
        if offset < least {
            let detail = format!("a queue that begins at {least} or later delivers {offset}");
            return broken(Check::ControlsHold, detail);
        }
        if let Some(ended_at) = era.ended_at.filter(|it| *it <= receipt.asked_at) {
            let detail = format!("a queue that ended at {ended_at} s delivers: {receipt:?}");
            return broken(Check::ControlsHold, detail);
        }
        era.judge.delivered(job, receipt)
    }

    /// Whether a record's accept or reject was confirmed in an era before that of `version`.
    pub(super) fn was_settled(&self, offset: Offset, version: u64) -> bool {
        let mut earlier = self.all.range(..era_of(version));
        earlier.any(|(_, era)| era.judge.is_settled(offset))
    }

    /// The dead-letter partition has letters of these eras and records in the end.
    pub(super) fn check_letters(&mut self, letters: &[(u64, Offset)]) -> Checked {
        for (name, era) in &mut self.all {
            let own = letters.iter().filter(|(of, _)| of == name);
            let offsets = Vec::from_iter(own.map(|(_, offset)| *offset));
            era.judge.check_letters(&offsets)?;
        }
        Ok(())
    }

    fn insert(&mut self, name: u64, beginning: Beginning) {
        let era = Era {
            judge: Judge::new(self.rules.clone(), self.compacts),
            beginning,
            ended_at: None,
        };
        self.all.insert(name, era);
    }

    fn era(&mut self, version: u64) -> &mut Era {
        let era = self.all.get_mut(&era_of(version));
        era.expect("an era is noted before its control is sent")
    }
}

#[cfg(test)]
mod tests {
    use highwater_partition::queue::Verdict;
    use highwater_topic::ShareConfig;

    use super::super::judge::tests::{check, job, receipt};
    use super::*;
    use crate::node::TrueClock;
    use crate::schedule::SECOND;

    /// The records at 0 and 5 are accepted, and the queue is reset to 3 in the tenth second.
    fn reset() -> Eras {
        let (config, clock) = (ShareConfig::default(), TrueClock { pace: 1 });
        let mut eras = Eras::new(Rules { config, clock }, false);
        for offset in [0, 5] {
            assert_eq!(deliver(&mut eras, offset, 0, 1), None);
            assert_eq!(settle(&mut eras, offset, Verdict::Accept, 0, 2), None);
        }
        assert_eq!(eras.begin_after(7, Beginning::At(Offset(3))), SPAN);
        eras.end(7, Time(10 * SECOND));
        eras
    }

    fn receipt_in(era: u64, second: u64) -> Receipt {
        let mut receipt = receipt(second);
        receipt.stamp.version += era;
        receipt
    }

    fn deliver(eras: &mut Eras, offset: u64, era: u64, second: u64) -> Option<Check> {
        let jobs = [job(offset, 1)];
        eras.judge(era).drafted(&jobs);
        check(eras.delivered(&jobs[0], receipt_in(era, second)))
    }

    /// Settles what was delivered in the first second.
    fn settle(eras: &mut Eras, at: u64, verdict: Verdict, era: u64, second: u64) -> Option<Check> {
        let confirmed = Confirmed {
            receipt: receipt_in(era, second),
            grant: 1,
            verdict,
        };
        check(eras.confirmed(Offset(at), confirmed))
    }

    #[test]
    fn a_record_comes_again_only_after_a_reset_and_from_its_start_on() {
        for (offset, era, second, expected) in [
            (5, SPAN, 11, None),
            (0, SPAN, 11, Some(Check::ControlsHold)),
            (5, 0, 9, Some(Check::SettledStaysDone)),
            (6, 0, 9, None),
            (6, 0, 10, Some(Check::ControlsHold)),
        ] {
            let found = deliver(&mut reset(), offset, era, second);
            assert_eq!(found, expected, "{offset} in era {era} at {second}");
        }
    }

    #[test]
    fn a_holder_from_before_a_reset_releases_nothing() {
        let late = settle(&mut reset(), 5, Verdict::Release(None), SPAN, 11);
        assert_eq!(late, Some(Check::OneHolder));
    }

    #[test]
    fn a_reset_queue_owes_every_record_from_its_start_on() {
        let mut eras = reset();
        eras.seen(SPAN, Offset(0)..Offset(9));
        let judge = eras.judge(SPAN);
        assert_eq!(check(judge.check_done(&[Offset(2)], &[], 0)), None);
        let skipped = check(judge.check_done(&[Offset(5)], &[], 0));
        assert_eq!(skipped, Some(Check::NoRecordSkipped));
    }
}
