//! Decodes the API's request messages.

use bytes::Bytes;
use highwater_net::access::Caller;
use highwater_operations::{Isolation, Named, PartitionName};
use highwater_proto::{ApiError, Reason, TopicId, v1};
use tonic::Request;

/// The caller, as the gate identified it.
///
/// # Errors
/// `UNKNOWN_SERVER_ERROR` if the gate has not identified one, so that nothing is allowed.
pub(super) fn caller<T>(request: &Request<T>) -> Result<Caller, ApiError> {
    let caller = request.extensions().get::<Caller>().cloned();
    caller.ok_or_else(|| {
        let message = "the call did not pass the broker's gate";
        ApiError::new(Reason::UnknownServerError, message)
    })
}

pub(super) fn invalid(problem: impl Into<String>) -> ApiError {
    ApiError::new(Reason::InvalidRequest, problem)
}

/// The partition that a request names.
///
/// # Errors
/// `INVALID_REQUEST` if the partition is missing or its id is malformed.
pub(super) fn partition(named: Option<&v1::TopicPartition>) -> Named<'_> {
    let named = named.ok_or_else(|| invalid("`partition` is missing: name topic and partition"))?;
    Ok(PartitionName {
        topic: &named.topic,
        topic_id: optional_topic_id(&named.topic_id)?,
        partition: named.partition,
    })
}

/// The partitions that a request lists, each as [`partition`].
pub(super) fn partitions(named: &[v1::TopicPartition]) -> Vec<Named<'_>> {
    named.iter().map(|named| partition(Some(named))).collect()
}

/// A topic id.
///
/// # Errors `INVALID_REQUEST` if it is not 16 bytes.
pub(super) fn topic_id(bytes: &[u8]) -> Result<TopicId, ApiError> {
    TopicId::from_slice(bytes).ok_or_else(|| {
        let length = bytes.len();
        invalid(format!("a topic id has 16 bytes, this one has {length}"))
    })
}

/// A topic id that may be absent.
///
/// # Errors
/// As [`topic_id`].
pub(super) fn optional_topic_id(bytes: &Bytes) -> Result<Option<TopicId>, ApiError> {
    match bytes.is_empty() {
        true => Ok(None),
        false => topic_id(bytes).map(Some),
    }
}

/// The isolation that a request asks for.
///
/// # Errors
/// `INVALID_REQUEST` for an unknown one.
pub(super) fn isolation(isolation: i32) -> Result<Isolation, ApiError> {
    match v1::Isolation::try_from(isolation) {
        Ok(v1::Isolation::Unspecified | v1::Isolation::Committed) => Ok(Isolation::Committed),
        Ok(v1::Isolation::Uncommitted) => Ok(Isolation::Uncommitted),
        Err(_) => Err(invalid(format!(
            "`isolation` is {isolation}, which is not a known value"
        ))),
    }
}
