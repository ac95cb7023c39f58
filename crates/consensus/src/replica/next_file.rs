//! Segment files that are created outside the shard's thread.
//!
//! Batches wait for their file before Raft sees them: as commands on a leader, as messages on a
//! follower. So heartbeats, votes and earlier entries go on, and so do all other groups.

use highwater_storage::{FileOrder, FrameKind, Log};
use raft::eraftpb::MessageType;

use super::{Consensus, GroupReplica, Released, TurnContext};
use crate::machine::Machine;
use crate::message::PeerMessage;
use crate::request::ShardOperation;
use crate::{Error, GroupId, entry};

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
    /// How many of `items`, each with batches of these sizes, can be appended now. If none can, the
    /// group is driven again when its file is there.
    pub(super) fn with_room<B: IntoIterator<Item = usize>>(
        &mut self,
        group: GroupId,
        log: &mut Log,
        items: impl Iterator<Item = B> + Clone,
    ) -> usize {
        let preparation = log.prepare_append(items.clone().flatten());
        let new = preparation.order.map(|order| NewFile { group, order });
        self.new_files.extend(new);
        let ends = items.scan(0, |end, batches| {
            *end += batches.into_iter().count();
            Some(*end)
        });
        let fitting = ends.take_while(|end| *end <= preparation.fitting).count();
        // One that is larger than a segment creates the further files itself.
        fitting.max(usize::from(!preparation.is_pending))
    }
}

impl<M: Machine> GroupReplica<M> {
    /// Handles a peer's message, unless it or an earlier one has batches, which need room.
    pub(crate) fn message(
        &mut self,
        message: PeerMessage,
        released: &mut Released,
    ) -> Result<(), Error> {
        if self.messages.is_empty() && batch_bytes(&message).next().is_none() {
            return self.step(message, released);
        }
        self.messages.push_back(message);
        Ok(())
    }

    /// Handles the queued messages that have room. True if it is worth trying the rest once those
    /// are written.
    pub(super) fn step_queued(&mut self, context: &mut TurnContext<'_>) -> Result<bool, Error> {
        if self.messages.is_empty() {
            return Ok(false);
        }
        let count = match &mut self.consensus {
            Consensus::Running(group) if self.blocked.is_none() => {
                let batches = self.messages.iter().map(batch_bytes);
                context.with_room(self.group_id, group.log_mut(), batches)
            }
            // No file would help, and the messages take up the mailbox.
            _ => self.messages.len(),
        };
        for _ in 0..count {
            self.step_at(0, context)?;
        }
        let may_pass = |queued: &PeerMessage| queued.message.msg_type != MessageType::MsgAppend;
        while count == 0
            && let Some(at) = self.messages.iter().position(may_pass)
        {
            self.step_at(at, context)?;
        }
        Ok(count > 0 && !self.messages.is_empty())
    }

    fn step_at(&mut self, at: usize, context: &mut TurnContext<'_>) -> Result<(), Error> {
        let message = self.messages.remove(at);
        message.map_or(Ok(()), |message| self.step(message, &mut context.released))
    }

    pub(super) fn drop_messages(&mut self, released: &mut Released) {
        for message in self.messages.drain(..) {
            released.add(message.bytes());
        }
    }
}

fn batch_bytes(message: &PeerMessage) -> impl Iterator<Item = usize> {
    let entries = message.message.entries.iter();
    let batches = entries.filter(|entry| entry::kind_of(entry) == Some(FrameKind::Batch));
    batches.map(|entry| entry.data.len())
}
