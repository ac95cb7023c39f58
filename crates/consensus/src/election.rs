//! The election timer.

use highwater_storage::SplitMix64;
use raft::{Raft, StateRole};

use super::config::Config;
use super::storage::LogStorage;

/// Ticks between the staggered campaigns of voters whose leader is known to be down. Simultaneous
/// campaigns would split the vote and cost an election timeout.
const TURN_TICKS: u32 = 3;
/// Staggered attempts before the normal timeout applies again. An attempt can fail because a voter
/// does not yet know that the leader is down.
const HURRIED_ATTEMPTS: u32 = 4;

/// Counts a replica's ticks up to its election timeout plus a jitter of its own.
///
/// Raft's own counter (`election_elapsed`) runs past the timeout during the jitter, so a replica
/// with a longer timeout still grants its vote to one with a shorter timeout.
pub(super) struct ElectionClock {
    election_ticks: u32,
    jitter_ticks: u32,
    limit_ticks: u32,
    random: SplitMix64,
    /// The term, role and leader that the present limit was drawn for.
    seen: Option<(u64, StateRole, u64)>,
    /// Set from the loss of a leader, or a new group's first campaign, until a leader is known.
    hurry: Option<Hurry>,
}

/// It is known that there is no leader.
#[derive(Clone, Copy)]
struct Hurry {
    /// How many other voters campaign before.
    turn: u32,
    attempts_left: u32,
}

impl ElectionClock {
    pub(super) fn new(config: &Config, seed: u64) -> Self {
        let mut clock = Self {
            election_ticks: config.election_ticks,
            jitter_ticks: config.election_jitter_ticks,
            limit_ticks: 0,
            random: SplitMix64::new(seed),
            seen: None,
            hurry: None,
        };
        clock.draw();
        clock
    }

    /// Ticks a non-leader. Returns true if the timeout has expired and Raft must get the tick.
    pub(super) fn tick(&mut self, raft: &mut Raft<LogStorage>) -> bool {
        if raft.election_elapsed + 1 < self.limit_ticks as usize {
            raft.election_elapsed += 1;
            return false;
        }
        // Draw a new timeout whatever the outcome.
        self.seen = None;
        true
    }

    /// Draws a new timeout after a change of term, role or leader, or after a campaign.
    pub(super) fn observe(&mut self, raft: &mut Raft<LogStorage>) {
        let now = (raft.term, raft.state, raft.leader_id);
        if self.seen.replace(now) == Some(now) {
            return;
        }
        if raft.leader_id != raft::INVALID_ID {
            self.hurry = None;
        }
        self.draw();
        let campaigns = matches!(raft.state, StateRole::PreCandidate | StateRole::Candidate);
        if let Some(hurry) = &mut self.hurry
            && campaigns
            && hurry.attempts_left > 0
        {
            hurry.attempts_left -= 1;
            let ticks = (hurry.turn + 1) * TURN_TICKS;
            self.wait(raft, ticks);
        }
    }

    /// Schedules a staggered campaign, because there is no leader. The first replica campaigns at
    /// the next tick.
    pub(super) fn hurry(&mut self, raft: &mut Raft<LogStorage>, turn: u32) {
        self.seen = Some((raft.term, raft.state, raft.leader_id));
        self.hurry = Some(Hurry {
            turn,
            attempts_left: HURRIED_ATTEMPTS,
        });
        self.wait(raft, 1 + turn * TURN_TICKS);
    }

    /// Handles a pre-vote request. An up-to-date candidate gets time to win. Any other will not get
    /// this replica's vote, so this replica campaigns next.
    pub(super) fn asked(&mut self, raft: &mut Raft<LogStorage>, has_all: bool) {
        if self.hurry.is_some() && raft.state == StateRole::Follower {
            self.wait(raft, if has_all { TURN_TICKS } else { 1 });
        }
    }

    /// Sets the timeout to expire in `ticks` ticks.
    fn wait(&mut self, raft: &mut Raft<LogStorage>, ticks: u32) {
        raft.election_elapsed = self.election_ticks as usize - 1;
        self.limit_ticks = self.election_ticks - 1 + ticks;
    }

    fn draw(&mut self) {
        self.limit_ticks = self.election_ticks + self.random.below(self.jitter_ticks);
    }
}
