//! Errors that are final.
//!
//! After a failed write or sync, the kernel may hold pages that it considers clean but that are not
//! on disk. No later operation can detect that, so none counts as a success: the first error stays
//! until the process ends.

use std::sync::{Arc, OnceLock};

use crate::error::{Error, Result, Scope};

/// The first fatal error of a log or directory, if any.
#[derive(Debug, Default)]
pub(crate) struct Poison(OnceLock<Arc<str>>);

impl Poison {
    /// Records a fatal error; the first one is kept. Returns the error that every later call
    /// returns.
    pub(crate) fn set(&self, scope: Scope, error: &dyn std::fmt::Display) -> Error {
        let reason = self.0.get_or_init(|| {
            let reason = error.to_string();
            tracing::error!(%scope, %reason, "a write failed: no more writes are accepted");
            reason.into()
        });
        Error::Poisoned {
            scope,
            reason: Arc::clone(reason),
        }
    }

    /// # Errors
    /// [`Error::Poisoned`] after a fatal error.
    pub(crate) fn check(&self, scope: Scope) -> Result<()> {
        match self.reason() {
            Some(reason) => Err(Error::Poisoned { scope, reason }),
            None => Ok(()),
        }
    }

    /// The first final error.
    pub(crate) fn reason(&self) -> Option<Arc<str>> {
        self.0.get().cloned()
    }
}
