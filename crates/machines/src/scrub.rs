//! Scrubbing a log without blocking the caller's thread.

use highwater_proto::task::spawn_blocking;
use highwater_storage::Scrub;

/// Bytes of one step.
const STEP_BYTES: u64 = 1 << 20;

/// Takes one step, and returns the bytes that it read.
///
/// # Errors
/// Why a file cannot be opened.
pub async fn scrub_step(mut scrub: Scrub) -> Result<(Scrub, u64), String> {
    let step = move || scrub.step(STEP_BYTES).map(|bytes| (scrub, bytes));
    match spawn_blocking(step).await {
        Ok(stepped) => stepped.map_err(|error| error.to_string()),
        Err(panic) => Err(panic.to_string()),
    }
}
