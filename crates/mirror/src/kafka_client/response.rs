//! Checks the parts of a response.

use highwater_kafka::ErrorCode;

use crate::{Error, ErrorKind, Result};

/// Fails if `code` is an error. `detail` is the broker's explanation.
pub(super) fn check(code: ErrorCode, detail: Option<&str>) -> Result<()> {
    let kind = match code {
        ErrorCode::None => return Ok(()),
        ErrorCode::OffsetOutOfRange => ErrorKind::OffsetOutOfRange,
        ErrorCode::UnknownProducerId => ErrorKind::UnknownProducer,
        ErrorCode::InvalidConfig | ErrorCode::PolicyViolation => ErrorKind::InvalidConfig,
        ErrorCode::MessageTooLarge => ErrorKind::TooLarge,
        ErrorCode::UnknownMemberId
        | ErrorCode::IllegalGeneration
        | ErrorCode::RebalanceInProgress => ErrorKind::GroupActive,
        ErrorCode::TopicAlreadyExists
        | ErrorCode::OutOfOrderSequenceNumber
        | ErrorCode::DuplicateSequenceNumber
        | ErrorCode::BrokerNotAvailable
        | ErrorCode::UnknownServerError => ErrorKind::Transient,
        _ if code.is_retriable() => ErrorKind::Transient,
        _ => ErrorKind::Permanent,
    };
    let message = match detail {
        None | Some("") => format!("Kafka returns {code}"),
        Some(detail) => format!("Kafka returns {code}: {detail}"),
    };
    Err(Error::new(kind, message))
}

/// The result for the one topic or partition that a request named.
pub(super) fn only<T>(mut results: Vec<T>) -> Result<T> {
    let missing = || Error::transient("Kafka's response is empty");
    results.pop().ok_or_else(missing)
}

/// An offset that the broker must know. It is -1 while a new leader does not.
pub(super) fn known_offset(offset: i64) -> Result<u64> {
    u64::try_from(offset).map_err(|_| Error::transient("Kafka's response lacks an offset"))
}
