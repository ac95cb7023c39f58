//! Upper bounds on the append times of records.
//!
//! Producers choose record timestamps, so these do not give a segment's age. Instead, leaders write
//! the time to the log ([`Events::noted`](super::state::Events)), and the partition keeps the log
//! end at some of these times: all records below it were appended by then. Marks are replicated
//! state, so ages survive restarts, log copies and leader changes.
//!
//! There are at most [`MAX_MARKS`], spread evenly over the time that the log covers. A record's age
//! is underestimated by at most a twentieth of that time, and never overestimated.
//!
//! Records from before a partition had marks are *undated*; their own timestamps are used.

use std::collections::VecDeque;
use std::ops::Range;

use highwater_consensus::machine::Timestamp;
use highwater_proto::internal::v1 as wire;
use highwater_proto::wire::{Wire, newtype, records};
use highwater_storage::Offset;

/// Marks of one partition. Each takes 16 bytes of memory, and some more in every snapshot.
const MAX_MARKS: usize = 48;

/// The log end at a point in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Mark {
    next_offset: Offset,
    at: Timestamp,
}

records! {
    Mark as wire::TimeMark { next_offset with newtype, at: timestamp_ms }
}

/// The marks of one partition.
///
/// Invariants: offsets rise, times never fall, and there are `MAX_MARKS` at most.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TimeMarks {
    undated_below: Offset,
    marks: VecDeque<Mark>,
}

impl TimeMarks {
    /// The marks of a log that goes up to `next_offset` and whose records are all undated.
    pub(super) fn undated(next_offset: Offset) -> Self {
        Self {
            undated_below: next_offset,
            marks: VecDeque::new(),
        }
    }

    /// Whether nothing is known of when the last record below `next_offset` was appended, nor ever
    /// will be.
    pub(super) fn is_undated(&self, next_offset: Offset) -> bool {
        next_offset <= self.undated_below
    }

    /// The time by which all records below `next_offset` were in the log. `None` until a mark
    /// records it.
    pub(super) fn appended_by(&self, next_offset: Offset) -> Option<Timestamp> {
        let place = self
            .marks
            .partition_point(|mark| mark.next_offset < next_offset);
        self.marks.get(place).map(|mark| mark.at)
    }

    /// The offset of the last mark at or before `time`; 0 if there is none.
    pub(super) fn reached_by(&self, time: Timestamp) -> Offset {
        let mark = self.marks.iter().rfind(|mark| mark.at <= time);
        mark.map_or(Offset(0), |mark| mark.next_offset)
    }

    /// The offset below which the records of `held` may have been appended more than `age_ms` ago.
    /// Records between two marks can be almost as old as the earlier mark, so all of them count.
    ///
    /// The first records of a log get a mark at the leader's next check, within `check_ms`.
    pub(super) fn end_of_older(
        &self,
        held: Range<Offset>,
        age_ms: u64,
        now: Timestamp,
        check_ms: u64,
    ) -> Offset {
        let limit = Timestamp(now.0.saturating_sub_unsigned(age_ms));
        // A trim removes marks, and undated records never had any.
        let has_first_mark = held.start == Offset(0) && self.undated_below == Offset(0);
        let first_marked = self.marks.front().map_or(now, |mark| mark.at);
        if has_first_mark && limit.0 < first_marked.0.saturating_sub_unsigned(check_ms) {
            return held.start;
        }
        let next_mark = self.marks.iter().find(|mark| mark.at >= limit);
        let end = next_mark.map_or(held.end, |mark| mark.next_offset);
        end.min(held.end).max(held.start)
    }

    /// The time of the last mark.
    pub(super) fn last(&self) -> Option<Timestamp> {
        self.marks.back().map(|mark| mark.at)
    }

    /// Whether a log that goes up to `next_offset` has records that a mark would date.
    pub(super) fn is_behind(&self, next_offset: Offset) -> bool {
        let marked = self.marks.back().map(|mark| mark.next_offset);
        next_offset > marked.unwrap_or_default().max(self.undated_below)
    }

    /// The time as a leader may note it: times in the log do not go back.
    pub(super) fn not_before_last(&self, now: Timestamp) -> Timestamp {
        self.last().map_or(now, |last| last.max(now))
    }

    /// A leader noted the time when the log went up to `next_offset`.
    pub(super) fn note(&mut self, next_offset: Offset, now: Timestamp) {
        if !self.is_behind(next_offset) {
            return;
        }
        let at = self.not_before_last(now);
        self.marks.push_back(Mark { next_offset, at });
        if self.marks.len() > MAX_MARKS {
            self.thin_out();
        }
    }

    /// Removes the mark whose neighbours are closest in time: the first and the last one stay.
    fn thin_out(&mut self) {
        let around = |place: usize| {
            let (before, after) = (self.marks[place - 1].at, self.marks[place + 1].at);
            after.0.abs_diff(before.0)
        };
        if let Some(place) = (1..self.marks.len() - 1).min_by_key(|place| around(*place)) {
            self.marks.remove(place);
        }
    }

    /// The records below `log_start` are gone. The last mark stays: it tells whether there is
    /// anything new.
    pub(super) fn forget_below(&mut self, log_start: Offset) {
        while self.marks.len() > 1 && self.marks[0].next_offset <= log_start {
            self.marks.pop_front();
        }
    }

    pub(super) fn encode(&self) -> wire::TimeMarks {
        wire::TimeMarks {
            undated_below: self.undated_below.0,
            marks: self.marks.iter().map(Mark::encode).collect(),
        }
    }

    /// The marks of a snapshot; the error says why they make no sense.
    pub(super) fn decode(wire: &wire::TimeMarks) -> Result<Self, String> {
        let mut marks = VecDeque::with_capacity(wire.marks.len());
        for mark in &wire.marks {
            marks.push_back(Mark::decode(*mark)?);
        }
        let mut pairs = marks.iter().zip(marks.iter().skip(1));
        let is_ordered =
            pairs.all(|(one, next)| one.next_offset < next.next_offset && one.at <= next.at);
        if !is_ordered {
            return Err("its marks of time are not in order".to_owned());
        }
        let mut decoded = Self {
            undated_below: Offset(wire.undated_below),
            marks,
        };
        // Another program may keep more.
        while decoded.marks.len() > MAX_MARKS {
            decoded.thin_out();
        }
        Ok(decoded)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE_MS: i64 = 60_000;
    const WEEK_MINUTES: i64 = 7 * 24 * 60;

    fn at(minute: i64) -> Timestamp {
        Timestamp(minute * MINUTE_MS)
    }

    #[test]
    fn records_are_as_old_as_the_first_note_behind_them() {
        let mut marks = TimeMarks::default();
        assert_eq!(marks.appended_by(Offset(1)), None);
        marks.note(Offset(10), at(1));
        marks.note(Offset(20), at(5));
        let found = [1, 10, 11, 20, 21].map(|end| marks.appended_by(Offset(end)));
        assert_eq!(
            found,
            [Some(at(1)), Some(at(1)), Some(at(5)), Some(at(5)), None]
        );
    }

    #[test]
    fn a_log_without_new_records_wants_no_mark() {
        let mut marks = TimeMarks::default();
        assert!(!marks.is_behind(Offset(0)));
        assert!(marks.is_behind(Offset(3)));
        marks.note(Offset(3), at(1));
        let before = marks.clone();
        assert!(!marks.is_behind(Offset(3)));
        marks.note(Offset(3), at(9));
        assert_eq!(marks, before);
        marks.forget_below(Offset(3));
        assert!(!marks.is_behind(Offset(3)), "all of it was trimmed");
    }

    #[test]
    fn records_count_as_older_unless_the_marks_show_that_they_are_not() {
        let older = |marks: &TimeMarks, start, age_ms| {
            let held = Offset(start)..Offset(40);
            marks.end_of_older(held, age_ms, Timestamp(10_000), 100).0
        };
        let mut marks = TimeMarks::default();
        assert_eq!(older(&marks, 0, 101), 0);
        assert_eq!(older(&marks, 0, 100), 40);
        assert_eq!(older(&TimeMarks::undated(Offset(40)), 0, 101), 40);

        marks.note(Offset(10), Timestamp(2_000));
        marks.note(Offset(20), Timestamp(5_000));
        for (age_ms, end) in [(u64::MAX, 0), (8_101, 0), (8_100, 10), (7_000, 20), (1, 40)] {
            assert_eq!(older(&marks, 0, age_ms), end, "{age_ms}");
        }

        marks.forget_below(Offset(15));
        assert_eq!(older(&marks, 15, 7_000), 20);
    }

    #[test]
    fn times_do_not_go_back() {
        let mut marks = TimeMarks::default();
        marks.note(Offset(1), at(7));
        marks.note(Offset(2), at(3));
        marks.note(Offset(3), at(8));
        let found = [1, 2, 3].map(|end| marks.appended_by(Offset(end)));
        assert_eq!(found, [Some(at(7)), Some(at(7)), Some(at(8))]);
        assert_eq!(marks.not_before_last(at(2)), at(8));
    }

    #[test]
    fn marks_are_few_and_a_week_is_dated_to_a_few_hours() {
        let mut marks = TimeMarks::default();
        for minute in 1..=WEEK_MINUTES {
            marks.note(Offset(minute.unsigned_abs()), at(minute));
            assert!(marks.marks.len() <= MAX_MARKS);
        }
        for minute in 1..=WEEK_MINUTES {
            let dated = marks.appended_by(Offset(minute.unsigned_abs())).unwrap();
            let late_ms = dated.0 - at(minute).0;
            assert!(
                (0..=WEEK_MINUTES * MINUTE_MS / 20).contains(&late_ms),
                "{late_ms}"
            );
        }
    }

    #[test]
    fn marks_leave_with_their_records() {
        let mut marks = TimeMarks::default();
        for minute in 1..=4_i64 {
            marks.note(Offset(minute.unsigned_abs() * 10), at(minute));
        }
        marks.forget_below(Offset(25));
        assert_eq!(marks.marks.len(), 2);
        assert_eq!(marks.appended_by(Offset(26)), Some(at(3)));
    }

    #[test]
    fn records_from_before_the_first_mark_stay_undated() {
        let mut marks = TimeMarks::undated(Offset(10));
        assert!(marks.is_undated(Offset(10)) && !marks.is_undated(Offset(11)));
        assert!(!marks.is_behind(Offset(10)), "nobody is woken for them");
        marks.note(Offset(10), at(1));
        assert_eq!(marks, TimeMarks::undated(Offset(10)));
        assert!(marks.is_behind(Offset(11)));
    }

    #[test]
    fn marks_out_of_order_are_refused_and_too_many_are_thinned_out() {
        let decode = |marks: &[(u64, i64)]| {
            let marks = marks
                .iter()
                .map(|(next_offset, timestamp_ms)| wire::TimeMark {
                    next_offset: *next_offset,
                    timestamp_ms: *timestamp_ms,
                });
            TimeMarks::decode(&wire::TimeMarks {
                undated_below: 0,
                marks: marks.collect(),
            })
        };
        assert!(decode(&[(1, 5), (2, 5)]).is_ok());
        for marks in [[(1, 5), (1, 6)], [(1, 5), (2, 4)]] {
            assert!(decode(&marks).unwrap_err().ends_with("not in order"));
        }
        let many: Vec<_> = (1..200_i64)
            .map(|number| (number.unsigned_abs(), number))
            .collect();
        assert_eq!(decode(&many).unwrap().marks.len(), MAX_MARKS);
    }
}
