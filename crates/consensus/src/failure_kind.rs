//! Classifies a failure by its effect on the replica's data, which determines the remedy.

use highwater_storage::{Error as StorageError, Scope};

use super::Error;

/// What is wrong with a quarantined replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// Its data is damaged or lost, so it must not vote.
    Damaged,
    /// The disk failed under its log, which takes no more writes.
    LogFailed,
    /// The disk failed under files that all logs share. The data directory accepts no more writes.
    DirectoryFailed,
    /// Its state machine cannot proceed. Its data is intact, and any other replica may fail at the
    /// same place.
    Stuck,
    /// It was stopped.
    Stopped,
}

impl From<&Error> for FailureKind {
    fn from(error: &Error) -> Self {
        match error {
            Error::Damaged { .. } => Self::Damaged,
            Error::LogFailed { .. } => Self::LogFailed,
            Error::DirectoryFailed { .. } => Self::DirectoryFailed,
            Error::Storage(error) => Self::of_storage(error),
            Error::Stopped => Self::Stopped,
            _ => Self::Stuck,
        }
    }
}

impl FailureKind {
    fn of_storage(error: &StorageError) -> Self {
        match error {
            StorageError::Damaged { .. } | StorageError::Corrupt { .. } => Self::Damaged,
            StorageError::Io(_) => Self::LogFailed,
            StorageError::Poisoned { scope, .. } => match scope {
                Scope::Log(_) => Self::LogFailed,
                Scope::Directory => Self::DirectoryFailed,
            },
            _ => Self::Stuck,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ReplicaId;

    #[test]
    fn a_damaged_log_is_told_from_a_failed_disk_and_from_rules_that_do_not_go_on() {
        let replica = ReplicaId(1);
        let reason = String::new;
        let of = |error: Error| FailureKind::from(&error);
        assert_eq!(
            of(Error::Damaged {
                replica,
                reason: reason()
            }),
            FailureKind::Damaged
        );
        let corrupt = StorageError::Corrupt {
            path: reason(),
            reason: reason(),
        };
        assert_eq!(of(corrupt.into()), FailureKind::Damaged);
        let poisoned = |scope| StorageError::Poisoned {
            scope,
            reason: "".into(),
        };
        assert_eq!(
            of(poisoned(Scope::Log(highwater_storage::LogId(1))).into()),
            FailureKind::LogFailed
        );
        assert_eq!(
            of(poisoned(Scope::Directory).into()),
            FailureKind::DirectoryFailed
        );
        assert_eq!(
            of(Error::Machine {
                replica,
                reason: reason()
            }),
            FailureKind::Stuck
        );
    }
}
