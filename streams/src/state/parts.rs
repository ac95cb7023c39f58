//! Splits a state entry that is too large for one record.
//!
//! A value of exactly `PART_BYTES` continues under the key `/part/<number>/<key>`, from number 1.

use std::borrow::Cow;

use highwater_streams_plan::state_log::{PART_BYTES, part_key};

use super::Store;
use crate::BoxError;
use crate::error::Result;
use crate::task::StateLog;

/// Replaces or deletes a value that had `old_bytes`. That is 0 only if the store has no such entry.
pub(crate) fn write(
    log: &mut StateLog,
    key: &[u8],
    value: Option<&[u8]>,
    old_bytes: usize,
) -> Result<(), BoxError> {
    for number in 0..=old_bytes.max(value.map_or(0, <[u8]>::len)) / PART_BYTES {
        let rest = value.and_then(|value| value.get(number * PART_BYTES..));
        log.write_entry(
            &part_key(key, number),
            rest.map(|rest| &rest[..rest.len().min(PART_BYTES)]),
            old_bytes == 0,
        )?;
    }
    Ok(())
}

/// The whole value, given what is stored under its own key.
pub(crate) fn complete<'a>(store: &Store, key: &[u8], first: &'a [u8]) -> Result<Cow<'a, [u8]>> {
    let (mut value, mut parts) = (Cow::Borrowed(first), 1);
    while value.len() == parts * PART_BYTES {
        value
            .to_mut()
            .extend_from_slice(&store.get(&part_key(key, parts))?.unwrap_or_default());
        parts += 1;
    }
    Ok(value)
}
