//! Why a benchmark failed.

use std::error::Error as StdError;

use thiserror::Error;

/// What could not be done, as in `cannot start a producer`, and why.
#[derive(Debug, Error)]
pub enum Error {
    /// A broker refused, or could not be reached.
    #[error("{what}: {source}")]
    Broker {
        /// What could not be done.
        what: String,
        /// The client's error.
        source: Box<highwater_client::Error>,
    },
    /// This machine refused, or there is nothing to measure.
    #[error("{what}: {source}")]
    Local {
        /// What could not be done.
        what: String,
        /// Why.
        source: Box<dyn StdError + Send + Sync>,
    },
}

impl Error {
    pub(crate) fn broker(what: impl Into<String>, source: highwater_client::Error) -> Self {
        Self::Broker {
            what: what.into(),
            source: Box::new(source),
        }
    }

    pub(crate) fn new(
        what: impl Into<String>,
        source: impl Into<Box<dyn StdError + Send + Sync>>,
    ) -> Self {
        Self::Local {
            what: what.into(),
            source: source.into(),
        }
    }
}
