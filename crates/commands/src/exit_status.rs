//! Exit statuses for scripts; docs/reference/cli.md lists the numbers.

use std::process::ExitCode;

/// A command's outcome, in order of severity. The worst of several wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ExitStatus {
    /// Everything was done.
    Success,
    /// Everything was done, and `diff` found differences or `explain` answered no.
    Different,
    /// Something failed; stderr says what.
    Failure,
    /// The command line was wrong, and nothing was done.
    Misuse,
    /// Ctrl-C interrupted the command.
    Interrupted,
    /// SIGTERM interrupted the command.
    Terminated,
}

impl From<ExitStatus> for ExitCode {
    fn from(status: ExitStatus) -> Self {
        Self::from(u8::from(status))
    }
}

impl From<ExitStatus> for u8 {
    fn from(status: ExitStatus) -> Self {
        match status {
            ExitStatus::Success => 0,
            ExitStatus::Different => 3,
            ExitStatus::Failure => 1,
            ExitStatus::Misuse => 2,
            ExitStatus::Interrupted => 130,
            ExitStatus::Terminated => 143,
        }
    }
}
