//! The positions of an input's events, and the bounds of those that are still to come.

use std::time::Duration;

use highwater_proto::batch::Record;

use super::{Decoded, Input};
use crate::Time;
use crate::task::Progress;
use crate::task::timing::Timing;
use crate::time::{
    AT_ONCE, Around, Mark, Now, Position, Published, Sightings, TopicTime, frontier_at, loaded_at,
};
use crate::topology::Loading;

/// Lets the frontier of a quiet partition follow the other partitions. See
/// [`Newest`](crate::time::Newest).
pub(super) struct Following {
    sightings: Sightings<Position>,
    frontier: Position,
    /// The apps that write the topic have more to write below this. `None` if no app writes it.
    limit: Option<Position>,
    /// A bounded run has read all its inputs, so the frontier has followed as far as it will.
    is_final: bool,
}

impl Following {
    pub(super) fn new(wait: Duration, has_writers: bool) -> Self {
        Self {
            sightings: Sightings::new(wait),
            frontier: Position::MIN,
            limit: has_writers.then_some(Position::MIN),
            is_final: false,
        }
    }

    fn confirm_end(&mut self, asked: Now) {
        if let Some(seen) = self.sightings.take_older(asked.elapsed) {
            self.frontier = self.frontier.max(seen);
        }
    }
}

impl Input {
    /// The position of the next record if that has a stream time.
    fn position_at(&self, stream_time: Time, offset: u64) -> Position {
        Position {
            partition: self.partition,
            offset,
            ..Position::start_of(stream_time.as_millis(), self.rank)
        }
    }

    /// Several tasks of another app write one partition, each at its own pace. So the greatest time
    /// so far says nothing about an event of a stream there, and its own time orders it.
    fn is_ordered_by_own_time(&self) -> bool {
        self.following.limit.is_some() && !self.is_table
    }

    /// The position of the event that comes next.
    #[inline]
    pub(in crate::task) fn position_of(&self, record: &Record, time: Time, now: Now) -> Position {
        if self.loading == Loading::FirstSorted
            && let Timing::Partition(partition) = &self.timing
        {
            let stream_time = partition.stream_time_of(time, now);
            return loaded_at(self.position_at(stream_time, record.offset.0));
        }
        // A change that an earlier program has repartitioned without an order key must keep its
        // place in the log. Its time may be older than that of the change which it replaces.
        if self.loading.goes_first() || self.has_sorted_changes {
            return AT_ONCE;
        }
        let Timing::Partition(partition) = &self.timing else {
            return self.position_at(time, record.offset.0);
        };
        let mut stream_time = partition.stream_time_of(time, now);
        let mut by_clock = partition.is_in_future(time, now);
        if self.is_ordered_by_own_time() && !by_clock {
            stream_time = time;
        } else if self.following.limit.is_some() {
            // A change of a table keeps its place in the log, but is not late for a faster writer.
            by_clock |= time < stream_time - self.disorder;
        }
        Position {
            by_clock,
            ..self.position_at(stream_time, record.offset.0)
        }
    }

    /// The position of a retried record of this input. It follows all that the task has read, so no
    /// older row of its key that still waits in a sorter can overwrite it.
    pub(in crate::task) fn position_of_retried(&self) -> Position {
        let goes_first = self.loading.goes_first();
        let stream_time = match &self.timing {
            Timing::Partition(partition) if self.loading == Loading::FirstSorted => {
                return loaded_at(self.position_at(partition.known.stream_time, self.position));
            }
            Timing::Partition(partition) if !goes_first => partition.known.stream_time,
            Timing::Processing(clock) if !goes_first => *clock,
            _ => return AT_ONCE,
        };
        let last = Position {
            by_clock: true,
            ..self.position_at(stream_time, self.position.saturating_sub(1))
        };
        last.max(AT_ONCE)
    }

    /// The input's watermark, which is at least `floor`, and its frontier.
    pub(in crate::task) fn mark(&self, floor: Time, now: Now) -> Mark {
        let mut watermark = self.timing.watermark();
        if self.counts {
            watermark = watermark.max(floor);
        }
        let goes_first = self.loading.goes_first();
        let mut frontier = match &self.timing {
            // The marks of the senders may be from before a restart.
            Timing::Moved(_) if self.position < self.load_end.min(self.end) => Position::MIN,
            Timing::Moved(moved) => moved.senders.lowest().frontier,
            _ if goes_first && self.position < self.backlog_end.min(self.end) => Position::MIN,
            _ if goes_first => Position::MAX,
            Timing::Processing(clock) => self.position_at(*clock, self.position),
            Timing::Partition(_) if self.is_ordered_by_own_time() => Position::MIN,
            Timing::Partition(partition) => match &self.head {
                Some((record, Decoded::Event(time))) => {
                    self.position_at(partition.stream_time_of(*time, now), record.offset.0)
                }
                _ => self.position_at(partition.known.stream_time, self.position),
            },
        };
        if !goes_first {
            let limit = self.following.limit.filter(|_| !self.has_ended());
            let followed = self.following.frontier.min(limit.unwrap_or(Position::MAX));
            frontier = frontier
                .max(followed)
                .max(frontier_at(watermark, self.disorder));
        }
        Mark {
            watermark,
            frontier,
        }
    }

    /// Tells the input how far the app has read in the topics that it meets.
    pub(crate) fn others_reached(&mut self, others: Around, now: Now) {
        if !self.is_moved() {
            self.following.sightings.note(others.frontier, now.elapsed);
        }
        if let Timing::Partition(time) = &mut self.timing {
            time.others_reached(others.stream_time, now);
        }
    }

    /// The same for an input that a bounded run has read to its end. `is_final` once the run has
    /// read all inputs, and `closes_windows` if it is `run_to_end`.
    pub(crate) fn follow_after_end(
        &mut self,
        others: Around,
        is_final: bool,
        closes_windows: bool,
    ) {
        if self.is_moved() || self.following.is_final {
            return;
        }
        self.following.is_final = is_final;
        if self.has_more_after_end {
            return;
        }
        self.following.frontier = self.following.frontier.max(others.frontier);
        if let Timing::Partition(time) = &mut self.timing
            && (closes_windows || time.may_idle())
        {
            time.follow(others.stream_time);
        }
    }

    /// Whether a bounded run has ended it, and its bounds will not rise any more.
    pub(in crate::task) fn has_final_bounds(&self) -> bool {
        self.has_ended() && (self.following.is_final || self.is_moved() || !self.has_neighbours)
    }

    /// The leader, asked at `asked`, reported this high watermark.
    pub(crate) fn confirm_end(&mut self, high_watermark: u64, asked: Now, topic: TopicTime) {
        let confirmed = if self.position >= high_watermark {
            self.unconfirmed = None;
            Some(asked)
        } else {
            // A busy partition has always moved on when the answer comes.
            let earlier = self.unconfirmed.take_if(|(end, _)| self.position >= *end);
            self.unconfirmed.get_or_insert((high_watermark, asked));
            earlier.map(|(_, asked)| asked)
        };
        if let Some(asked) = confirmed {
            self.following.confirm_end(asked);
            if let Timing::Partition(time) = &mut self.timing {
                time.confirm_end(asked, topic);
            }
        }
    }

    /// What the apps that write the topic have published for the input's position.
    pub(crate) fn writers_reached(&mut self, published: Published) {
        if let Timing::Partition(time) = &mut self.timing {
            time.writers_reached(published.watermark);
            let limit = Position::start_of(published.frontier.as_millis(), Position::RESULT);
            // The limit falls when a quiet writer resumes, but not below what was followed already.
            let following = &mut self.following;
            let followed = following.limit.map(|old| old.min(following.frontier));
            following.limit = followed.map(|followed| followed.max(limit));
        }
    }

    /// Producers may have been unable to write until now, so each wait for them begins again.
    pub(crate) fn leader_was_away(&mut self, now: Now) {
        if let Timing::Partition(time) = &mut self.timing {
            time.leader_was_away(now);
            self.following.sightings.clear();
        }
    }

    pub(crate) fn trust_clock(&mut self, now: Now) {
        if let Timing::Partition(time) = &mut self.timing {
            time.trust_clock(now);
        }
    }

    pub(crate) fn raise_watermark(&mut self, watermark: Time) {
        if let Timing::Partition(time) = &mut self.timing {
            time.raise(watermark);
        }
    }

    /// Lets a consumed event move the watermark and the stream time.
    #[inline]
    pub(in crate::task) fn observe_event(&mut self, record: &Record, time: Time, now: Now) {
        if let Timing::Partition(partition) = &mut self.timing {
            partition.observe(time, record.offset.0 >= self.backlog_end, now);
        }
    }

    pub(crate) fn progress(&self, task_watermark: Time) -> Progress {
        if self.is_retry {
            return Progress::start(self.position);
        }
        let mut progress = Progress {
            task_watermark,
            ..Progress::start(self.position)
        };
        match &self.timing {
            Timing::Partition(time) => {
                progress.known = time.known;
                let reached = frontier_at(time.own_watermark(), self.disorder).time_ms;
                if reached > time.known.stream_time.as_millis() {
                    progress.reached = Time::from_millis(reached);
                }
            }
            Timing::Processing(clock) => progress.reached = clock.plus(1),
            Timing::Moved(_) => {}
        }
        progress
    }
}
