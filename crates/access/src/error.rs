//! Why a name, a rule or a change is refused.

use highwater_auth::scram::InvalidVerifier;
use highwater_proto::{ApiError, Reason};

/// Bytes of the longest name of a user, a client or a resource.
const MAX_NAME_BYTES: usize = 249;

/// Why a name, a rule or a change is refused. Retrying does not help.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The input is malformed; the text says how.
    #[error("{0}")]
    Invalid(String),
    /// The user does not exist.
    #[error("there is no user `{0}`")]
    UnknownUser(String),
    /// The user has no password for a mechanism that is to be removed.
    #[error("user `{0}` has no password for {1}")]
    UnknownVerifier(String, crate::Mechanism),
    /// The user exists.
    #[error("user `{0}` exists already")]
    UserExists(String),
    /// Another change of the user came between the check of a request and its effect.
    #[error("user `{0}` was changed while this request was under way: log in again, and repeat it")]
    UserChanged(String),
    /// The cluster would hold too much.
    #[error("a cluster holds at most {most} {what}: remove some first")]
    Full {
        /// What is counted.
        what: &'static str,
        /// The limit.
        most: usize,
    },
    /// The change does not fit into one entry of the controller's log.
    #[error("one change adds and removes at most {most} ACLs: change them in several steps")]
    ChangeTooLarge {
        /// The limit.
        most: usize,
    },
}

impl From<InvalidVerifier> for Error {
    fn from(error: InvalidVerifier) -> Self {
        Self::Invalid(error.to_string())
    }
}

impl Error {
    pub(crate) fn invalid(problem: impl Into<String>) -> Self {
        Self::Invalid(problem.into())
    }

    /// The reason returned to clients.
    pub fn reason(&self) -> Reason {
        match self {
            Self::Invalid(_) => Reason::InvalidRequest,
            Self::UnknownUser(_) | Self::UnknownVerifier(..) => Reason::ResourceNotFound,
            Self::UserExists(_) => Reason::DuplicateResource,
            Self::UserChanged(_) => Reason::PolicyViolation,
            Self::Full { .. } | Self::ChangeTooLarge { .. } => Reason::LimitExceeded,
        }
    }
}

impl From<Error> for ApiError {
    fn from(error: Error) -> Self {
        Self::new(error.reason(), error.to_string())
    }
}

/// Checks a name that is stored and shown to people.
pub(crate) fn check_name(what: &str, name: &str) -> Result<(), Error> {
    if (1..=MAX_NAME_BYTES).contains(&name.len()) && !name.chars().any(char::is_control) {
        return Ok(());
    }
    Err(Error::Invalid(format!(
        "{what} must have 1 to {MAX_NAME_BYTES} bytes and no control characters"
    )))
}

/// Unchecked input as it may appear in a message: short, and without control characters.
pub(crate) fn shown(input: &str) -> impl std::fmt::Display {
    input[..input.floor_char_boundary(MAX_NAME_BYTES)].escape_debug()
}
