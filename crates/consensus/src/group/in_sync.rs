//! Tracks which followers are in sync with a leader.
//!
//! A voter is in sync if it responded within about an election timeout and has everything that was
//! committed about an election timeout ago. Both are checked every tick. A silent or lagging voter
//! drops out after one to two election timeouts, or immediately if its broker is down. A new leader
//! initially assumes that all voters are in sync. The leader itself always is.

use highwater_storage::RaftIndex;
use raft::StateRole;

use super::Group;
use crate::ReplicaId;
use crate::status::FollowerStatus;

/// A leader's state about its followers, in addition to Raft's own.
#[derive(Debug, Default)]
pub(super) struct Followers {
    term: u64,
    /// For how many ticks each silent member has been silent. Active members are not listed.
    quiet: Vec<(u64, u32)>,
    /// Ticks since `goal` was taken.
    elapsed_ticks: u32,
    /// The commit index at the last sample.
    goal: u64,
    /// The commit index at the previous sample. In-sync followers have reached it.
    reached: u64,
}

impl Followers {
    fn quiet_ticks(&self, id: u64) -> u32 {
        let found = self.quiet.iter().find(|(other, _)| *other == id);
        found.map_or(0, |(_, ticks)| *ticks)
    }
}

impl Group {
    /// Handles a leader's tick. Call it before ticking Raft, which resets the activity flags.
    pub(super) fn tick_followers(&mut self) {
        let raft = &self.node.raft;
        if self.followers.term != raft.term {
            self.followers = Followers {
                term: raft.term,
                ..Followers::default()
            };
        }
        let followers = &mut self.followers;
        let before = std::mem::take(&mut followers.quiet);
        for (id, progress) in raft.prs().iter() {
            if progress.recent_active || *id == self.replica.0 {
                continue;
            }
            let ticks = before.iter().find(|(other, _)| other == id);
            let ticks = ticks.map_or(0, |(_, ticks)| *ticks);
            followers.quiet.push((*id, ticks.saturating_add(1)));
        }
        followers.elapsed_ticks += 1;
        if followers.elapsed_ticks >= self.config.election_ticks {
            followers.elapsed_ticks = 0;
            followers.reached = followers.goal;
            followers.goal = raft.raft_log.committed;
        }
    }

    /// Whether a member keeps up with this leader.
    pub(crate) fn is_in_sync(&self, id: ReplicaId) -> bool {
        if id == self.replica {
            return true;
        }
        let Some(progress) = self.node.raft.prs().get(id.0) else {
            return false;
        };
        if self.is_gone(id) {
            return false;
        }
        if self.followers.term != self.node.raft.term {
            return true;
        }
        self.is_heard(id) && progress.matched >= self.followers.reached
    }

    /// Whether a member responded within about an election timeout. An answer counts at once,
    /// because an idle sole voter gets no further tick.
    fn is_heard(&self, id: ReplicaId) -> bool {
        let progress = self.node.raft.prs().get(id.0);
        progress.is_some_and(|progress| progress.recent_active)
            || self.followers.quiet_ticks(id.0) < self.config.election_ticks
    }

    /// The in-sync voters in order, including this leader; empty on a non-leader.
    pub(crate) fn in_sync(&self) -> Vec<ReplicaId> {
        if self.node.raft.state != StateRole::Leader {
            return Vec::new();
        }
        let voters = self.members.voters.iter().chain(&self.members.outgoing);
        let mut in_sync: Vec<_> = voters.copied().filter(|id| self.is_in_sync(*id)).collect();
        in_sync.sort_unstable();
        in_sync.dedup();
        in_sync
    }

    /// The other members in order, as this leader sees them; empty on a non-leader.
    pub(crate) fn followers(&self) -> Vec<FollowerStatus> {
        let raft = &self.node.raft;
        if raft.state != StateRole::Leader {
            return Vec::new();
        }
        let others = raft.prs().iter().filter(|(id, _)| **id != self.replica.0);
        let mut followers: Vec<_> = others
            .map(|(id, progress)| {
                let replica = ReplicaId(*id);
                FollowerStatus {
                    replica,
                    matched: RaftIndex(progress.matched),
                    is_in_sync: self.is_in_sync(replica),
                    committed: RaftIndex(progress.committed_index),
                    is_learner: self.members.learners.contains(&replica),
                    log_copy: self.log_copy_of(*id),
                }
            })
            .collect();
        followers.sort_unstable_by_key(|follower| follower.replica);
        followers
    }

    /// The number of in-sync voters; in a joint configuration, that of the half with fewer.
    pub(crate) fn in_sync_count(&self) -> usize {
        self.least(|voters| voters.iter().filter(|id| self.is_in_sync(**id)).count())
    }

    /// Whether an in-sync majority has all committed entries, so that commits do not wait for a
    /// lagging member.
    pub(crate) fn moves_without_laggards(&self) -> bool {
        let raft = &self.node.raft;
        let has_all = |id: &&ReplicaId| {
            let progress = raft.prs().get(id.0);
            **id == self.replica
                || progress.is_some_and(|progress| progress.matched >= raft.raft_log.committed)
                    && self.is_in_sync(**id)
        };
        self.least(|voters| voters.iter().filter(has_all).count()) >= self.quorum()
    }

    /// Whether all other members whose brokers are up are known to hold the entry at `index`
    /// durably.
    pub(crate) fn has_everywhere(&self, index: RaftIndex) -> bool {
        let members = self.node.raft.prs().iter();
        let mut others = members.filter(|(id, _)| **id != self.replica.0);
        others.all(|(id, progress)| progress.matched >= index.0 || self.is_gone(ReplicaId(*id)))
    }

    /// The first index that a responsive follower still needs unchanged; 0 while a follower copies
    /// the log. `None` if this replica has no such followers.
    pub(crate) fn needed_by_followers(&self) -> Option<RaftIndex> {
        let answers = |follower: &FollowerStatus| {
            !self.is_gone(follower.replica) && self.is_heard(follower.replica)
        };
        let needed = |follower: FollowerStatus| match follower.log_copy {
            Some(_) => RaftIndex(0),
            None => follower.matched.next(),
        };
        self.followers()
            .into_iter()
            .filter(answers)
            .map(needed)
            .min()
    }

    /// How many voters are known to hold the entry at `index` durably; in a joint configuration, of
    /// the half that has fewer.
    pub(crate) fn holders(&self, index: u64) -> usize {
        let has = |id: &&ReplicaId| {
            let progress = self.node.raft.prs().get(id.0);
            progress.is_some_and(|progress| progress.matched >= index)
        };
        self.least(|voters| voters.iter().filter(has).count())
    }

    /// A lower bound on the number of voters that hold all committed entries.
    pub(crate) fn quorum(&self) -> usize {
        self.least(|voters| voters.len() / 2 + 1)
    }

    /// The last index that this leader has on its own disk.
    pub(crate) fn own_synced(&self) -> u64 {
        let own = self.node.raft.prs().get(self.replica.0);
        own.map_or(0, |progress| progress.matched)
    }

    fn least(&self, count: impl Fn(&[ReplicaId]) -> usize) -> usize {
        let coming = count(&self.members.voters);
        if self.members.outgoing.is_empty() {
            coming
        } else {
            coming.min(count(&self.members.outgoing))
        }
    }
}
