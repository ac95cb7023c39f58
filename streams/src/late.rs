//! Events that arrive after their answer was given.

use serde::{Deserialize, Serialize};

use crate::Time;

/// An event that an operator left out because its answer had been given.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Late<V> {
    /// The event's value.
    pub value: V,
    /// What it was too late for.
    pub reason: LateReason,
    /// The event's own watermark: the newest time of its partition so far, less the disorder. For a
    /// straggler it is the time up to which the operator had closed its results.
    pub watermark: Time,
}

/// What an event was too late for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LateReason {
    /// All its windows had closed, or it reached `sort_by_time` behind its own watermark.
    WindowClosed,
    /// Some of its sliding windows had closed. It counts in the others.
    SomeWindowsClosed,
    /// It is older than its own watermark less the grace period of a join.
    JoinClosed,
    /// It reached a pattern behind its own watermark.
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
