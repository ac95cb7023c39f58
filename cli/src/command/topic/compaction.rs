//! How far the partitions of a compacted topic are cleaned, for `topic describe`.

use highwater_client::protocol::PartitionDescription;
use highwater_terminal::{Table, human_bytes, section};
use serde::Serialize;

/// What the cleaner of a partition's leader says, as JSON.
#[derive(Debug, Serialize)]
pub(super) struct Compaction {
    code: String,
    message: String,
    clean_offset: u64,
    dirty_bytes: u64,
}

impl Compaction {
    pub(super) fn of(partition: &PartitionDescription) -> Option<Self> {
        let status = partition.replica.as_ref()?.compaction.clone()?;
        Some(Self {
            code: status.code,
            message: status.message,
            clean_offset: status.clean_offset,
            dirty_bytes: status.dirty_bytes,
        })
    }
}

/// The section of a description; empty if there is nothing to say.
pub(super) fn text<'a>(partitions: impl Iterator<Item = (u32, &'a Compaction)>) -> String {
    let mut partitions = partitions.peekable();
    if partitions.peek().is_none() {
        return String::new();
    }
    let mut table = Table::new(["PARTITION", "CLEAN BELOW", "DIRTY", "STATE", "DETAIL"]);
    for (number, one) in partitions {
        table.row([
            &number,
            &one.clean_offset,
            &human_bytes(one.dirty_bytes),
            &one.code,
            &one.message,
        ]);
    }
    format!("\n{}{table}", section("COMPACTION"))
}
