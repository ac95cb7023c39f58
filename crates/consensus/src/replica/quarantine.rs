//! What is left of a replica that failed.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::{Consensus, GroupReplica, Released};
use crate::machine::{Machine, Refusal, Role};
use crate::message::PeerMessage;
use crate::{Error, FailureKind};

impl<M: Machine> GroupReplica<M> {
    /// Takes the replica out of its group. Proposed commands may or may not have committed; the
    /// others are refused. Returns the memory that refused commands held, and a leader's message to
    /// its successor.
    pub(crate) fn quarantine(&mut self, error: &Error) -> (Released, Option<PeerMessage>) {
        let mut released = Released::default();
        let Consensus::Running(group) = &self.consensus else {
            return (released, None);
        };
        let step_down_notice = group.step_down_notice().map(|message| PeerMessage {
            group: self.group_id,
            message,
        });
        let (group, replica) = (self.group_id.0, self.id.0);
        if !matches!(error, Error::Stopped) {
            tracing::error!(group, replica, %error, "a replica failed and is quarantined");
        }
        let reason = error.to_string();
        let ended = Consensus::Quarantined {
            log: None,
            failure_kind: error.into(),
            reason: reason.clone(),
        };
        if let Consensus::Running(group) = std::mem::replace(&mut self.consensus, ended)
            && let Consensus::Quarantined { log, .. } = &mut self.consensus
        {
            *log = Some(Box::new(group.into_log()));
        }
        self.drop_messages(&mut released);
        self.blocked = None;
        self.log_copy = None;
        self.unsubmitted = None;
        self.unsynced.clear();
        self.waiters.abandon();
        self.reads.refuse(&self.failed());
        if let Some(change) = self.change.take() {
            change.answer(Err(Refusal::Indefinite.into()));
        }
        for request in self.queue.drain(..) {
            released.add(request.bytes);
            request.reply.refuse(Refusal::Failed {
                reason: reason.clone(),
            });
        }
        self.show_quarantine(matches!(error, Error::Machine { .. }));
        (released, step_down_notice)
    }

    /// Whether it was stopped without having failed.
    pub(crate) fn is_stopped(&self) -> bool {
        matches!(
            self.consensus,
            Consensus::Quarantined {
                failure_kind: FailureKind::Stopped,
                ..
            }
        )
    }

    /// Why commands are refused.
    pub(super) fn failed(&self) -> Refusal {
        let reason = match &self.consensus {
            Consensus::Quarantined { reason, .. } => reason.clone(),
            Consensus::Running(_) => "the replica is about to stop".to_owned(),
        };
        Refusal::Failed { reason }
    }

    /// Notifies the machine. If the machine itself failed, readers see its last published state.
    pub(super) fn show_quarantine(&mut self, is_short: bool) {
        self.role = Role::Quarantined;
        let machine = &mut self.machine;
        let told = catch_unwind(AssertUnwindSafe(|| {
            if is_short {
                machine.stopped_short();
            }
            machine.role_changed(Role::Quarantined);
            machine.publish();
        }));
        if told.is_err() {
            tracing::error!(
                group = self.group_id.0,
                "the machine of a failed replica panicked"
            );
        }
    }
}
