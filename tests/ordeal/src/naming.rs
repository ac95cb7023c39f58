//! Whether `cluster health` named the cause of a fault.

use std::fmt;
use std::time::Duration;

use super::operator::Finding;

/// Health names what is wrong by then, which is the rule for partitions that cannot be written.
const NAMED_WITHIN: Duration = Duration::from_secs(10);
/// What was not named by then never is.
const NAMED_AT_ALL: Duration = Duration::from_secs(60);
/// What mends itself is seen by then, or was over before.
const GLIMPSED_WITHIN: Duration = Duration::from_secs(5);

/// What health should say.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cause<'a> {
    /// Any of these.
    pub(super) reasons: &'a [&'a str],
    /// At this broker, if it is one's.
    pub(super) broker: Option<u32>,
    /// Whether it may be over before health is asked.
    pub(super) is_passing: bool,
}

/// What health said.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Named {
    /// The fault leaves nothing to name, or no broker to ask.
    Nothing,
    /// The reason, and how long after the fault.
    As(String, Duration),
    /// A passing cause was not seen.
    Unseen,
    /// A lasting cause was not named.
    Never,
}

impl Cause<'_> {
    /// The verdict on what health said so long after the fault. `None`: ask again.
    pub(super) fn judge(&self, findings: &[Finding], after: Duration) -> Option<Named> {
        let is_it = |finding: &&Finding| {
            self.reasons.contains(&&*finding.reason)
                && (self.broker.is_none() || finding.broker == self.broker)
        };
        match findings.iter().find(is_it) {
            Some(finding) => Some(Named::As(finding.reason.clone(), after)),
            None if self.is_passing => (after > GLIMPSED_WITHIN).then_some(Named::Unseen),
            None => (after > NAMED_AT_ALL).then_some(Named::Never),
        }
    }
}

impl Named {
    pub(super) fn after(&self) -> Option<Duration> {
        match self {
            Self::As(_, after) => Some(*after),
            _ => None,
        }
    }

    pub(super) fn is_late(&self) -> bool {
        self.after().is_some_and(|after| after > NAMED_WITHIN)
    }
}

impl fmt::Display for Named {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let late = if self.is_late() { "LATE: " } else { "" };
        match self {
            Self::Nothing => f.write_str("nothing to name"),
            Self::As(reason, after) => write!(f, "{late}{reason} after {after:.1?}"),
            Self::Unseen => f.write_str("not seen"),
            Self::Never => f.write_str("never named"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FULL: Cause<'_> = Cause {
        reasons: &["DISK_FULL"],
        broker: Some(2),
        is_passing: false,
    };

    fn judge(cause: Cause<'_>, reason: &str, broker: u32, seconds: u64) -> Option<Named> {
        let finding = Finding {
            broker: Some(broker),
            reason: reason.to_owned(),
            message: String::new(),
        };
        cause.judge(&[finding], Duration::from_secs(seconds))
    }

    #[test]
    fn a_cause_is_named_in_time_or_late() {
        assert!(!judge(FULL, "DISK_FULL", 2, 10).unwrap().is_late());
        assert!(judge(FULL, "DISK_FULL", 2, 11).unwrap().is_late());
    }

    #[test]
    fn another_reason_or_broker_does_not_name_it() {
        for (reason, broker) in [("NO_LEADER", 2), ("DISK_FULL", 1)] {
            assert_eq!(judge(FULL, reason, broker, 59), None);
            assert_eq!(judge(FULL, reason, broker, 61), Some(Named::Never));
        }
    }

    #[test]
    fn only_a_passing_cause_may_go_unseen() {
        let passing = Cause {
            is_passing: true,
            ..FULL
        };
        assert_eq!(judge(passing, "NO_LEADER", 2, 6), Some(Named::Unseen));
    }
}
