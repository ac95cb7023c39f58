//! How far the app has read, so that a quiet partition need not hold the others back.
//!
//! If the app had seen a position one second before it asked a leader for the end of a partition,
//! and has read to that end, then a record that precedes the position can only be a straggler. The
//! rule compares no clock with a timestamp, so it holds for history too.

use std::collections::VecDeque;
use std::time::Duration;

use super::{Position, Time};

/// How long a producer may take to write a record, after a record that it precedes was written,
/// unless the topic states a `max_delay`.
pub(crate) const STRAGGLER_WAIT: Duration = Duration::from_secs(1);

/// The number of positions that a partition remembers during its wait.
const SIGHTINGS: u32 = 20;

/// The groups that an input topic is related to. A group is the topics that meet at an operator.
#[derive(Clone, Debug, Default)]
pub(crate) struct Neighbours {
    /// The groups that learn from the topic's records.
    pub(crate) member_of: Vec<usize>,
    /// The groups that its frontier may follow.
    pub(crate) for_frontier: Vec<usize>,
    /// The groups that its watermark follows when it is idle or has ended.
    pub(crate) for_watermark: Vec<usize>,
}

/// The greatest position that the app has seen in each group of topics.
#[derive(Default)]
pub(crate) struct Newest(Vec<Position>);

impl Newest {
    pub(crate) fn note(&mut self, topic: &Neighbours, position: Position) {
        for group in topic.member_of.iter().copied() {
            self.0.resize(self.0.len().max(group + 1), Position::MIN);
            self.0[group] = self.0[group].max(position);
        }
    }

    pub(crate) fn around(&self, topic: &Neighbours) -> Around {
        let greatest = |groups: &[usize]| {
            let positions = groups.iter().filter_map(|group| self.0.get(*group));
            positions.copied().max().unwrap_or(Position::MIN)
        };
        Around {
            frontier: greatest(&topic.for_frontier),
            stream_time: Time::from_millis(greatest(&topic.for_watermark).time_ms),
        }
    }
}

/// What one partition may follow.
#[derive(Clone, Copy)]
pub(crate) struct Around {
    pub(crate) frontier: Position,
    pub(crate) stream_time: Time,
}

/// Values that only rise, each with the moment at which it was first seen.
pub(crate) struct Sightings<T> {
    wait: Duration,
    seen: VecDeque<(Duration, T)>,
}

impl<T: Copy + Ord> Sightings<T> {
    pub(crate) fn new(wait: Duration) -> Self {
        Self {
            wait,
            seen: VecDeque::new(),
        }
    }

    /// A value that is left out here is offered again later, so that only delays it.
    pub(crate) fn note(&mut self, value: T, now: Duration) {
        if let Some((last_at, last)) = self.seen.back()
            && (value <= *last || now < last_at.saturating_add(self.wait / SIGHTINGS))
        {
            return;
        }
        if self.seen.len() > 2 * SIGHTINGS as usize {
            self.seen.pop_back();
        }
        self.seen.push_back((now, value));
    }

    /// Takes the greatest value that was seen at least the wait before `asked`.
    pub(crate) fn take_older(&mut self, asked: Duration) -> Option<T> {
        let mut greatest = None;
        while let Some((_, value)) = self
            .seen
            .pop_front_if(|(at, _)| at.saturating_add(self.wait) <= asked)
        {
            greatest = Some(value);
        }
        greatest
    }

    /// Begins each wait again.
    pub(crate) fn clear(&mut self) {
        self.seen.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_counts_only_after_the_wait_and_few_are_kept() {
        let mut sightings = Sightings::new(Duration::from_secs(1));
        for millis in 0..1000 {
            sightings.note(millis, Duration::from_millis(millis));
        }
        assert_eq!(sightings.seen.len(), 20);
        assert_eq!(sightings.take_older(Duration::from_millis(999)), None);
        assert_eq!(sightings.take_older(Duration::from_millis(1520)), Some(500));
    }
}
