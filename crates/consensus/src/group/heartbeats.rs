//! When a leader sends heartbeats.
//!
//! An append does the work of a heartbeat: it holds off elections and carries the commit index, and
//! its answer shows that the follower is there. So the interval between heartbeats starts again
//! when all followers have acknowledged a new entry. After the last append of a burst, the next
//! heartbeat is still at most one interval away, and tells the followers of its commit.

use super::Group;

/// A leader's heartbeat timer. Raft's own timer cannot be reset, so Raft makes heartbeats at each
/// tick, and this timer decides which of them are sent.
#[derive(Debug, Default)]
pub(super) struct HeartbeatTimer {
    /// Ticks since the last heartbeat, or since the last append that all followers acknowledged.
    elapsed_ticks: u32,
    /// The last index of the leader's log at the previous tick.
    previous_last_index: u64,
}

impl Group {
    /// Ticks Raft on a leader, and keeps its heartbeats only if they are due.
    pub(super) fn tick_leader(&mut self) {
        let is_due = self.is_heartbeat_due();
        let earlier_messages = self.node.raft.msgs.len();
        self.node.tick();
        if !is_due {
            // A leader's tick makes no other messages.
            self.node.raft.msgs.truncate(earlier_messages);
        }
    }

    fn is_heartbeat_due(&mut self) -> bool {
        let raft = &self.node.raft;
        let timer = &mut self.heartbeat_timer;
        let mut followers = raft.prs().iter().filter(|(id, _)| **id != raft.id);
        let have_new_entry = followers.all(|(_, it)| it.matched > timer.previous_last_index);
        // Only a heartbeat confirms a read, so a lost one must be repeated in time.
        if have_new_entry && raft.pending_read_count() == 0 {
            timer.elapsed_ticks = 0;
        }
        timer.previous_last_index = raft.raft_log.last_index();
        timer.elapsed_ticks += 1;
        if timer.elapsed_ticks < self.config.heartbeat_ticks {
            return false;
        }
        timer.elapsed_ticks = 0;
        true
    }
}
