//! How quotas delay gRPC calls before they begin. Streams of records and changes of topics wait by
//! themselves.

use std::time::Duration;

use highwater_proto::ApiError;

use crate::access::{Caller, QuotaKind, carries_records};

/// Counts a call to the method at `path`, and returns how long it must wait.
///
/// # Errors
/// `THROTTLED` if it cannot wait that long, or if its caller has too many connections.
pub(super) fn delay(caller: &Caller, path: &str) -> Result<Duration, ApiError> {
    // Probes and reflection are free.
    let Some((_, method)) = path
        .strip_prefix("/highwater.v1.")
        .and_then(|rest| rest.split_once('/'))
    else {
        return Ok(Duration::ZERO);
    };
    let connecting = caller.count_new_connection()?;
    // The user is not known before its login, and a quota must not prevent its own removal.
    if matches!(method, "Login" | "AlterQuota") {
        return Ok(connecting);
    }
    caller.count_open_connection()?;
    let own = match method {
        // A delay would cost a member its partitions.
        "Heartbeat" | "CommitOffsets" => {
            caller.count_urgent_request();
            return Ok(connecting);
        }
        _ if carries_records(method) => caller.reserve(QuotaKind::Produce, 0)?,
        "Fetch" | "Search" | "Take" => caller.reserve(QuotaKind::Consume, 0)?,
        _ => Duration::ZERO,
    };
    Ok(caller
        .reserve(QuotaKind::Requests, 1)?
        .max(own)
        .max(connecting))
}
