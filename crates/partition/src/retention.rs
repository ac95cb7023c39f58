//! Pure rules for which segments to delete and when to roll the active one.
//!
//! A record's age counts from its append, not its timestamp, so imported history gets the full
//! retention and future timestamps do not keep a segment forever. A segment is as old as its newest
//! record. Its append time is taken as the earlier of the first [mark](TimeMarks) after it and the
//! time this broker first saw the segment sealed and committed. Both are upper bounds, so nothing
//! is deleted early.
//!
//! Undated segments, written by a version without marks, use their records' timestamps.

use std::collections::BTreeMap;

use highwater_consensus::machine::Timestamp;
use highwater_storage::{Offset, SegmentInfo};
use highwater_topic::TopicConfig;

use super::marks::TimeMarks;

/// Time marks per retention period. Records outlive their retention by at most one interval.
const NOTE_PART: u64 = 48;
/// The interval between marks under unlimited retention, in case a limit is set later. It equals
/// that for a week's retention.
const NOTE_INTERVAL_MS: u64 = 7 * 24 * 3_600_000 / NOTE_PART;

/// When this broker first saw the segments of one log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SegmentAges {
    /// By base offset, segments with records only.
    seen: BTreeMap<Offset, Seen>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Seen {
    next_offset: Offset,
    with_records: Timestamp,
    sealed: Option<Timestamp>,
}

impl SegmentAges {
    /// Records the current segments and drops the deleted ones. The high watermark must have been
    /// read before them.
    pub fn observe(&mut self, segments: &[SegmentInfo], high_watermark: Offset, now: Timestamp) {
        let mut seen = BTreeMap::new();
        for segment in segments.iter().filter(|segment| has_records(segment)) {
            // Compaction and log copies move the bounds of segments: times follow the records.
            let known = self.holder_of(segment.base_offset);
            let sealed = self
                .holder_of(Offset(segment.next_offset.0 - 1))
                .and_then(|seen| seen.sealed);
            // Another leader may put newer records at offsets that are not committed.
            let is_final = segment.sealed && segment.next_offset <= high_watermark;
            seen.insert(
                segment.base_offset,
                Seen {
                    next_offset: segment.next_offset,
                    with_records: known.map_or(now, |seen| seen.with_records),
                    sealed: sealed.or(is_final.then_some(now)),
                },
            );
        }
        self.seen = seen;
    }

    fn holder_of(&self, offset: Offset) -> Option<&Seen> {
        let (_, seen) = self.seen.range(..=offset).next_back()?;
        (offset < seen.next_offset).then_some(seen)
    }
}

/// What is known of when the records of one log were appended.
#[derive(Clone, Copy, Debug)]
pub struct Appended<'a> {
    /// What this broker saw.
    pub ages: &'a SegmentAges,
    /// What leaders noted.
    pub marks: &'a TimeMarks,
}

impl Appended<'_> {
    /// A time at which the segment's newest record was in the log; `None` before one is known.
    pub(super) fn newest_by(self, segment: &SegmentInfo) -> Option<Timestamp> {
        let seen = self.ages.seen.get(&segment.base_offset);
        let sealed = seen.and_then(|seen| seen.sealed);
        if self.marks.is_undated(segment.next_offset) {
            // Records without a timestamp carry -1, segments without dated records less.
            let dated = (segment.max_timestamp_ms >= 0).then_some(segment.max_timestamp_ms);
            return sealed.map(|sealed| dated.map_or(sealed, |dated| sealed.min(Timestamp(dated))));
        }
        earlier(sealed, self.marks.appended_by(segment.next_offset))
    }

    /// The same of its first record.
    pub(super) fn first_by(self, segment: &SegmentInfo) -> Option<Timestamp> {
        let seen = self.ages.seen.get(&segment.base_offset);
        let marked = self.marks.appended_by(segment.base_offset.plus(1));
        earlier(seen.map(|seen| seen.with_records), marked)
    }
}

/// The new log start: the end of the longest prefix of segments that are sealed, below the last
/// stable offset, and over the age or size limit. `None` if nothing can be deleted.
///
/// `segments` are those of one log from oldest to newest. Without a time that can be trusted
/// nothing is too old.
pub fn new_log_start(
    segments: &[SegmentInfo],
    appended: Appended<'_>,
    config: &TopicConfig,
    now: Option<Timestamp>,
    log_start: Offset,
    last_stable_offset: Offset,
) -> Option<Offset> {
    let live = |segment: &&SegmentInfo| segment.next_offset > log_start;
    let mut bytes_kept: u64 = segments
        .iter()
        .filter(live)
        .map(|segment| segment.bytes)
        .sum();
    let is_old = |segment: &SegmentInfo| {
        let (now, limit_ms) = now.zip(config.age_limit_ms())?;
        Some(older(appended.newest_by(segment)?, now, limit_ms))
    };
    let mut end = None;
    for segment in segments.iter().filter(live) {
        if !has_records(segment) {
            // It holds only events, and goes with the next segment that has records.
            bytes_kept -= segment.bytes;
            continue;
        }
        let may_leave = segment.sealed && segment.next_offset <= last_stable_offset;
        let without = bytes_kept - segment.bytes;
        let is_too_much = config
            .size_limit_bytes()
            .is_some_and(|limit| without >= limit);
        if !may_leave || !(is_too_much || is_old(segment) == Some(true)) {
            break;
        }
        bytes_kept = without;
        end = Some(segment.next_offset);
    }
    end
}

/// The offset below which the marks show all records to be over the age limit, wherever they are.
pub fn expired_below(
    marks: &TimeMarks,
    config: &TopicConfig,
    now: Option<Timestamp>,
) -> Option<Offset> {
    let (now, limit_ms) = now.zip(config.age_limit_ms())?;
    let expired_at = now.0.saturating_sub_unsigned(limit_ms).saturating_sub(1);
    Some(marks.reached_by(Timestamp(expired_at)))
}

/// Whether the active segment should end now, so that retention can reach its records: it was open
/// for `segment.ms`, or all it holds is past `retention.ms`.
pub fn should_roll(
    segments: &[SegmentInfo],
    appended: Appended<'_>,
    config: &TopicConfig,
    now: Timestamp,
) -> bool {
    let Some(active) = segments
        .last()
        .filter(|last| !last.sealed && has_records(last))
    else {
        return false;
    };
    let is_older = |than: Option<Timestamp>, limit_ms: Option<u64>| {
        let known = than.zip(limit_ms);
        known.is_some_and(|(than, limit_ms)| older(than, now, limit_ms))
    };
    let newest = if appended.marks.is_undated(active.next_offset) {
        (active.max_timestamp_ms >= 0).then_some(Timestamp(active.max_timestamp_ms))
    } else {
        appended.marks.appended_by(active.next_offset)
    };
    is_older(appended.first_by(active), Some(config.segment_ms))
        || is_older(newest, config.age_limit_ms())
}

/// Whether the leader should write a time mark: the last one is old enough, and records were
/// appended after it.
pub fn wants_note(
    marks: &TimeMarks,
    config: &TopicConfig,
    now: Timestamp,
    high_watermark: Offset,
) -> bool {
    let of_limit = |limit_ms| limit_ms / NOTE_PART;
    let of_uploaded = config.limits_of_uploaded().and_then(|it| it.age_limit_ms());
    let limit_ms = config.age_limit_ms().into_iter().chain(of_uploaded).min();
    let interval_ms = limit_ms.map_or(NOTE_INTERVAL_MS, of_limit);
    marks.is_behind(high_watermark)
        && marks
            .last()
            .is_none_or(|last| older(last, now, interval_ms))
}

fn has_records(segment: &SegmentInfo) -> bool {
    segment.next_offset > segment.base_offset
}

pub(super) fn older(than: Timestamp, now: Timestamp, limit_ms: u64) -> bool {
    u64::try_from(now.0.saturating_sub(than.0)).is_ok_and(|age| age > limit_ms)
}

fn earlier(one: Option<Timestamp>, other: Option<Timestamp>) -> Option<Timestamp> {
    one.into_iter().chain(other).min()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::config;

    const NOW: Timestamp = Timestamp(1_000_000);
    const ALL_COMMITTED: Offset = Offset(u64::MAX);
    /// What records carry that are loaded again after a year or so.
    const LONG_AGO: i64 = 5;

    /// Ten records in a hundred bytes each, numbered from 0; the last one is active.
    fn segments(max_timestamps_ms: &[i64]) -> Vec<SegmentInfo> {
        let last = max_timestamps_ms.len() - 1;
        let segment = |(number, max_timestamp_ms): (usize, &i64)| SegmentInfo {
            first_index: (number as u64 + 1).into(),
            next_index: (number as u64 + 2).into(),
            base_offset: Offset(number as u64 * 10),
            next_offset: Offset(number as u64 * 10 + 10),
            bytes: 100,
            max_timestamp_ms: *max_timestamp_ms,
            sealed: number != last,
        };
        max_timestamps_ms.iter().enumerate().map(segment).collect()
    }

    /// Marks of a log that had so many records at these times.
    fn marks(marks: &[(u64, i64)]) -> TimeMarks {
        let mut noted = TimeMarks::default();
        for (next_offset, at_ms) in marks {
            noted.note(Offset(*next_offset), Timestamp(*at_ms));
        }
        noted
    }

    /// The new log start of a log that this broker sees for the first time.
    fn start(
        segments: &[SegmentInfo],
        marks: &TimeMarks,
        config: &TopicConfig,
        high_watermark: u64,
    ) -> Option<Offset> {
        let mut ages = SegmentAges::default();
        ages.observe(segments, ALL_COMMITTED, NOW);
        let appended = Appended { ages: &ages, marks };
        let (log_start, high_watermark) = (Offset(0), Offset(high_watermark));
        new_log_start(
            segments,
            appended,
            config,
            Some(NOW),
            log_start,
            high_watermark,
        )
    }

    fn kept_for(retention_ms: u64) -> TopicConfig {
        TopicConfig {
            retention_ms: Some(retention_ms),
            ..config()
        }
    }

    #[test]
    fn sealed_segments_leave_when_their_newest_record_was_appended_too_long_ago() {
        let config = kept_for(1_000);
        let old = NOW.0 - 1_001;
        let three = segments(&[NOW.0; 3]);
        assert_eq!(
            start(&three, &marks(&[(30, old)]), &config, 30),
            Some(Offset(20))
        );
        let later = marks(&[(10, old), (20, old + 1), (30, old + 1)]);
        assert_eq!(start(&three, &later, &config, 30), Some(Offset(10)));
        let one = segments(&[NOW.0]);
        let stays = start(&one, &marks(&[(10, old)]), &config, 10);
        assert_eq!(stays, None, "the active one stays");
    }

    #[test]
    fn records_of_long_ago_that_were_appended_just_now_stay_and_end_no_segment() {
        let config = kept_for(1_000);
        for dated in [LONG_AGO, 0, -1, i64::MIN, i64::MAX] {
            let loaded = segments(&[dated; 3]);
            for marks in [marks(&[]), marks(&[(30, NOW.0)])] {
                assert_eq!(start(&loaded, &marks, &config, 30), None);
                let ages = &SegmentAges::default();
                let appended = Appended {
                    ages,
                    marks: &marks,
                };
                assert!(!should_roll(&loaded, appended, &config, NOW));
                // They leave like all others.
                let later = Timestamp(NOW.0 + 1_001);
                let mut ages = SegmentAges::default();
                ages.observe(&loaded, ALL_COMMITTED, NOW);
                let appended = Appended {
                    ages: &ages,
                    marks: &marks,
                };
                let (from, upto) = (Offset(0), Offset(30));
                let gone = new_log_start(&loaded, appended, &config, Some(later), from, upto);
                assert_eq!(gone, Some(Offset(20)));
            }
        }
    }

    #[test]
    fn a_compacted_topic_is_trimmed_only_if_its_policy_also_says_delete() {
        let (three, noted) = (segments(&[NOW.0; 3]), marks(&[(30, LONG_AGO)]));
        let small = TopicConfig {
            retention_bytes: Some(0),
            ..config()
        };
        for mut config in [kept_for(1), small] {
            config.cleanup.compact = true;
            assert_eq!(start(&three, &noted, &config, 30), Some(Offset(20)));
            config.cleanup.delete = false;
            assert_eq!(start(&three, &noted, &config, 30), None);
        }
    }

    #[test]
    fn the_age_goes_on_over_a_restart() {
        let noted = marks(&[(10, NOW.0 - 2_000), (20, NOW.0 - 500)]);
        let two = segments(&[NOW.0; 2]);
        assert_eq!(start(&two, &noted, &kept_for(1_000), 20), Some(Offset(10)));
        assert_eq!(start(&two, &noted, &kept_for(2_000), 20), None);
    }

    #[test]
    fn undated_segments_are_as_old_as_their_records_say_and_not_younger_than_they_are_seen() {
        let undated = TimeMarks::undated(Offset(20));
        let config = kept_for(1_000);
        let old = NOW.0 - 1_001;
        let four = segments(&[old, old, old, old]);
        assert_eq!(start(&four, &undated, &config, 40), Some(Offset(20)));
        let two = segments(&[NOW.0 - 1_000, old]);
        assert_eq!(start(&two, &undated, &config, 20), None);
        let ages = &SegmentAges::default();
        let appended = Appended {
            ages,
            marks: &undated,
        };
        assert!(should_roll(&two, appended, &config, NOW));
        assert!(!should_roll(&four, appended, &config, NOW));
        for dated in [i64::MAX, -1, i64::MIN] {
            let segments = segments(&[dated, dated]);
            let mut ages = SegmentAges::default();
            ages.observe(&segments, ALL_COMMITTED, NOW);
            let at = |now_ms| {
                let appended = Appended {
                    ages: &ages,
                    marks: &undated,
                };
                let now = Some(Timestamp(now_ms));
                new_log_start(&segments, appended, &config, now, Offset(0), Offset(20))
            };
            assert_eq!(at(NOW.0 + 1_000), None);
            assert_eq!(at(NOW.0 + 1_001), Some(Offset(10)));
        }
    }

    #[test]
    fn without_a_time_nothing_is_too_old_and_too_much_all_the_same() {
        let old = marks(&[(30, LONG_AGO)]);
        let three = segments(&[LONG_AGO; 3]);
        let limited = TopicConfig {
            retention_bytes: Some(200),
            ..kept_for(0)
        };
        let ages = &SegmentAges::default();
        let appended = Appended { ages, marks: &old };
        let start = |config: &TopicConfig| {
            new_log_start(&three, appended, config, None, Offset(0), Offset(30))
        };
        assert_eq!(start(&kept_for(0)), None);
        assert_eq!(start(&limited), Some(Offset(10)));
    }

    #[test]
    fn nothing_leaves_that_is_not_committed() {
        let config = TopicConfig {
            retention_bytes: Some(0),
            ..kept_for(0)
        };
        let (three, old) = (segments(&[0, 0, 0]), marks(&[(30, 0)]));
        assert_eq!(start(&three, &old, &config, 19), Some(Offset(10)));
        assert_eq!(start(&three, &old, &config, 9), None);
    }

    #[test]
    fn the_oldest_leave_while_the_rest_holds_enough() {
        let of = |bytes| TopicConfig {
            retention_ms: None,
            retention_bytes: Some(bytes),
            ..config()
        };
        let four = segments(&[NOW.0; 4]);
        let start = |bytes| start(&four, &TimeMarks::default(), &of(bytes), 40);
        assert_eq!(start(400), None);
        assert_eq!(start(301), None);
        assert_eq!(start(300), Some(Offset(10)));
        assert_eq!(start(150), Some(Offset(20)));
        assert_eq!(start(0), Some(Offset(30)));
    }

    #[test]
    fn what_was_trimmed_is_not_counted_again() {
        let config = TopicConfig {
            retention_ms: None,
            retention_bytes: Some(200),
            ..config()
        };
        let three = segments(&[NOW.0; 3]);
        let (ages, marks) = (&SegmentAges::default(), &TimeMarks::default());
        let appended = Appended { ages, marks };
        let from = |start| {
            new_log_start(
                &three,
                appended,
                &config,
                Some(NOW),
                Offset(start),
                Offset(30),
            )
        };
        assert_eq!(from(0), Some(Offset(10)));
        assert_eq!(from(10), None);
        assert_eq!(from(5), Some(Offset(10)));
    }

    #[test]
    fn the_active_segment_ends_after_its_time_or_with_its_records() {
        let config = TopicConfig {
            segment_ms: 500,
            ..kept_for(5_000)
        };
        let for_ever = TopicConfig {
            retention_ms: None,
            ..config.clone()
        };
        let one = segments(&[NOW.0]);
        let mut ages = SegmentAges::default();
        ages.observe(&one, ALL_COMMITTED, NOW);
        let ends = |marks: &TimeMarks, config: &TopicConfig, now_ms| {
            let appended = Appended { ages: &ages, marks };
            should_roll(&one, appended, config, Timestamp(now_ms))
        };
        let unmarked = marks(&[]);
        assert!(!ends(&unmarked, &for_ever, NOW.0 + 500));
        assert!(ends(&unmarked, &for_ever, NOW.0 + 501));
        // It was open before the broker was started.
        let opened = marks(&[(1, NOW.0 - 100)]);
        assert!(!ends(&opened, &for_ever, NOW.0 + 400));
        assert!(ends(&opened, &for_ever, NOW.0 + 401));
        let slow = TopicConfig {
            segment_ms: u64::MAX,
            ..config
        };
        let all_old = marks(&[(10, NOW.0 - 4_800)]);
        assert!(!ends(&all_old, &slow, NOW.0 + 200));
        assert!(ends(&all_old, &slow, NOW.0 + 201));
        let one_newer = marks(&[(9, NOW.0 - 4_800)]);
        assert!(!ends(&one_newer, &slow, NOW.0 + 201));
    }

    #[test]
    fn the_time_is_noted_now_and_then_and_not_where_nothing_is_new() {
        let config = kept_for(48_000);
        let wants = |marks: &TimeMarks, config: &TopicConfig, now_ms, high_watermark| {
            wants_note(marks, config, Timestamp(now_ms), Offset(high_watermark))
        };
        assert!(!wants(&marks(&[]), &config, NOW.0, 0));
        assert!(wants(&marks(&[]), &config, NOW.0, 1));
        let noted = marks(&[(1, NOW.0)]);
        assert!(!wants(&noted, &config, i64::MAX, 1));
        assert!(!wants(&noted, &config, NOW.0 + 1_000, 2));
        assert!(wants(&noted, &config, NOW.0 + 1_001, 2));
        assert!(wants(&noted, &kept_for(0), NOW.0 + 1, 2));
        let for_ever = TopicConfig {
            retention_ms: None,
            ..config.clone()
        };
        assert!(!wants(&noted, &for_ever, NOW.0 + 3_600_000, 2));
        assert!(wants(&noted, &for_ever, NOW.0 + 4 * 3_600_000, 2));
        let undated = TimeMarks::undated(Offset(10));
        assert!(!wants(&undated, &config, NOW.0, 10), "idle since before");
    }

    #[test]
    fn a_local_limit_that_drops_records_has_the_time_noted_as_often_as_retention() {
        let mut config = config();
        (config.tiering.local_ms, config.tiering.is_enabled) = (48_000, Some(false));
        let (noted, later) = (marks(&[(1, NOW.0)]), Timestamp(NOW.0 + 1_001));
        assert!(!wants_note(&noted, &config, later, Offset(2)));
        config.tiering.deletes_on_disable = true;
        assert!(wants_note(&noted, &config, later, Offset(2)));
        let limits = config.limits_of_uploaded().unwrap();
        let expired = |age_ms: i64| expired_below(&noted, &limits, Some(Timestamp(NOW.0 + age_ms)));
        assert_eq!(
            [48_000, 48_001].map(expired),
            [Some(Offset(0)), Some(Offset(1))]
        );
    }

    #[test]
    fn an_empty_active_segment_does_not_end() {
        let mut one = segments(&[0]);
        one[0].next_offset = one[0].base_offset;
        let mut ages = SegmentAges::default();
        ages.observe(&one, ALL_COMMITTED, Timestamp(0));
        let marks = &marks(&[(1, 0)]);
        let appended = Appended { ages: &ages, marks };
        assert!(!should_roll(&one, appended, &config(), Timestamp(i64::MAX)));
    }

    #[test]
    fn records_do_not_get_the_age_of_uncommitted_ones_that_had_their_offsets() {
        let (three, mut ages) = (segments(&[NOW.0; 3]), SegmentAges::default());
        ages.observe(&three, Offset(10), Timestamp(0));
        ages.observe(&three, Offset(30), NOW);
        let marks = &marks(&[(30, NOW.0)]);
        let appended = Appended { ages: &ages, marks };
        let config = kept_for(1_000);
        let start = new_log_start(&three, appended, &config, Some(NOW), Offset(0), Offset(30));
        assert_eq!(start, Some(Offset(10)));
    }

    #[test]
    fn the_time_of_first_sight_stays() {
        let two = segments(&[i64::MAX, i64::MAX]);
        let mut ages = SegmentAges::default();
        ages.observe(&two, ALL_COMMITTED, NOW);
        let before = ages.clone();
        ages.observe(&two, ALL_COMMITTED, Timestamp(NOW.0 + 77));
        assert_eq!(ages, before);
        ages.observe(&two[1..], ALL_COMMITTED, NOW);
        assert_eq!(ages.seen.len(), 1);
    }
}
