//! Starts and applies the [holds](crate::consumer::hold) of Kafka clients.

use std::sync::Arc;

use highwater_consensus::machine::{Decision, Timestamp};

use super::CoordinatorReplica;
use crate::command::{Heartbeat, Response};
use crate::consumer::dialect::Dialect;
use crate::consumer::group::{ConsumerGroup, consumers};
use crate::consumer::hold::TimedHold;
use crate::error::Error;
use crate::group::Kind;

impl CoordinatorReplica {
    /// Decides a heartbeat under its member's hold. Also returns the hold that it starts, if any.
    pub(super) fn decide_under_hold(
        &self,
        heartbeat: Heartbeat,
        now: Timestamp,
    ) -> Result<(Decision<Response>, Option<TimedHold>), Error> {
        if heartbeat.dialect == Dialect::Native {
            return Ok((self.machine.heartbeat(heartbeat, None, now)?, None));
        }
        let member = Arc::clone(&heartbeat.member);
        let at = heartbeat.at;
        let limits = &self.machine.limits;
        let group = self.machine.view(&heartbeat.group);
        let nobody = ConsumerGroup::default();
        let members = group.map_or(&nobody, consumers);
        let has_classic_members =
            group.is_some_and(|it| matches!(it.kind, Kind::Classic(_)) && !it.is_empty());
        let of_join = TimedHold::of_join(members, &heartbeat, limits);
        let of_join = of_join.filter(|_| !has_classic_members);

        let current = of_join.or_else(|| self.sessions.hold(&heartbeat.group, &member));
        let hold = current.and_then(|hold| hold.at(at));
        let decision = self.machine.heartbeat(heartbeat, hold, now)?;
        let (Decision::Propose { response, .. } | Decision::Answer { response, .. }) = &decision;
        let of_response = TimedHold::of_response(members.record(&member), response, at, limits);
        Ok((decision, of_response.or(of_join)))
    }
}
