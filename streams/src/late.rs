//! Events that arrive after their answer was given.

use serde::{Deserialize, Serialize};

use crate::Time;

/// An event that a step left out because its answer had been given.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Late<V> {
    /// The event's value.
    pub value: V,
    /// What it was too late for.
    pub reason: LateReason,
    /// The step's watermark when the event arrived.
    pub watermark: Time,
}

/// What an event was too late for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LateReason {
    /// All its windows had closed, or `sort_by_time` had passed on later events.
    WindowClosed,
    /// Some of its sliding windows had closed. It counts in the others.
    SomeWindowsClosed,
    /// It is older than a join's watermark less the grace period.
    JoinClosed,
    /// A pattern had been matched up to a later time.
    PatternPassed,
    /// It is older than the history of a versioned table.
    HistoryExpired,
}

impl LateReason {
    /// The name in JSON, headers and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::WindowClosed => "window_closed",
            Self::SomeWindowsClosed => "some_windows_closed",
            Self::JoinClosed => "join_closed",
            Self::PatternPassed => "pattern_passed",
            Self::HistoryExpired => "history_expired",
        }
    }
}
