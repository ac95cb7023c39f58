//! Errors, and the status and the JSON of each.

use bytes::Bytes;
use highwater_client::{ApiError, Reason};
use highwater_commands::failure::{Cause, Failure};
use http::header::RETRY_AFTER;
use http::{HeaderValue, StatusCode};
use serde_json::{Value, json};
use tonic::Code;

use crate::answer::{Answer, Document};
use crate::registry;

/// Why a request has failed.
#[derive(Debug)]
pub(crate) struct Error {
    status: StatusCode,
    cause: Cause,
    message: String,
    advice: Vec<String>,
    /// The part of the request that was carried out, as the answer would have it.
    done: Option<Box<Value>>,
    /// The methods that the path has, if the request's is none of them.
    allowed: Option<Box<HeaderValue>>,
    /// Its `error_code`, if it is the schema registry's.
    code: Option<u32>,
}

impl Error {
    pub(crate) fn new(cause: impl Into<Cause>, message: impl Into<String>) -> Self {
        let mut cause: Cause = cause.into();
        // A client of gRPC would look the id up again. Here it is part of the request.
        cause.is_retriable &= cause.reason != Reason::UnknownTopicId;
        Self {
            status: status(cause.reason),
            cause,
            message: message.into(),
            advice: Vec::new(),
            done: None,
            allowed: None,
            code: None,
        }
    }

    /// The request itself is wrong.
    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(Reason::InvalidRequest, message)
    }

    /// `setting` allows no more `things` at once.
    pub(crate) fn busy(things: &str, setting: &str) -> Self {
        let message = format!("too many {things} at once ({setting}): try again shortly");
        Self::new(Reason::Throttled, message)
    }

    pub(crate) fn no_such_path() -> Self {
        let message = "no such path: the console is at /ui/, and /api/v1/openapi.json lists the \
                       paths of the API";
        Self::new(Reason::ResourceNotFound, message)
    }

    pub(crate) fn no_such_method(allowed: &str) -> Self {
        Self {
            status: StatusCode::METHOD_NOT_ALLOWED,
            allowed: HeaderValue::try_from(allowed).ok().map(Box::new),
            ..Self::invalid(format!("this path takes only {allowed}"))
        }
    }

    pub(crate) fn with_status(self, status: StatusCode) -> Self {
        Self { status, ..self }
    }

    pub(crate) fn with_code(self, code: u32) -> Self {
        let code = Some(code);
        Self { code, ..self }
    }

    pub(crate) fn status(&self) -> StatusCode {
        self.status
    }

    pub(crate) fn code(&self) -> Option<u32> {
        self.code
    }

    pub(crate) fn message(&self) -> &str {
        &self.message
    }

    /// The same for a request that may have been carried out in part.
    pub(crate) fn perhaps_done(mut self, is_so: bool) -> Self {
        self.cause.is_definite &= !is_so;
        self
    }

    /// The same for a request that has certainly changed nothing.
    pub(crate) fn without_effect(mut self) -> Self {
        self.cause.is_definite = true;
        self
    }

    /// Adds what was carried out.
    pub(crate) fn after(mut self, done: Value) -> Self {
        if !self.cause.is_definite {
            self.message += "; the rest of the request was carried out, as `done` shows";
        }
        let done = Some(Box::new(done));
        Self { done, ..self }
    }

    pub(crate) fn to_json(&self) -> Value {
        let mut json = json!({
            "reason": self.cause.reason.name(),
            "message": self.message,
            "retriable": self.cause.is_retriable,
            "no_effect": self.cause.is_definite,
            "advice": self.advice,
        });
        if let Some(done) = &self.done {
            json["done"] = (**done).clone();
        }
        json
    }

    pub(crate) fn into_answer(self) -> Answer {
        let answer = Document::new(&self.to_json(), Vec::new()).into_answer(Bytes::from);
        self.answer_with(answer)
    }

    /// Gives an answer its status and headers.
    pub(crate) fn answer_with(self, mut answer: Answer) -> Answer {
        *answer.status_mut() = self.status;
        if matches!(self.status.as_u16(), 429 | 503) {
            answer.headers_mut().insert(RETRY_AFTER, 1.into());
        }
        if let Some(allowed) = self.allowed {
            answer.headers_mut().insert(http::header::ALLOW, *allowed);
        }
        answer
    }
}

impl From<ApiError> for Error {
    fn from(error: ApiError) -> Self {
        Self::new(error.reason, error.message)
    }
}

impl From<highwater_client::Error> for Error {
    fn from(error: highwater_client::Error) -> Self {
        Self {
            code: registry::code_of(&error),
            ..Self::new(&error, error.to_string())
        }
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        Self {
            advice: failure.remedies().to_vec(),
            ..Self::new(failure.cause(), failure.message())
        }
    }
}

fn status(reason: Reason) -> StatusCode {
    match (reason, reason.code()) {
        (Reason::SessionExpired, _) | (_, Code::Unauthenticated) => StatusCode::UNAUTHORIZED,
        (Reason::DiskFull, _) => StatusCode::INSUFFICIENT_STORAGE,
        (Reason::Throttled, _) => StatusCode::TOO_MANY_REQUESTS,
        (Reason::MessageTooLarge, _) => StatusCode::PAYLOAD_TOO_LARGE,
        (_, Code::InvalidArgument | Code::OutOfRange | Code::ResourceExhausted) => {
            StatusCode::BAD_REQUEST
        }
        (_, Code::PermissionDenied) => StatusCode::FORBIDDEN,
        (_, Code::NotFound) => StatusCode::NOT_FOUND,
        (_, Code::AlreadyExists | Code::FailedPrecondition | Code::Aborted) => StatusCode::CONFLICT,
        (_, Code::Unavailable | Code::DeadlineExceeded) => StatusCode::SERVICE_UNAVAILABLE,
        (_, Code::Unimplemented) => StatusCode::NOT_IMPLEMENTED,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}
