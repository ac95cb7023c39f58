//! Judges a queue by what its workers are told.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use bytes::Bytes;
use highwater_partition::queue::{Acknowledgement, Holder};
use highwater_proto::batch::Record;
use highwater_storage::Offset;

use super::stock::Job;
use super::story::{Confirmed, Delivery, Receipt, Rules, Said, Story, is_final};
use crate::violation::{Check, Checked, broken};

/// Remembers all that the workers of a queue have said and were told in one era.
pub(super) struct Judge {
    rules: Rules,
    /// Whether a later record of a key can remove an earlier one from the log.
    compacts: bool,
    /// The queue began here, or earlier.
    start: Option<Offset>,
    stories: BTreeMap<Offset, Story>,
    /// The records of each key that were delivered, if they have an order.
    keys: BTreeMap<Bytes, BTreeSet<Offset>>,
    /// The members whose sessions have ended.
    closed: BTreeSet<u64>,
}

impl Judge {
    pub(super) fn new(rules: Rules, compacts: bool) -> Self {
        Self {
            rules,
            compacts,
            start: None,
            stories: BTreeMap::new(),
            keys: BTreeMap::new(),
            closed: BTreeSet::new(),
        }
    }

    /// A leader has the queue, which began at `start` or earlier.
    pub(super) fn opened(&mut self, start: Offset) {
        self.start = self.start.or(Some(start));
    }

    /// A feeder grants these in a step that may fail.
    pub(super) fn drafted(&mut self, jobs: &[Job]) {
        for job in jobs {
            self.story(job.offset()).drafts += 1;
        }
    }

    /// A feeder gets acknowledgements of one record each.
    pub(super) fn said(&mut self, holder: Holder, all: &[Acknowledgement]) {
        for one in all {
            self.story(one.offsets.start).said.push(Said {
                holder,
                grant: one.grant,
                verdict: one.verdict.clone(),
            });
        }
    }

    pub(super) fn closed(&mut self, holder: Holder) {
        self.closed.insert(holder.member);
    }

    /// A batch of dead letters is acknowledged. False if it was before.
    pub(super) fn posted(&mut self, offsets: &[Offset]) -> bool {
        let mut is_new = false;
        for offset in offsets {
            is_new |= !mem::replace(&mut self.story(*offset).has_letter, true);
        }
        is_new
    }

    pub(super) fn confirmed(&mut self, offset: Offset, confirmed: Confirmed) -> Checked {
        self.story(offset).confirmed.push(confirmed);
        self.check_story(offset)
    }

    /// Whether a record's accept or reject was confirmed.
    pub(super) fn is_settled(&self, offset: Offset) -> bool {
        let story = self.stories.get(&offset);
        story.is_some_and(|it| it.confirmed.iter().any(|one| is_final(&one.verdict)))
    }

    pub(super) fn delivered(&mut self, job: &Job, receipt: Receipt) -> Checked {
        let (offset, count, limit) = (
            job.offset(),
            job.deliveries,
            self.rules.config.delivery_limit,
        );
        let (story, delivery) = (self.story(offset), Delivery { receipt, count });
        let most = story.drafts.min(limit);
        let twin = story.deliveries.insert(receipt.stamp.version, delivery);
        if twin.is_some() {
            return self.fail(Check::OneHolder, offset, "is granted twice by one version");
        }
        self.check_story(offset)?;
        if !(1..=most).contains(&count) {
            let what = format!("has the count {count}, where {most} is the most");
            return self.fail(Check::DeliveriesCounted, offset, &what);
        }
        let due_ms = self.due_ms(&job.record);
        if self.rules.is_early(&receipt, due_ms) {
            let what = format!("is delivered before {due_ms} ms");
            return self.fail(Check::NotBeforeDue, offset, &what);
        }
        match &job.record.key {
            Some(key) if self.rules.config.orders_by_key => {
                self.check_order(key, offset, receipt.stamp.log_start)
            }
            _ => Ok(()),
        }
    }

    /// The dead-letter partition has these letters in the end, whatever it has acknowledged.
    pub(super) fn check_letters(&mut self, letters: &[Offset]) -> Checked {
        for story in self.stories.values_mut() {
            story.has_letter = false;
        }
        for offset in letters {
            if !self.posted(&[*offset]) {
                return self.fail(Check::DeadLetterOnce, *offset, "has two dead letters");
            }
            if !self.stories[offset].may_have_died(&self.rules.config) {
                let what = "has a dead letter, and is neither rejected nor exhausted";
                return self.fail(Check::DeadLetterOnce, *offset, what);
            }
        }
        Ok(())
    }

    /// The queue is done with the records that its log has `kept`, and with those that were
    /// `trimmed`. It counts so many offsets as `lost`.
    pub(super) fn check_done(&self, kept: &[Offset], trimmed: &[Offset], lost: u64) -> Checked {
        let config = &self.rules.config;
        let is_open = |offset: &Offset| {
            let story = self.stories.get(offset);
            Some(*offset) >= self.start && !story.is_some_and(|it| it.may_be_done(config))
        };
        if let Some(offset) = kept.iter().copied().find(is_open) {
            let story = self.stories.get(&offset);
            return match story.is_some_and(|it| it.may_have_died(config)) {
                true => self.fail(Check::DeadLetterOnce, offset, "is done without its letter"),
                false => self.fail(Check::NoRecordSkipped, offset, "is done for no reason"),
            };
        }
        let open = Vec::from_iter(trimmed.iter().copied().filter(is_open));
        if open.len() as u64 > lost {
            let detail = format!("{open:?} left the log undone, and {lost} are counted as lost");
            return broken(Check::NoRecordSkipped, detail);
        }
        Ok(())
    }

    fn story(&mut self, offset: Offset) -> &mut Story {
        self.stories.entry(offset).or_default()
    }

    fn check_story(&self, offset: Offset) -> Checked {
        let is_closed = |holder: Holder| self.closed.contains(&holder.member);
        let checked = self.stories[&offset].check(&self.rules, is_closed);
        checked.or_else(|it| self.fail(it.check, offset, &it.detail))
    }

    /// The time before which the group's delays hold a record back.
    fn due_ms(&self, record: &Record) -> i64 {
        let config = &self.rules.config;
        let header = config.delay_header.as_ref();
        let header = header.and_then(|name| record.headers.get(name));
        let named_ms = header.and_then(|it| String::from_utf8_lossy(&it).parse::<i64>().ok());
        let delayed_ms = record.timestamp_ms.saturating_add_unsigned(config.delay_ms);
        delayed_ms.max(named_ms.unwrap_or(0))
    }

    /// All deliveries of a record come before those of the next one of its key, and it is done
    /// before them unless it has left the log.
    fn check_order(&mut self, key: &Bytes, offset: Offset, log_start: Offset) -> Checked {
        let offsets = self.keys.entry(key.clone()).or_default();
        offsets.insert(offset);
        let before = offsets.range(..offset).next_back().copied();
        let after = offsets.range(offset.plus(1)..).next().copied();
        let grants = |offset: Offset| self.stories[&offset].deliveries.keys();
        let pairs = [before.zip(Some(offset)), Some(offset).zip(after)];
        for (earlier, later) in pairs.into_iter().flatten() {
            if grants(earlier).next_back() >= grants(later).next() {
                let what = format!("is overtaken by {later}, which has its key");
                return self.fail(Check::KeysKeepOrder, earlier, &what);
            }
        }
        let before = before.filter(|it| *it >= log_start && !self.compacts);
        match before.filter(|it| !self.stories[it].may_be_done(&self.rules.config)) {
            Some(before) => {
                let what = format!("is not done when {offset}, which has its key, is delivered");
                self.fail(Check::KeysKeepOrder, before, &what)
            }
            None => Ok(()),
        }
    }

    fn fail(&self, check: Check, offset: Offset, what: &str) -> Checked {
        let story = self.stories.get(&offset);
        broken(check, format!("the record at {offset} {what}: {story:?}"))
    }
}

#[cfg(test)]
pub(super) mod tests {
    use highwater_partition::queue::Verdict;
    use highwater_proto::batch::Headers;
    use highwater_topic::ShareConfig;

    use super::super::story::Stamp;
    use super::*;
    use crate::node::TrueClock;
    use crate::schedule::{SECOND, Time};

    /// With locks of 30 s, and one native worker.
    fn judge(configure: impl FnOnce(&mut ShareConfig)) -> Judge {
        let (mut config, clock) = (ShareConfig::default(), TrueClock { pace: 1 });
        configure(&mut config);
        Judge::new(Rules { config, clock }, false)
    }

    /// Of a call in this second, which is also the queue's version.
    pub(in crate::queues) fn receipt(second: u64) -> Receipt {
        Receipt {
            holder: Holder::native("nat"),
            asked_at: Time(second * SECOND),
            told_at: Time(second * SECOND),
            stamp: Stamp {
                version: second,
                tenure: 1,
                log_start: Offset(0),
                is_trusted: true,
            },
        }
    }

    pub(in crate::queues) fn check(checked: Checked) -> Option<Check> {
        checked.err().map(|violation| violation.check)
    }

    pub(in crate::queues) fn job(offset: u64, deliveries: u32) -> Job {
        let record = Record {
            offset: highwater_proto::Offset(offset),
            timestamp_ms: 0,
            key: Some(Bytes::from_static(b"a")),
            value: None,
            headers: Headers::default(),
        };
        Job { record, deliveries }
    }

    fn deliver(judge: &mut Judge, offset: u64, deliveries: u32, second: u64) -> Option<Check> {
        let jobs = [job(offset, deliveries)];
        judge.drafted(&jobs);
        check(judge.delivered(&jobs[0], receipt(second)))
    }

    /// Settles the record at 0.
    fn settle(judge: &mut Judge, grant: u64, verdict: Verdict, second: u64) -> Option<Check> {
        let receipt = receipt(second);
        let acknowledgement = Acknowledgement {
            offsets: Offset(0)..Offset(1),
            grant: Some(grant),
            verdict: verdict.clone(),
        };
        judge.said(receipt.holder, &[acknowledgement]);
        let confirmed = Confirmed {
            receipt,
            grant,
            verdict,
        };
        check(judge.confirmed(Offset(0), confirmed))
    }

    #[test]
    fn a_second_delivery_must_fit_the_verdict_on_the_first() {
        let (release, pause) = (Verdict::Release(None), Verdict::Release(Some(9_000)));
        for (verdict, count, second, expected) in [
            (None, 2, 31, None),
            (None, 2, 30, Some(Check::OneHolder)),
            (None, 1, 31, Some(Check::DeliveriesCounted)),
            (None, 3, 31, Some(Check::DeliveriesCounted)),
            (Some(Verdict::Renew), 2, 35, None),
            (Some(Verdict::Renew), 2, 34, Some(Check::OneHolder)),
            (Some(Verdict::GiveBack), 1, 6, None),
            (Some(release), 2, 6, None),
            (Some(pause.clone()), 2, 14, None),
            (Some(pause), 2, 13, Some(Check::NotBeforeDue)),
            (Some(Verdict::Accept), 2, 99, Some(Check::SettledStaysDone)),
        ] {
            let mut judge = judge(|_| {});
            assert_eq!(deliver(&mut judge, 0, 1, 1), None);
            if let Some(verdict) = verdict.clone() {
                assert_eq!(settle(&mut judge, 1, verdict, 5), None);
            }
            let found = deliver(&mut judge, 0, count, second);
            assert_eq!(found, expected, "{verdict:?}, count {count} at {second}");
        }
    }

    #[test]
    fn a_worker_that_has_lost_its_record_cannot_release_it() {
        let mut judge = judge(|_| {});
        assert_eq!(deliver(&mut judge, 0, 1, 1), None);
        assert_eq!(deliver(&mut judge, 0, 2, 40), None);
        let late = settle(&mut judge, 1, Verdict::Release(None), 41);
        assert_eq!(late, Some(Check::OneHolder));
    }

    #[test]
    fn a_record_waits_until_the_earlier_one_of_its_key_is_done() {
        for (verdict, expected) in [
            (Verdict::Accept, None),
            (Verdict::Release(None), Some(Check::KeysKeepOrder)),
        ] {
            let mut judge = judge(|config| config.orders_by_key = true);
            assert_eq!(deliver(&mut judge, 0, 1, 1), None);
            assert_eq!(settle(&mut judge, 1, verdict, 2), None);
            assert_eq!(deliver(&mut judge, 1, 1, 3), expected);
        }
    }

    #[test]
    fn each_record_is_accounted_for_in_the_end() {
        let mut judge = judge(|config| config.dead_letter_topic = Some("dead".to_owned()));
        let (rejected, unseen) = ([Offset(0)], [Offset(1)]);
        assert_eq!(deliver(&mut judge, 0, 1, 1), None);
        assert_eq!(settle(&mut judge, 1, Verdict::Reject("no".into()), 2), None);
        let of_letters = Some(Check::DeadLetterOnce);
        assert_eq!(check(judge.check_done(&rejected, &[], 0)), of_letters);
        assert_eq!(check(judge.check_letters(&[Offset(0); 2])), of_letters);
        assert_eq!(check(judge.check_letters(&unseen)), of_letters);
        assert_eq!(check(judge.check_letters(&rejected)), None);
        assert_eq!(check(judge.check_done(&rejected, &unseen, 1)), None);
        let skipped = Some(Check::NoRecordSkipped);
        assert_eq!(check(judge.check_done(&rejected, &unseen, 0)), skipped);
        assert_eq!(check(judge.check_done(&unseen, &[], 1)), skipped);
    }
}
