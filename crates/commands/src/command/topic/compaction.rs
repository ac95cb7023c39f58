//! How far the partitions of a compacted topic are cleaned, for `topic describe`.

use highwater_client::CompactionStatus;
use highwater_terminal::{Table, human_bytes, section};

/// The section of a description; empty if there is nothing to say.
pub(super) fn text<'a>(partitions: impl Iterator<Item = (u32, &'a CompactionStatus)>) -> String {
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
