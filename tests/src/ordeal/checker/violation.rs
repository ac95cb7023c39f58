//! A broken promise.

use std::fmt;

/// What must not happen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rule {
    /// An acknowledged record is not in the log, or not any more.
    Lost,
    /// A record is in the log twice.
    Doubled,
    /// A writer's records are in another order than it sent them.
    Reordered,
    /// A record is not at the offset that its writer or another reader was told.
    Misplaced,
    /// A record was never sent, or was refused.
    Forged,
    /// A reader of committed records got one of an aborted transaction.
    AbortedRead,
    /// Nothing of a committed transaction is there.
    LostTransaction,
    /// A part of a transaction is there.
    TornTransaction,
    /// A position, a high watermark or a committed offset fell.
    WentBack,
    /// A group left out a record.
    Skipped,
    /// A queue delivered a record again after its accept was confirmed.
    Redelivered,
    /// A queue delivered a record while an earlier one of its key was not done.
    Overtaken,
    /// A key of the compacted topic does not have its last value.
    WrongValue,
    /// A result of the app is not that of its input.
    WrongSum,
    /// A reader or the app got an error that it cannot get over.
    ClientFailed,
}

/// A rule, and how it was broken.
#[derive(Clone, Debug)]
pub(crate) struct Violation {
    pub(crate) rule: Rule,
    what: String,
}

impl Rule {
    pub(crate) fn broken(self, what: String) -> Violation {
        Violation { rule: self, what }
    }
}

impl Violation {
    /// Says which group it happened to.
    pub(super) fn of(self, group: &str) -> Self {
        self.rule.broken(format!("group {group}: {}", self.what))
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.rule, self.what)
    }
}
