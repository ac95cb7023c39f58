//! Whether a leader announces each commit in a message of its own.
//!
//! Those messages and their answers are half of all between brokers, and only a follower with
//! readers is in a hurry. Any other *waives* them in its answers to appends. If all have, they
//! learn of a commit with the next append or heartbeat. Older brokers never waive, and ignore it.

use bytes::Bytes;
use raft::eraftpb::{Message, MessageType};

use super::Group;

/// The context of an answer that waives.
const WAIVER: &[u8] = b"later";

/// Waives in the answers to appends among `messages`, unless the follower `has_readers`.
pub(crate) fn waive_commit_notices(messages: &mut [Message], has_readers: impl Fn() -> bool) {
    for message in messages.iter_mut().filter(|message| is_answer(message)) {
        if message.context.is_empty() && !has_readers() {
            message.context = Bytes::from_static(WAIVER);
        }
    }
}

fn is_answer(message: &Message) -> bool {
    message.get_msg_type() == MessageType::MsgAppendResponse
}

impl Group {
    /// Call it before Raft steps the message, which may commit.
    pub(super) fn hear_waiver(&mut self, message: &Message) {
        if !is_answer(message) {
            return;
        }
        let is_member = |id: u64| self.node.raft.prs().get(id).is_some();
        (self.waivers).retain(|id| *id != message.from && is_member(*id));
        if message.context == WAIVER {
            self.waivers.push(message.from);
        }
        let mut others = self.members.all().filter(|id| *id != self.replica);
        let are_waived = others.all(|id| self.waivers.contains(&id.0));
        self.node.skip_bcast_commit(are_waived);
    }
}
