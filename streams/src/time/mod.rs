//! Points in time, the order of events, watermarks, frontiers and timers.

mod mark;
mod newest;
mod order;
mod partition;
mod timers;
mod writers;

use std::fmt;
use std::ops::{Add, Sub};
use std::time::Duration;

pub(crate) use highwater_streams_plan::order::{OrderKey, Position};
use serde::{Deserialize, Serialize};

pub(crate) use self::mark::{Mark, Senders, frontier_at};
pub(crate) use self::newest::{Around, Neighbours, Newest, STRAGGLER_WAIT, Sightings};
pub(crate) use self::order::{AT_ONCE, OrderKeys, loaded_at, order_at, straggler_at};
pub(crate) use self::partition::{
    Known, Pace, PartitionTime, RECENT, TimeSettings, TopicTime, Wait, Writers,
};
pub(crate) use self::timers::{Expiry, Timers};
pub(crate) use self::writers::{Published, WriterLog};

/// A point in time, in milliseconds since 1970-01-01T00:00Z. Arithmetic saturates.
///
/// It is serialized as that number, and displayed and parsed as in RFC 3339.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Time(i64);

impl Time {
    /// The watermark before the first event.
    pub const MIN: Self = Self(i64::MIN);
    /// The watermark once the input has ended.
    pub const MAX: Self = Self(i64::MAX);

    /// The time `millis` milliseconds after 1970-01-01T00:00Z.
    pub const fn from_millis(millis: i64) -> Self {
        Self(millis)
    }

    /// Milliseconds since 1970-01-01T00:00Z.
    pub const fn as_millis(self) -> i64 {
        self.0
    }

    pub(crate) fn plus(self, millis: i64) -> Self {
        Self(self.0.saturating_add(millis))
    }

    /// This watermark less a grace period. The end of time stays the end.
    pub(crate) fn held_back(self, grace: Duration) -> Self {
        if self == Self::MAX {
            self
        } else {
            self - grace
        }
    }
}

pub(crate) fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}

impl Add<Duration> for Time {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        self.plus(millis(duration))
    }
}

impl Sub<Duration> for Time {
    type Output = Self;

    fn sub(self, duration: Duration) -> Self {
        self.plus(-millis(duration))
    }
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match jiff::Timestamp::from_millisecond(self.0) {
            Ok(timestamp) => write!(f, "{timestamp}"),
            Err(_) => write!(f, "{} ms", self.0),
        }
    }
}

impl fmt::Debug for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::str::FromStr for Time {
    type Err = crate::BoxError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Ok(Self(text.parse::<jiff::Timestamp>()?.as_millisecond()))
    }
}

/// A reading of both clocks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Now {
    pub(crate) wall: Time,
    /// Monotonic, since the app started.
    pub(crate) elapsed: Duration,
}
