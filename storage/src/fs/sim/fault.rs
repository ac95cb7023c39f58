//! Faults that a test asks for.

use std::io;

use rustix::io::Errno;

use crate::fs::FsOperation;

/// An error that one operation, or every one from it on, answers.
#[derive(Clone, Debug)]
pub struct Fault {
    operation: FsOperation,
    path_part: String,
    skip: u64,
    error: Errno,
    is_lasting: bool,
}

impl Fault {
    /// The next `operation` on a path that contains `path_part` fails with an error of the disk
    /// (EIO), without effect. Only a failed sync has one: it counts the pages as clean, though
    /// chance decides which of them reached the disk.
    pub fn new(operation: FsOperation, path_part: impl Into<String>) -> Self {
        Self {
            operation,
            path_part: path_part.into(),
            skip: 0,
            error: Errno::IO,
            is_lasting: false,
        }
    }

    /// Lets `count` such operations succeed first.
    #[must_use]
    pub fn after(mut self, count: u64) -> Self {
        self.skip = count;
        self
    }

    /// The error is a full disk.
    #[must_use]
    pub fn no_space(mut self) -> Self {
        self.error = Errno::NOSPC;
        self
    }

    /// The error is that the process has no file handle left.
    #[must_use]
    pub fn no_handles(mut self) -> Self {
        self.error = Errno::MFILE;
        self
    }

    /// The error is that the system has no memory left.
    #[must_use]
    pub fn no_memory(mut self) -> Self {
        self.error = Errno::NOMEM;
        self
    }

    /// The error is that the user lacks the permission.
    #[must_use]
    pub fn denied(mut self) -> Self {
        self.error = Errno::ACCESS;
        self
    }

    /// Every such operation fails from then on, until the faults are cleared.
    #[must_use]
    pub fn lasting(mut self) -> Self {
        self.is_lasting = true;
        self
    }

    fn matches(&self, operation: FsOperation, name: &str) -> bool {
        self.operation == operation && name.contains(&self.path_part)
    }
}

/// The faults still to come.
#[derive(Clone, Debug, Default)]
pub(super) struct Faults(Vec<Fault>);

impl Faults {
    pub(super) fn push(&mut self, fault: Fault) {
        self.0.push(fault);
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    /// The error that this operation is to answer, if any.
    pub(super) fn strike(&mut self, operation: FsOperation, name: &str) -> Option<io::Error> {
        let mut struck = None;
        self.0.retain_mut(|fault| {
            if struck.is_some() || !fault.matches(operation, name) {
                return true;
            }
            if fault.skip > 0 {
                fault.skip -= 1;
                return true;
            }
            struck = Some(match fault.error {
                Errno::IO => io::Error::other("simulated fault of the disk"),
                error => error.into(),
            });
            fault.is_lasting
        });
        struck
    }
}
