//! Failed logins: the error that the client gets, and how guessing is slowed down.
//!
//! No user is ever locked out, because an attacker could then lock out any user.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Duration;

use highwater_auth::Malformed;
use highwater_proto::{ApiError, Reason};

/// Every failure is answered this late.
const FAILURE_DELAY: Duration = Duration::from_millis(100);
/// An address with too many failures gets each answer this late. That includes successes, which
/// would otherwise be recognized by their speed.
const PENALTY_DELAY: Duration = Duration::from_secs(1);
const FAILURES_BEFORE_PENALTY: u32 = 20;
const WINDOW_MS: u64 = 60_000;
const MAX_ADDRESSES: usize = 10_000;

/// A login that is refused.
#[derive(Debug)]
pub(super) struct Failure {
    /// For metrics and the audit log. It may reveal more than the client's error does.
    pub(super) cause: &'static str,
    /// Which check failed, where the cause leaves that open.
    pub(super) check: Option<String>,
    pub(super) user: Option<String>,
    pub(super) error: Box<ApiError>,
}

impl Failure {
    pub(super) fn new(cause: &'static str, message: impl ToString) -> Self {
        let error = ApiError::new(Reason::AuthenticationFailed, message.to_string());
        Self {
            cause,
            check: None,
            user: None,
            error: Box::new(error),
        }
    }

    /// A failure of the broker, after which the same credential may succeed.
    pub(super) fn temporary(cause: &'static str, reason: Reason, message: &str) -> Self {
        let error = ApiError::new(reason, message);
        Self {
            cause,
            check: None,
            user: None,
            error: Box::new(error),
        }
    }

    pub(super) fn of_user(self, user: &str) -> Self {
        Self {
            user: Some(user.to_owned()),
            ..self
        }
    }
}

impl From<Malformed> for Failure {
    fn from(problem: Malformed) -> Self {
        Self::new("malformed", problem)
    }
}

/// The failures of each address in the current minute.
#[derive(Debug, Default)]
pub(super) struct Penalties {
    window_start_ms: u64,
    failures: HashMap<IpAddr, u32>,
}

impl Penalties {
    /// Counts an attempt, and returns how long its answer must wait.
    pub(super) fn attempt(&mut self, from: IpAddr, failed: bool, now_ms: u64) -> Option<Duration> {
        if now_ms.saturating_sub(self.window_start_ms) >= WINDOW_MS {
            self.window_start_ms = now_ms;
            self.failures.clear();
        }
        let before = self.failures.get(&from).copied().unwrap_or(0);
        if before >= FAILURES_BEFORE_PENALTY {
            return Some(PENALTY_DELAY);
        }
        if failed && (before > 0 || self.failures.len() < MAX_ADDRESSES) {
            self.failures.insert(from, before + 1);
        }
        failed.then_some(FAILURE_DELAY)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_address_that_guesses_is_slowed_down_and_only_for_a_minute() {
        let (guesser, other) = ([10, 0, 0, 1].into(), [10, 0, 0, 2].into());
        let mut penalties = Penalties::default();
        for _ in 0..FAILURES_BEFORE_PENALTY {
            assert_eq!(penalties.attempt(guesser, true, 0), Some(FAILURE_DELAY));
        }
        assert_eq!(penalties.attempt(guesser, false, 1), Some(PENALTY_DELAY));
        assert_eq!(penalties.attempt(other, false, 1), None);
        assert_eq!(penalties.attempt(guesser, false, WINDOW_MS), None);
    }
}
