//! Segment files that are created outside the shard's thread. Only the replica that needs one
//! waits for it.

use highwater_storage::{FileOrder, Log};

use super::TurnContext;
use crate::GroupId;
use crate::machine::Machine;
use crate::request::ShardOperation;

/// A segment file to be created outside the shard's thread.
#[derive(Debug)]
pub struct NewFile {
    group: GroupId,
    order: FileOrder,
}

impl NewFile {
    /// Creates it. The operation tells the shard, and must not be lost. Blocks.
    pub fn run<M: Machine>(self) -> ShardOperation<M> {
        self.order.run();
        ShardOperation::FileCreated { group: self.group }
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.order.file_bytes()
    }
}

impl TurnContext<'_> {
    /// Whether batches of these sizes must wait for a file. The group is driven when it is there.
    pub(super) fn awaits_file(
        &mut self,
        group: GroupId,
        log: &mut Log,
        batch_bytes: impl IntoIterator<Item = usize>,
    ) -> bool {
        let preparation = log.prepare_append(batch_bytes);
        let new = preparation.order.map(|order| NewFile { group, order });
        self.new_files.extend(new);
        preparation.must_wait
    }
}
