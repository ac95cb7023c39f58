//! What can go wrong, in the same terms for both kinds of cluster.

/// The result of an operation of this crate.
pub type Result<T> = std::result::Result<T, Error>;

/// Why an operation failed.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// How a caller can react.
    pub kind: ErrorKind,
    /// The cause, for people.
    pub message: String,
    /// What a person can do about it.
    pub remedy: Option<String>,
}

/// The cases that callers treat differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// Trying again can help. A write may or may not have happened.
    Transient,
    /// The partition does not hold the offset.
    OffsetOutOfRange,
    /// The partition has forgotten the producer id.
    UnknownProducer,
    /// The cluster does not accept a topic config.
    InvalidConfig,
    /// A batch exceeds the topic's `max.message.bytes`.
    TooLarge,
    /// The group has members, so its offsets cannot be set from outside.
    GroupActive,
    /// The copy was [finished](crate::Finish), so the target has its own producers.
    Finished,
    /// The source is not the cluster that the target is a copy of.
    OtherCluster,
    /// The two sides hold other records than the checkpoints say.
    Diverged,
    /// Anything else that trying again does not fix.
    Permanent,
}

impl Error {
    /// An error without a remedy.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self {
            kind,
            message: message.into(),
            remedy: None,
        }
    }

    pub(crate) fn transient(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Transient, message)
    }

    pub(crate) fn permanent(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Permanent, message)
    }

    pub(crate) fn remedy(mut self, remedy: impl Into<String>) -> Self {
        self.remedy = Some(remedy.into());
        self
    }
}
