//! The kinds of windows, and their results.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::calendar::{Period, Periods};
use crate::Time;
use crate::time::millis;

/// Each event is added to each of its sliding windows.
const MAX_WINDOWS_PER_EVENT: i64 = 10_000;

/// The result of a window. Its event has the time `end` less one millisecond.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Windowed<A> {
    /// The first moment in the window.
    pub start: Time,
    /// The first moment after the window.
    pub end: Time,
    /// The aggregate of its events.
    pub value: A,
    /// False for the provisional results of [`Windows::early`] and [`Windows::allowed_lateness`].
    pub is_final: bool,
}

/// Windows of one size that follow each other without gaps.
pub enum Tumbling {}

impl Tumbling {
    /// Windows of `size`, aligned to 1970-01-01T00:00Z.
    pub fn of(size: Duration) -> Windows {
        Sliding::of(size, size)
    }
}

/// Overlapping windows of one size, also called hopping windows.
pub enum Sliding {}

impl Sliding {
    /// Windows of `size`, of which one begins `every` so often. An event counts in each window that
    /// holds it.
    pub fn of(size: Duration, every: Duration) -> Windows {
        Windows::new(Shape::Fixed {
            size_ms: millis(size),
            every_ms: millis(every),
        })
    }
}

/// Windows that last as long as a key's events keep coming.
pub enum Session {}

impl Session {
    /// Events less than `gap` apart form one session, which ends `gap` after the last of them.
    pub fn with_gap(gap: Duration) -> Windows {
        Windows::new(Shape::Session {
            gap_ms: millis(gap),
        })
    }
}

/// Windows that begin at midnight in a time zone, so that a day may have 23 or 25 hours.
///
/// A zone is a name of the system's time zone database, such as `"Europe/Berlin"`, or `"UTC"`.
pub enum Calendar {}

impl Calendar {
    /// A window for each day.
    pub fn days(zone: &str) -> Windows {
        Self::of(Period::Day, zone)
    }

    /// A window for each week, from Monday.
    pub fn weeks(zone: &str) -> Windows {
        Self::of(Period::Week, zone)
    }

    /// A window for each month.
    pub fn months(zone: &str) -> Windows {
        Self::of(Period::Month, zone)
    }

    /// A window for each year.
    pub fn years(zone: &str) -> Windows {
        Self::of(Period::Year, zone)
    }

    fn of(period: Period, zone: &str) -> Windows {
        // `Windows` is `Copy`, and a program makes only a few.
        let zone = zone.to_owned().leak();
        Windows::new(Shape::Calendar { period, zone })
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Shape {
    Calendar { period: Period, zone: &'static str },
    Fixed { size_ms: i64, every_ms: i64 },
    Session { gap_ms: i64 },
}

/// How events are grouped by time. Begin with [`Tumbling`], [`Sliding`], [`Session`] or
/// [`Calendar`].
///
/// A window closes when the watermark reaches its end plus the grace period. It then gives its
/// result once and is forgotten. A window without events gives nothing.
///
/// An event is late if its own watermark has reached that time: the newest time of its partition so
/// far, less the disorder. How far the app has read other partitions does not matter.
#[derive(Clone, Copy, Debug)]
#[must_use]
pub struct Windows {
    pub(super) shape: Shape,
    pub(super) offset_ms: i64,
    pub(super) grace: Duration,
    pub(super) lateness: Duration,
    pub(super) early: Option<Duration>,
}

impl Windows {
    fn new(shape: Shape) -> Self {
        Self {
            shape,
            offset_ms: 0,
            grace: Duration::ZERO,
            lateness: Duration::ZERO,
            early: None,
        }
    }

    /// Keeps windows open this much longer for events behind the watermark.
    pub fn grace(self, grace: Duration) -> Self {
        Self { grace, ..self }
    }

    /// Corrects results. A window gives a provisional result when it would close, another after
    /// each late event, and its final one this much later.
    pub fn allowed_lateness(self, lateness: Duration) -> Self {
        Self { lateness, ..self }
    }

    /// Also gives a provisional result of each changed window at this interval of the clock.
    pub fn early(self, every: Duration) -> Self {
        Self {
            early: Some(every),
            ..self
        }
    }

    /// Shifts tumbling or sliding windows.
    pub fn offset(self, offset: Duration) -> Self {
        Self {
            offset_ms: millis(offset),
            ..self
        }
    }

    /// How long after its end a window takes events.
    pub(super) fn open_for(&self) -> Duration {
        self.grace.saturating_add(self.lateness)
    }

    pub(super) fn has_previews(&self) -> bool {
        self.early.is_some() || !self.lateness.is_zero()
    }

    pub(crate) fn problem(&self) -> Option<String> {
        let problem = match self.shape {
            Shape::Fixed { size_ms: 0, .. }
            | Shape::Fixed { every_ms: 0, .. }
            | Shape::Session { gap_ms: 0 } => "their durations must be at least 1 ms",
            Shape::Fixed { size_ms, every_ms } if every_ms > size_ms => {
                "events between them would be lost; the size is the first argument"
            }
            Shape::Fixed { size_ms, every_ms } if size_ms / every_ms > MAX_WINDOWS_PER_EVENT => {
                "an event would count in more than 10,000 of them"
            }
            Shape::Session { .. } if self.offset_ms != 0 => "sessions cannot have an offset",
            Shape::Calendar { .. } if self.offset_ms != 0 => "these cannot have an offset",
            Shape::Calendar { period, zone } if Periods::new(period, zone).is_err() => {
                "this machine does not know that time zone. Check the name, and install tzdata"
            }
            _ => return None,
        };
        Some(format!("it has {}, but {problem}", self.describe()))
    }

    pub(crate) fn can_merge(&self) -> bool {
        matches!(self.shape, Shape::Session { .. })
    }

    /// This text is stored in the plan, and compared when the app starts.
    pub(super) fn describe(&self) -> String {
        match (self.shape, self.offset_ms) {
            (Shape::Fixed { size_ms, every_ms }, offset_ms) => {
                format!("windows of {size_ms} ms every {every_ms} ms from {offset_ms} ms")
            }
            (Shape::Calendar { period, zone }, _) => format!("{} in {zone}", period.plural()),
            (Shape::Session { gap_ms }, _) => format!("sessions with a gap of {gap_ms} ms"),
        }
    }
}
