//! Pauses the commits of transactions while a point of the backup is taken.
//!
//! Once every coordinator is paused and has completed the commits that were under way, each
//! transaction is either whole in all its partitions and groups, or not committed anywhere. All
//! else goes on: appends, aborts, heartbeats, and commits of offsets outside of transactions.
//!
//! A pause is not replicated. It ends with the leadership, and by itself. Whoever takes the point
//! learns at the end whether it has lasted.

use std::time::Duration;

use highwater_consensus::machine::{Decision, Timestamp};
use highwater_proto::transaction::Outcome;

use super::CoordinatorReplica;
use crate::command::{PointStep, Response};
use crate::heard::{Heard, SoftUpdate};
use crate::transaction::{self, Action};

/// The longest pause. Shorter than a request waits for its coordinator, so clients see no error.
pub const PAUSE_LIMIT: Duration = Duration::from_millis(2_500);

impl CoordinatorReplica {
    pub(super) fn point_step(
        &self,
        step: PointStep,
        now: Timestamp,
        heard: &mut Heard,
    ) -> Decision<Response> {
        let response = match step {
            PointStep::Pause { at } => {
                let since = self.paused_since.unwrap_or(at);
                heard.note(SoftUpdate::Paused(Some(since)));
                let is_quiet = !self.machine.is_committing();
                // The last commit is complete only once that is applied.
                return (self.machine).answer_when_applied(Response::Paused { since, is_quiet });
            }
            PointStep::Capture => Response::Captured(self.machine.offsets_snapshot(now)),
            PointStep::Resume { since } => {
                let has_lasted = self.paused_since == Some(since);
                if has_lasted {
                    heard.note(SoftUpdate::Paused(None));
                }
                Response::Resumed { has_lasted }
            }
        };
        let after = None;
        Decision::Answer { response, after }
    }

    /// Whether a command has to wait for the end of a pause.
    pub(super) fn must_wait(&self, command: &transaction::Command) -> bool {
        self.paused_since.is_some()
            && matches!(command, transaction::Command::Act(_, Action::End(end))
                if end.outcome == Outcome::Commit)
    }

    pub(super) fn set_paused(&mut self, since: Option<Duration>) {
        let since = since.filter(|since| self.time < *since + PAUSE_LIMIT);
        if std::mem::replace(&mut self.paused_since, since).is_some() && since.is_none() {
            self.view.wake_all();
        }
    }
}
