//! Limits on what one request may hold.

use highwater_proto::{ApiError, Reason};

/// Refuses a request with more of `what` than the setting `limit` allows.
///
/// # Errors
/// `LIMIT_EXCEEDED`.
pub fn within(count: usize, what: &str, limit: &'static str, most: usize) -> Result<(), ApiError> {
    if count <= most {
        return Ok(());
    }
    let message = format!("the request holds {count} {what}, {limit} allows {most}");
    let error = ApiError::new(Reason::LimitExceeded, message);
    Err(error.with("limit", limit).with("most", most))
}
