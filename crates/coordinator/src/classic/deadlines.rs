//! The deadlines after which a classic rebalance stops waiting for members.
//!
//! Like sessions, deadlines are measured on the monotonic clock of the coordinator's Raft leader
//! and are not replicated. A new leader restarts them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::group::{ClassicGroup, Phase};

/// Maximum groups that time out per tick, to keep the log entry small.
const DUE_AT_ONCE: usize = 256;

/// The deadlines of the groups that wait for joins or syncs.
#[derive(Debug)]
pub(crate) struct Deadlines {
    initial_delay: Duration,
    waits: BTreeMap<Arc<str>, Wait>,
}

#[derive(Debug)]
struct Wait {
    /// The generation, and whether the wait is for joins.
    step: (i32, bool),
    began: Duration,
    ends: Duration,
    /// To notice a new member, which extends the initial delay.
    members: usize,
}

impl Deadlines {
    pub(crate) fn new(initial_delay_ms: u32) -> Self {
        Self {
            initial_delay: Duration::from_millis(u64::from(initial_delay_ms)),
            waits: BTreeMap::new(),
        }
    }

    pub(crate) fn clear(&mut self) {
        self.waits.clear();
    }

    /// Starts, moves or ends the deadline of a group that may have changed.
    pub(crate) fn follow(&mut self, id: &Arc<str>, group: Option<&ClassicGroup>, now: Duration) {
        let before = self.waits.remove(id);
        let waits =
            |group: &&ClassicGroup| group.phase().is_joining() || group.awaited().next().is_some();
        let Some(group) = group.filter(waits) else {
            return;
        };
        let step = (group.generation.id, group.phase().is_joining());
        let before = before.filter(|wait| wait.step == step);
        let began = before.as_ref().map_or(now, |wait| wait.began);
        let timeouts = group.profiles().map(|member| member.rebalance_timeout_ms);
        let mut ends = began + Duration::from_millis(timeouts.max().map_or(0, u64::from));
        let members = group.members.len();
        if group.phase() == Phase::Gathering {
            let unchanged = before.filter(|wait| members <= wait.members);
            ends = ends.min(unchanged.map_or(now + self.initial_delay, |wait| wait.ends));
        }
        let wait = Wait {
            step,
            began,
            ends,
            members,
        };
        self.waits.insert(Arc::clone(id), wait);
    }

    /// Restarts a group's deadline.
    pub(crate) fn restart(&mut self, id: &Arc<str>, group: Option<&ClassicGroup>, now: Duration) {
        self.waits.remove(id);
        self.follow(id, group, now);
    }

    /// The groups whose deadline has passed.
    pub(crate) fn due(&self, now: Duration) -> Vec<Arc<str>> {
        let due = self.waits.iter().filter(|(_, wait)| wait.ends <= now);
        due.map(|(id, _)| Arc::clone(id))
            .take(DUE_AT_ONCE)
            .collect()
    }

    /// The time left until a group's deadline.
    pub(crate) fn left(&self, id: &str, now: Duration) -> Option<Duration> {
        Some(self.waits.get(id)?.ends.saturating_sub(now))
    }
}
