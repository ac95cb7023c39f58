//! Why the registry refuses a request.

use highwater_proto::{ApiError, Reason};
use highwater_schema::{Compatibility, ERROR_CODE, InvalidSchema, Mode, SchemaId};

/// Why a request is refused. Nothing has changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say it")]
pub enum Error {
    #[error(transparent)]
    Missing(#[from] Missing),
    #[error("{} is soft-deleted already; a permanent deletion removes it", name(subject, *version))]
    SoftDeleted {
        subject: String,
        version: Option<u32>,
    },
    #[error("{} must be soft-deleted before it is deleted permanently", name(subject, *version))]
    NotSoftDeleted {
        subject: String,
        version: Option<u32>,
    },
    #[error(
        "the schema is incompatible with subject {subject:?} at the level {level}: {}",
        problems.join("; ")
    )]
    Incompatible {
        subject: String,
        level: Compatibility,
        problems: Vec<String>,
    },
    #[error("the schema is invalid: {0}")]
    InvalidSchema(String),
    #[error("{0}")]
    InvalidVersion(String),
    #[error("a subject has 1 to {most} bytes, no control characters, and no `:` in front")]
    InvalidSubject { most: usize },
    #[error("the mode is {mode}, {consequence}")]
    WrongMode {
        mode: Mode,
        consequence: &'static str,
    },
    #[error(
        "the mode IMPORT would let ids clash with those of the schemas that are there: delete \
         them, or force it"
    )]
    NotEmpty,
    #[error(
        "{} cannot be deleted, because the schema with the id {by} refers to it: delete that \
         first{}",
        name(subject, Some(*version)),
        if *is_permanent { ", permanently" } else { "" }
    )]
    Referenced {
        subject: String,
        version: u32,
        by: u32,
        is_permanent: bool,
    },
    #[error("{0} names or has named another schema")]
    Taken(String),
    #[error("{what} more than {most}: {remedy}")]
    TooLarge {
        what: &'static str,
        most: usize,
        remedy: &'static str,
    },
    #[error(
        "comparing the schema with the subject's versions takes too long: delete old versions, or \
         choose a level that is not transitive"
    )]
    OutOfTime,
}

/// What does not exist.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say it")]
pub enum Missing {
    #[error("there is no subject {0:?}")]
    Subject(String),
    #[error("subject {0:?} has no version {1}")]
    Version(String, u32),
    #[error("there is no schema with the id {0}")]
    Schema(SchemaId),
    #[error("subject {0:?} does not have this schema")]
    Match(String),
}

fn name(subject: &str, version: Option<u32>) -> String {
    match version {
        Some(version) => format!("version {version} of subject {subject:?}"),
        None => format!("subject {subject:?}"),
    }
}

impl Error {
    /// Its reason, and its code in the REST API.
    fn names(&self) -> (Reason, u32) {
        use Reason::{InvalidRequest, PolicyViolation, ResourceNotFound};
        match self {
            Self::Missing(Missing::Subject(_)) => (ResourceNotFound, 40401),
            Self::Missing(Missing::Version(..)) => (ResourceNotFound, 40402),
            Self::Missing(Missing::Schema(_) | Missing::Match(_)) => (ResourceNotFound, 40403),
            Self::SoftDeleted { version: None, .. } => (ResourceNotFound, 40404),
            Self::NotSoftDeleted { version: None, .. } => (PolicyViolation, 40405),
            Self::SoftDeleted { .. } => (ResourceNotFound, 40406),
            Self::NotSoftDeleted { .. } => (PolicyViolation, 40407),
            Self::Incompatible { .. } => (Reason::IncompatibleSchema, 409),
            Self::InvalidSchema(_) => (Reason::InvalidSchema, 42201),
            Self::InvalidVersion(_) => (InvalidRequest, 42202),
            Self::WrongMode { .. } | Self::NotEmpty => (PolicyViolation, 42205),
            Self::Referenced { .. } => (PolicyViolation, 42206),
            Self::Taken(_) => (Reason::DuplicateResource, 42207),
            Self::InvalidSubject { .. } => (InvalidRequest, 42208),
            Self::TooLarge { .. } | Self::OutOfTime => (Reason::LimitExceeded, 42209),
        }
    }

    /// Its `error_code` in the REST API.
    pub fn code(&self) -> u32 {
        self.names().1
    }
}

impl From<InvalidSchema> for Error {
    fn from(invalid: InvalidSchema) -> Self {
        Self::InvalidSchema(invalid.to_string())
    }
}

impl From<Error> for ApiError {
    fn from(error: Error) -> Self {
        let (reason, code) = error.names();
        let mut message = error.to_string();
        // It travels in a header.
        if message.len() > MAX_MESSAGE_BYTES {
            message.truncate(message.floor_char_boundary(MAX_MESSAGE_BYTES));
            message.push('…');
        }
        Self::new(reason, message).with(ERROR_CODE, code)
    }
}

const MAX_MESSAGE_BYTES: usize = 1500;
