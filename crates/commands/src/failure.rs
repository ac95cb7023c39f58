//! Error messages for users: the failure, its cause, and advice.

use std::fmt;

use highwater_client::{Error, Reason};

use crate::exit_status::ExitStatus;

/// A failed command, or the failed part of one.
///
/// Shown as `error: WHAT: WHY`, with one line for each thing to do below it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    what: String,
    why: String,
    remedies: Vec<String>,
    status: ExitStatus,
    cause: Cause,
}

/// What a program can tell of a failure. See [`Error`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cause {
    /// Its stable name.
    pub reason: Reason,
    /// Whether the same can succeed later.
    pub is_retriable: bool,
    /// Whether it certainly had no effect.
    pub is_definite: bool,
}

impl From<Reason> for Cause {
    fn from(reason: Reason) -> Self {
        Self {
            reason,
            is_retriable: reason.is_retriable(),
            is_definite: reason.is_definite(),
        }
    }
}

impl From<&Error> for Cause {
    fn from(error: &Error) -> Self {
        Self {
            reason: error.reason(),
            is_retriable: error.is_retriable(),
            is_definite: error.is_definite(),
        }
    }
}

impl Failure {
    /// `what` could not be done, as in `cannot create topic "flights"`, and `why`.
    pub fn new(what: impl Into<String>, why: impl fmt::Display) -> Self {
        Self {
            what: what.into(),
            why: why.to_string(),
            remedies: Vec::new(),
            status: ExitStatus::Failure,
            cause: Reason::InvalidRequest.into(),
        }
    }

    /// `what` could not be done, because the command line contradicts itself: nothing was tried.
    pub fn misuse(what: impl Into<String>, why: impl fmt::Display) -> Self {
        Self {
            status: ExitStatus::Misuse,
            ..Self::new(what, why)
        }
    }

    /// How the process ends for it.
    pub fn status(&self) -> ExitStatus {
        self.status
    }

    /// Names its cause, which is `INVALID_REQUEST` until then.
    pub fn because(self, cause: impl Into<Cause>) -> Self {
        let cause = cause.into();
        Self { cause, ..self }
    }

    /// Its cause, for programs.
    pub fn cause(&self) -> Cause {
        self.cause
    }

    /// What failed and why, without the remedies.
    pub fn message(&self) -> String {
        format!("{}: {}", self.what, self.why)
    }

    /// What to do.
    pub fn remedies(&self) -> &[String] {
        &self.remedies
    }

    /// Adds a line that says what to do.
    pub fn remedy(mut self, remedy: impl Into<String>) -> Self {
        self.remedies.push(remedy.into());
        self
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "error: {}", self.message())?;
        for remedy in &self.remedies {
            write!(f, "\n  {remedy}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_says_what_why_and_what_to_do() {
        let failure = Failure::new("cannot reach a broker", "connection refused")
            .remedy("start one: highwater dev")
            .remedy("or name one: --brokers HOST:PORT");
        assert_eq!(
            failure.to_string(),
            "error: cannot reach a broker: connection refused\n  start one: highwater dev\n  \
             or name one: --brokers HOST:PORT"
        );
    }
}
