//! Two processes with one identity: a static member that comes back without having left, and a
//! member id that was copied.

use std::sync::Arc;
use std::time::Duration;

use highwater_coordinator::{Command, Dialect, Heartbeat, HeartbeatKind, MemberView, Response};
use highwater_net::access::Caller;
use highwater_proto::{ApiError, Reason};

use super::Groups;
use super::connections::Sender;
use crate::coordinators::{LocalCoordinator, unexpected};

impl Groups {
    /// Whether several connections send heartbeats with this member id.
    pub fn is_id_shared(&self, group: &Arc<str>, member: &Arc<str>) -> bool {
        let now = self.coordination.now();
        self.connections.is_shared(group, member, now)
    }

    /// Passes a heartbeat that has just arrived to the coordinator. A static gRPC member that joins
    /// takes the place of its predecessor, if that is gone.
    pub(super) async fn admit(
        &self,
        caller: &Caller,
        place: &LocalCoordinator,
        heartbeat: &Heartbeat,
        bytes: usize,
    ) -> Result<Response, ApiError> {
        let mut response = self.pass_on(place, heartbeat.clone(), bytes).await;
        if heartbeat.dialect != Dialect::Native {
            return response;
        }
        if let Err(error) = &response
            && error.reason == Reason::UnreleasedInstanceId
            && self.release_instance(place, heartbeat, bytes).await?
        {
            response = self.pass_on(place, heartbeat.clone(), bytes).await;
        }
        let response = response?;
        let (group, member) = (&heartbeat.group, &heartbeat.member);
        match (&response, caller.connection()) {
            (
                Response::Member {
                    session_timeout_ms, ..
                },
                Some(connection),
            ) => {
                let now = self.coordination.now();
                let expires_at = now + self.silence_limit(*session_timeout_ms);
                let sender = Sender {
                    connection,
                    expires_at,
                };
                self.connections.heard(group, member, sender, now);
            }
            _ => self.connections.forget(group, member),
        }
        Ok(response)
    }

    /// Sends a temporary leave for the member that holds the instance id of `joining`, if that
    /// member is gone. If it is still alive, its next heartbeat or commit is refused.
    async fn release_instance(
        &self,
        place: &LocalCoordinator,
        joining: &Heartbeat,
        bytes: usize,
    ) -> Result<bool, ApiError> {
        let describe = Command::Describe {
            group: Arc::clone(&joining.group),
            at: self.coordination.now(),
            catalog: self.coordination.catalog(),
        };
        let Response::Group(group) = self.coordinators.ask(place, describe, bytes).await? else {
            return Err(unexpected());
        };
        let mut members = group.members.into_iter();
        let holder = members.find(|member| member.instance == joining.instance);
        let Some(holder) = holder.filter(|holder| self.is_gone(&joining.group, holder)) else {
            return Ok(false);
        };
        self.connections.forget(&joining.group, &holder.id);
        let leave = Heartbeat {
            member: holder.id,
            presence: HeartbeatKind::LeaveForAWhile,
            subscription: None,
            ..joining.clone()
        };
        // After a failure the caller gets the error that the id is in use, and retries.
        Ok(self.pass_on(place, leave, bytes).await.is_ok())
    }

    fn is_gone(&self, group: &Arc<str>, member: &MemberView) -> bool {
        let session = Duration::from_millis(member.session_timeout_ms.into());
        let is_silent = member.clock.as_ref().is_some_and(|clock| {
            let silence = session.saturating_sub(clock.session_ends_in);
            silence >= self.silence_limit(member.session_timeout_ms)
        });
        let now = self.coordination.now();
        is_silent || self.connections.is_closed(group, &member.id, now)
    }

    /// The time after which two heartbeats are missing, with half an interval of grace.
    fn silence_limit(&self, session_timeout_ms: u32) -> Duration {
        Duration::from_millis(self.heartbeat_interval_ms(session_timeout_ms).into()) * 5 / 2
    }
}
