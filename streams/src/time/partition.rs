//! The watermark of one partition of an input topic.
//!
//! Events raise it. While none arrives, it follows the clock if the input is known to be live, and
//! stands still otherwise. Only a leader's confirmation that there is nothing to read moves it
//! without an event, so time stops while the brokers cannot be reached. Decision 0030 has the
//! reasons.

use std::time::Duration;

use highwater_streams_plan::HoldReason;

use super::{Now, Sightings, Time};

/// How long the newest event must stay the newest before time follows the clock.
const QUIET_AFTER: Duration = Duration::from_secs(1);
/// How long a leader's confirmation that there is nothing to read stays valid.
const CONFIRMATION_LASTS: Duration = Duration::from_secs(3);
/// After a leader was away, nothing is concluded from silence for this long.
const RECOVERY: Duration = Duration::from_secs(3);
/// An event is recent if it is less than this, and the stated delay, behind the clock.
pub(crate) const RECENT: Duration = Duration::from_mins(1);
/// Unless a delay is stated, an event may take this much longer to arrive than the last one did.
/// Highwater's and Kafka's producers retry for this long.
const ALLOWANCE: Duration = Duration::from_mins(2);
/// How long producers get to deliver what they hold after a start or an outage, and how long a
/// topic with only old events must be silent before it follows a live one.
const SETTLING: Duration = Duration::from_secs(30);
/// History counts as being loaded until nothing has arrived for this long.
const LOADING_PAUSE: Duration = Duration::from_mins(5);

/// What the program says about the times of a topic's events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimeSettings {
    pub(crate) disorder: Duration,
    pub(crate) max_delay: Option<Duration>,
    pub(crate) idle_after: Option<Duration>,
    pub(crate) max_lead: Duration,
    /// The broker stamps the events, so none arrives delayed.
    pub(crate) is_stamped: bool,
    /// Only a test moves the watermark, and with it the stream time.
    pub(crate) is_manual: bool,
}

impl Default for TimeSettings {
    fn default() -> Self {
        Self {
            disorder: Duration::from_secs(1),
            max_delay: None,
            idle_after: None,
            max_lead: Duration::from_secs(1),
            is_stamped: false,
            is_manual: false,
        }
    }
}

/// What a partition's events have shown about its producers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pace {
    /// It has had no event.
    Unknown,
    /// Its events are old, and may have been written long ago.
    Old,
    /// Its newest event was old when it was written.
    Loading,
    /// An event was recent when it was read, and this far behind the clock.
    Live { delay: Duration },
}

/// What a partition's events have shown, as it is committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Known {
    pub(crate) watermark: Time,
    /// The greatest event time, without those that were too far ahead of the clock.
    pub(crate) stream_time: Time,
    pub(crate) pace: Pace,
    /// The clock when an old event was last written to it.
    pub(crate) loaded_at: Time,
}

impl Known {
    pub(crate) const NOTHING: Self = Self {
        watermark: Time::MIN,
        stream_time: Time::MIN,
        pace: Pace::Unknown,
        loaded_at: Time::MIN,
    };

    /// The stream time. Offsets that were committed without one imply it by their watermark.
    pub(crate) fn newest(self, settings: TimeSettings) -> Time {
        if self.stream_time > Time::MIN || self.watermark == Time::MIN {
            return self.stream_time;
        }
        self.watermark + settings.disorder
    }
}

/// What all partitions of a topic have shown, in whichever copy they are read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TopicTime {
    newest: Time,
    /// The newest event of a live partition, and its delay.
    live: Option<(Time, Duration)>,
    is_loading: bool,
    /// See [`Known::loaded_at`].
    loaded_at: Time,
    /// The newest event of a live topic whose watermark meets this one's.
    live_neighbour: Option<Time>,
}

impl TopicTime {
    pub(crate) const UNKNOWN: Self = Self {
        newest: Time::MIN,
        live: None,
        is_loading: false,
        loaded_at: Time::MIN,
        live_neighbour: None,
    };

    pub(crate) fn add_partition(&mut self, known: Known, settings: TimeSettings) {
        let newest = known.newest(settings);
        self.newest = self.newest.max(newest);
        self.is_loading |= known.pace == Pace::Loading;
        self.loaded_at = self.loaded_at.max(known.loaded_at);
        if let Pace::Live { delay } = known.pace {
            self.live = self.live.max(Some((newest, delay)));
        }
    }

    pub(crate) fn add_neighbour(&mut self, other: Self) {
        let newest = other.live.map(|(newest, _)| newest);
        self.live_neighbour = self.live_neighbour.max(newest);
    }
}

/// The watermark of the apps that write the topic, less its disorder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Writers {
    None,
    /// It speaks of the timestamps of records, and the events have their time in the value.
    Limit(Time),
    Decide(Time),
}

/// Why a partition's watermark is not higher, if a setting changes that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wait {
    FirstEvent,
    MoreHistory,
    /// It follows the clock at this distance, which the program has not stated.
    Delay(Duration),
    /// Its newest events are this far ahead of the clock, and do not count.
    Lead(Duration),
    Writers,
}

pub(crate) struct PartitionTime {
    settings: TimeSettings,
    pub(crate) known: Known,
    /// The newest event that was too far ahead of the clock to count.
    ahead: Time,
    /// By the clock.
    followed: Time,
    /// The watermark that other partitions have given it while it was idle or had ended.
    passed: Time,
    /// The stream times of those partitions.
    others: Sightings<Time>,
    /// How far behind the clock it was at the last confirmation, if it followed.
    distance: Option<Duration>,
    writers: Writers,
    /// A reading of the clock that an event has agreed with. A later jump ahead is not believed.
    anchor: Now,
    arrived_at: Duration,
    rose_at: Duration,
    away_until: Option<Duration>,
    /// The last confirmation, unless records have come since.
    quiet_at: Option<Duration>,
}

impl PartitionTime {
    pub(crate) fn new(settings: TimeSettings, known: Known, writers: Writers, now: Now) -> Self {
        Self {
            settings,
            known: Known {
                stream_time: known.newest(settings),
                ..known
            },
            ahead: Time::MIN,
            followed: Time::MIN,
            passed: Time::MIN,
            others: Sightings::new(Duration::ZERO),
            distance: None,
            writers,
            anchor: now,
            arrived_at: now.elapsed,
            rose_at: now.elapsed,
            away_until: None,
            quiet_at: None,
        }
    }

    pub(crate) fn records_arrived(&mut self, now: Now) {
        self.arrived_at = now.elapsed;
        self.quiet_at = None;
    }

    /// Whether an event is too far ahead of the clock to move time.
    #[inline]
    pub(crate) fn is_in_future(&self, time: Time, now: Now) -> bool {
        time > self.known.stream_time
            && time > now.wall + self.settings.max_lead
            && !self.settings.is_manual
    }

    /// The stream time of an event that comes next.
    #[inline]
    pub(crate) fn stream_time_of(&self, time: Time, now: Now) -> Time {
        if self.settings.is_manual || self.is_in_future(time, now) {
            return self.known.stream_time;
        }
        self.known.stream_time.max(time)
    }

    /// `is_new` if the event was written after the task had read to the end.
    #[inline]
    pub(crate) fn observe(&mut self, time: Time, is_new: bool, now: Now) {
        if time > self.known.stream_time && !self.settings.is_manual {
            self.observe_newest(time, is_new, now);
        }
    }

    fn observe_newest(&mut self, time: Time, is_new: bool, now: Now) {
        if self.is_in_future(time, now) {
            self.ahead = self.ahead.max(time);
            // If all clocks are fast, only the clock can move time. Among old events, one that is
            // far ahead may be a stray in a history.
            let shows_present = match self.known.pace {
                Pace::Unknown => true,
                Pace::Old | Pace::Loading => time < now.wall + self.settings.max_lead + RECENT,
                Pace::Live { .. } => false,
            };
            if shows_present {
                let delay = Duration::ZERO;
                (self.known.pace, self.anchor) = (Pace::Live { delay }, now);
            }
            return;
        }
        self.known.watermark = self.known.watermark.max(time - self.settings.disorder);
        self.known.stream_time = time;
        self.rose_at = now.elapsed;
        if self.is_recent(time, now) {
            let age = now.wall.as_millis().saturating_sub(time.as_millis());
            let delay = Duration::from_millis(age.try_into().unwrap_or(0));
            (self.known.pace, self.anchor) = (Pace::Live { delay }, now);
        } else if is_new {
            (self.known.pace, self.known.loaded_at) = (Pace::Loading, now.wall);
        } else if self.known.pace == Pace::Unknown {
            self.known.pace = Pace::Old;
        }
    }

    fn is_recent(&self, time: Time, now: Now) -> bool {
        let stated = self.settings.max_delay.unwrap_or_default();
        time > now.wall - RECENT.saturating_add(stated)
    }

    /// Sets the watermark as a test says.
    pub(crate) fn raise(&mut self, watermark: Time) {
        self.known.watermark = self.known.watermark.max(watermark);
        let stream_time = watermark + self.settings.disorder;
        self.known.stream_time = self.known.stream_time.max(stream_time);
    }

    /// Believes a clock that a test has set.
    pub(crate) fn trust_clock(&mut self, now: Now) {
        self.anchor = now;
    }

    /// The leader may have been away until now. That time was no silence of the producers.
    pub(crate) fn leader_was_away(&mut self, now: Now) {
        self.away_until = Some(now.elapsed);
        self.quiet_at = None;
    }

    /// Everything that the leader had when it was `asked` is processed.
    pub(crate) fn confirm_end(&mut self, asked: Now, topic: TopicTime) {
        let has_passed = |since: Duration, span| asked.elapsed >= since.saturating_add(span);
        if self.away_until.is_some_and(|at| !has_passed(at, RECOVERY)) {
            return;
        }
        if self.known.pace == Pace::Loading && has_passed(self.arrived_at, LOADING_PAUSE) {
            self.known.pace = Pace::Old;
        }
        if topic.live_neighbour.max(Some(topic.newest)) > Some(asked.wall - RECENT) {
            self.anchor = asked;
        }
        let seen = self.seen_delay(asked, topic);
        let stated = self.settings.max_delay;
        self.distance = seen.map(|seen| stated.unwrap_or(seen + ALLOWANCE));
        if let Some((seen, distance)) = seen.zip(self.distance)
            && has_passed(self.rose_at, QUIET_AFTER)
        {
            let since_anchor = asked.elapsed.saturating_sub(self.anchor.elapsed);
            let mut clock = asked.wall.min(self.anchor.wall + since_anchor);
            // While producers catch up, the newest event of the topic says how far they are.
            let is_recovering = self.away_until.is_some_and(|at| !has_passed(at, SETTLING));
            if topic.is_loading || (is_recovering && stated.is_none()) {
                clock = clock.min(topic.newest + seen);
            }
            if clock > Time::MIN + seen {
                let mut followed = clock - distance - self.settings.disorder;
                // Each change costs a mark in each partition of the next stage.
                if stated.is_none() {
                    followed = followed.plus(-followed.as_millis().rem_euclid(1000));
                }
                self.followed = self.followed.max(followed);
            }
        }
        self.quiet_at = has_passed(self.arrived_at, QUIET_AFTER).then_some(asked.elapsed);
        let may_idle = self.distance.is_none() || matches!(self.writers, Writers::Decide(_));
        let idle_after = self.settings.idle_after.filter(|_| may_idle);
        let is_idle = self.quiet_at.is_some()
            && idle_after.is_some_and(|span| has_passed(self.arrived_at, span));
        if let Some(stream_time) = self.others.take_older(asked.elapsed)
            && is_idle
        {
            self.follow(stream_time);
        }
    }

    /// The partitions that this one meets have reached a stream time.
    pub(crate) fn others_reached(&mut self, stream_time: Time, now: Now) {
        if self.may_idle() {
            self.others.note(stream_time, now.elapsed);
        }
    }

    /// Lets time go on to the stream time of other partitions.
    pub(crate) fn follow(&mut self, stream_time: Time) {
        self.passed = self.passed.max(stream_time - self.settings.disorder);
    }

    /// The delay with which its producers deliver, if they are known to be at the present.
    fn seen_delay(&self, asked: Now, topic: TopicTime) -> Option<Duration> {
        let stated = self.settings.max_delay;
        match (self.known.pace, topic.live) {
            _ if stated == Some(Duration::MAX) || self.settings.is_manual => None,
            _ if self.settings.is_stamped => Some(Duration::ZERO),
            (Pace::Loading, _) => None,
            (Pace::Live { delay }, _) => Some(delay),
            // History that has reached the present in another partition may yet come to this one.
            (_, Some((_, delay))) => {
                let is_loaded = topic.loaded_at + LOADING_PAUSE <= asked.wall;
                (is_loaded || stated.is_some()).then_some(delay)
            }
            // A topic that is rarely written, beside one that is live. An empty one may yet get its
            // history.
            _ => {
                let is_rare =
                    topic.newest > Time::MIN && asked.elapsed >= self.arrived_at + SETTLING;
                let follows = topic.live_neighbour.is_some()
                    && !topic.is_loading
                    && (is_rare || stated.is_some());
                follows.then_some(Duration::ZERO)
            }
        }
    }

    pub(crate) fn writers_reached(&mut self, watermark: Time) {
        if let Writers::Limit(known) | Writers::Decide(known) = &mut self.writers
            && watermark > Time::MIN
        {
            *known = (watermark - self.settings.disorder).max(*known);
        }
    }

    /// Whether it has had events lately, but only such as are too far ahead.
    fn is_ahead(&self, now: Now) -> bool {
        self.ahead > now.wall + self.settings.max_lead
            && !self.is_recent(self.known.stream_time, now)
            && now.elapsed < self.arrived_at + RECENT
    }

    fn is_quiet(&self, now: Now) -> bool {
        self.quiet_at
            .is_some_and(|at| now.elapsed <= at + CONFIRMATION_LASTS)
    }

    /// The watermark by the partition's own events, its writers and the clock.
    pub(crate) fn own_watermark(&self) -> Time {
        let own = self.known.watermark.max(self.followed);
        match self.writers {
            Writers::None => own,
            Writers::Limit(limit) => own.min(limit),
            Writers::Decide(watermark) => watermark,
        }
    }

    pub(crate) fn watermark(&self) -> Time {
        self.own_watermark().max(self.passed)
    }

    /// Whether other partitions move its watermark.
    pub(crate) fn is_following(&self) -> bool {
        self.passed > self.own_watermark()
    }

    /// Whether the program lets time go on without it when it has nothing to read.
    pub(crate) fn may_idle(&self) -> bool {
        self.settings.idle_after.is_some()
    }

    pub(crate) fn hold_reason(&self, now: Now) -> HoldReason {
        match self.wait(now) {
            Some(Wait::FirstEvent | Wait::MoreHistory) => HoldReason::NoRecentEvents,
            _ if !self.is_quiet(now) && now.elapsed > self.arrived_at + CONFIRMATION_LASTS => {
                HoldReason::Unconfirmed
            }
            _ => HoldReason::Oldest,
        }
    }

    pub(crate) fn wait(&self, now: Now) -> Option<Wait> {
        match (self.writers, self.distance) {
            (Writers::Decide(_), _) => Some(Wait::Writers),
            (Writers::Limit(limit), _) if limit < self.known.watermark.max(self.followed) => {
                Some(Wait::Writers)
            }
            _ if self.is_ahead(now) => {
                let lead = self.ahead.as_millis().abs_diff(now.wall.as_millis());
                Some(Wait::Lead(Duration::from_millis(lead)))
            }
            _ if !self.is_quiet(now) => None,
            (_, Some(distance)) => {
                let is_guessed = self.settings.max_delay.is_none();
                is_guessed.then_some(Wait::Delay(distance))
            }
            _ if self.known.pace == Pace::Unknown => Some(Wait::FirstEvent),
            _ => Some(Wait::MoreHistory),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn second(second: u64) -> Now {
        let elapsed = Duration::from_secs(second);
        Now {
            wall: Time::from_millis(0) + elapsed,
            elapsed,
        }
    }

    fn partition(settings: TimeSettings) -> PartitionTime {
        let settings = TimeSettings {
            disorder: Duration::ZERO,
            ..settings
        };
        PartitionTime::new(settings, Known::NOTHING, Writers::None, second(0))
    }

    /// With an event of second 0, which has arrived at once.
    fn live() -> (PartitionTime, TopicTime) {
        let (mut partition, mut topic) = (partition(TimeSettings::default()), TopicTime::UNKNOWN);
        partition.observe(second(0).wall, true, second(0));
        topic.add_partition(partition.known, partition.settings);
        (partition, topic)
    }

    #[test]
    fn an_idle_partition_follows_only_what_was_seen_before_its_leader_was_asked() {
        let mut partition = partition(TimeSettings {
            idle_after: Some(Duration::from_secs(1)),
            ..TimeSettings::default()
        });
        partition.others_reached(second(50).wall, second(0));
        partition.confirm_end(second(0), TopicTime::UNKNOWN);
        assert_eq!(partition.watermark(), Time::MIN);
        partition.others_reached(second(60).wall, second(1));
        partition.others_reached(second(70).wall, second(3));
        partition.confirm_end(second(2), TopicTime::UNKNOWN);
        assert_eq!(partition.watermark(), second(60).wall);
        assert_eq!(partition.hold_reason(second(9)), HoldReason::Unconfirmed);
    }

    #[test]
    fn an_outage_does_not_count_as_silence() {
        let (mut partition, topic) = live();
        partition.leader_was_away(second(200));
        partition.confirm_end(second(229), topic);
        assert_eq!(partition.watermark(), second(0).wall);
        partition.confirm_end(second(230), topic);
        assert_eq!(partition.watermark(), second(110).wall);
    }

    #[test]
    fn time_follows_the_clock_only_up_to_the_last_confirmation() {
        let (mut partition, topic) = live();
        partition.confirm_end(second(125), topic);
        assert_eq!(partition.watermark(), second(5).wall);
    }

    #[test]
    fn a_live_partition_whose_last_event_was_old_waits_for_the_next() {
        let (mut partition, _) = live();
        partition.observe(second(10).wall, true, second(100));
        partition.confirm_end(second(1000), TopicTime::UNKNOWN);
        assert_eq!(partition.watermark(), second(10).wall);
        assert_eq!(partition.wait(second(1000)), Some(Wait::MoreHistory));
    }

    #[test]
    fn events_that_are_all_ahead_of_the_clock_are_named() {
        let mut partition = partition(TimeSettings::default());
        partition.observe(second(1800).wall, true, second(0));
        let lead = Wait::Lead(Duration::from_secs(1799));
        assert_eq!(partition.wait(second(1)), Some(lead));
        partition.observe(second(1).wall, true, second(1));
        assert_eq!(partition.wait(second(1)), None);
    }

    #[test]
    fn a_clock_that_jumps_ahead_is_not_followed() {
        let (mut partition, topic) = live();
        let jumped = Now {
            wall: second(3600).wall,
            ..second(130)
        };
        partition.confirm_end(jumped, topic);
        assert_eq!(partition.watermark(), second(10).wall);
    }
}
