//! Decides when a checkpoint is merged as a whole.
//!
//! fjall passes a table down to the next level where that is cheapest. The keys of windows, timers
//! and buffered events ascend, so new tables overlap nothing and go down unmerged, while the one
//! with the deletes spans all that are older, and stays. Nothing would free those entries.

use fjall::{AbstractTree, Keyspace};

/// Each takes one read.
const SAMPLED_TABLES: usize = 32;

/// Whether most of the bytes belong to deleted keys. A table's last key stands for all of its keys.
///
/// The merge writes only the others, so it costs less than the writes that have made it due.
pub(super) fn is_due(keyspace: &Keyspace) -> fjall::Result<bool> {
    let version = keyspace.tree.current_version();
    let merged = version.iter_levels().skip(1);
    let levels = Vec::from_iter(merged.filter(|level| !level.is_empty()));
    // Each merge into the last level frees what it deletes.
    if levels.len() < 2 || keyspace.tree.tombstone_count() == 0 {
        return Ok(false);
    }
    let runs = levels.iter().flat_map(|level| level.iter());
    let tables = Vec::from_iter(runs.flat_map(|run| run.iter()));
    let (mut kept_bytes, mut deleted_bytes) = (0, 0);
    for table in tables.iter().step_by(tables.len().div_ceil(SAMPLED_TABLES)) {
        match keyspace.contains_key(table.metadata.key_range.max())? {
            true => kept_bytes += table.metadata.file_size,
            false => deleted_bytes += table.metadata.file_size,
        }
    }
    Ok(deleted_bytes > kept_bytes)
}
