//! The sessions of the members of share groups, and the publication of their controls.

use std::sync::Arc;

use highwater_consensus::machine::{Decision, Timestamp};

use super::{CoordinatorReplica, renewal};
use crate::command::{Command, HeartbeatKind, Response};
use crate::error::Error;
use crate::heard::{Heard, SoftUpdate};
use crate::share::{Action, Request};

impl CoordinatorReplica {
    pub(super) fn share_request(
        &self,
        request: Box<Request>,
        now: Timestamp,
        heard: &mut Heard,
    ) -> Result<Decision<Response>, Error> {
        self.note_time(request.at, heard);
        let session = session_after(&request);
        let decision = self.machine.decide(Command::Share(request), now)?;
        if let Some(session) = session {
            heard.note(session);
        }
        Ok(decision)
    }

    /// Publishes the pending controls of these groups, which need not exist any more.
    pub(super) fn publish_controls<'a>(&self, groups: impl Iterator<Item = &'a Arc<str>>) {
        for id in groups {
            let controls = self.machine.applied_controls(id);
            self.view.controls.publish(id, controls);
        }
    }
}

/// What a request does to its sender's session if it is accepted.
fn session_after(request: &Request) -> Option<SoftUpdate> {
    let Action::Heartbeat(beat) = &request.action else {
        return None;
    };
    let (group, member) = (&request.group, &beat.member);
    Some(match beat.presence {
        HeartbeatKind::Leave => SoftUpdate::MemberLeft {
            group: Arc::clone(group),
            member: Arc::clone(&member.id),
        },
        _ => renewal(group, &member.id, request.at, member.session_timeout_ms),
    })
}
