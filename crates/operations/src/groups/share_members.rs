//! The members of share groups.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_cluster::api_error;
use highwater_controller::Feature;
use highwater_coordinator::share::{self, Action, Answer, Standing};
use highwater_coordinator::{
    self as coordinator, Command, Epoch, GroupKind, GroupView, HeartbeatKind, PendingControl,
    Response,
};
use highwater_net::access::{Caller, Permission, Resource};
use highwater_proto::queue;
use highwater_proto::{ApiError, TopicId, TopicIdPartition, boxed};
use tokio::time::Instant;

use super::{Groups, allowed, end_of_wait, intake};
use crate::coordinators::{LocalCoordinator, unexpected};

/// The longest that a join waits for partitions to confirm their controls.
const JOIN_WAIT: Duration = Duration::from_secs(1);
/// The shortest heartbeat interval while a queue is being opened.
const OPENING_INTERVAL_MS: u32 = 50;

/// The protocol of a request about a share group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareDialect {
    /// gRPC. A group that it founds is native, and a refused item fails its whole request.
    Native,
    /// Kafka's. Each item has a result of its own.
    Kafka,
}

/// The heartbeat of a member of a share group.
#[derive(Clone, Debug)]
pub struct ShareHeartbeat<'a> {
    pub group: &'a str,
    pub member: &'a str,
    /// The last epoch it received; 0 to join, -1 to leave.
    pub epoch: i64,
    /// Read when it joins, like `rack`. Both may be empty.
    pub client_id: &'a str,
    pub rack: &'a str,
    /// `None`: the same as before.
    pub topics: Option<BTreeSet<String>>,
    pub dialect: ShareDialect,
}

/// The response to a [`ShareHeartbeat`].
#[derive(Clone, Debug)]
pub struct ShareMembership {
    /// The member's new epoch; -1 if it left.
    pub epoch: i64,
    /// When to send the next heartbeat; 0 if it left.
    pub heartbeat_interval_ms: u32,
    /// The partitions to take records from, in order; `None`: unchanged.
    pub assignment: Option<Vec<TopicIdPartition>>,
}

impl Groups {
    /// Handles a heartbeat. A join waits briefly for the group's queues, so that its answer mostly
    /// has the whole assignment.
    ///
    /// # Errors
    /// The request is invalid or names a topic that the caller may not read, a broker is too old
    /// for share groups, or the coordinator rejects it.
    #[boxed]
    pub async fn share_heartbeat<'a>(
        &'a self,
        caller: &Caller,
        beat: ShareHeartbeat<'a>,
    ) -> Result<ShareMembership, ApiError> {
        let (group, member) = (allowed(caller, beat.group, Permission::Read)?, beat.member);
        if beat.epoch == 0 {
            // A broker that was away may lack the config that says where new queues begin.
            Box::pin(self.coordinators.controller.catch_up()).await;
        }
        let heartbeat = self.checked_heartbeat(caller, beat)?;
        self.owners.check(caller, &group, member)?;
        let session_timeout_ms = heartbeat.member.session_timeout_ms;
        let usual_ms = (heartbeat.config.heartbeat_interval_ms).min(session_timeout_ms / 3);
        let place = self.coordinators.place_of(&group).await?;
        let answer = match heartbeat.presence {
            HeartbeatKind::Join => {
                Box::pin(self.join_share_group(caller, &place, &group, heartbeat)).await?
            }
            _ => {
                let action = Action::Heartbeat(heartbeat);
                self.ask_share_group(&place, &group, action).await?
            }
        };
        let Answer::Member(standing) = answer else {
            return Ok(ShareMembership {
                epoch: -1,
                heartbeat_interval_ms: 0,
                assignment: None,
            });
        };
        self.owners.heard(caller, &group, member);
        Ok(ShareMembership {
            epoch: i64::try_from(standing.epoch.0).unwrap_or(i64::MAX),
            heartbeat_interval_ms: interval_ms(usual_ms, standing.opening_for_ms),
            assignment: standing.assignment,
        })
    }

    fn checked_heartbeat(
        &self,
        caller: &Caller,
        beat: ShareHeartbeat<'_>,
    ) -> Result<share::Heartbeat, ApiError> {
        let presence = match beat.epoch {
            0 => HeartbeatKind::Join,
            -1 => HeartbeatKind::Leave,
            epoch => HeartbeatKind::Stay(Epoch(u64::try_from(epoch).map_err(|_| {
                intake::invalid(
                    "`member_epoch` is 0 to join, -1 to leave, or the epoch of the last response",
                )
            })?)),
        };
        intake::check_labels(beat.client_id, beat.rack)?;
        let (limits, names_topics) = (self.config(), beat.topics.is_some());
        let topics = beat.topics.unwrap_or_default();
        intake::check_topics(&topics, limits)?;
        if presence == HeartbeatKind::Join && topics.is_empty() {
            return Err(intake::invalid("a member that joins must name its topics"));
        }
        for topic in &topics {
            caller.may(Permission::Read, Resource::Topic(topic))?;
        }
        let image = self.coordinators.partitions.cluster.image();
        let config = image.share_config(beat.group);
        let (least, most) = (limits.min_session_timeout_ms, limits.max_session_timeout_ms);
        Ok(share::Heartbeat {
            member: share::Member {
                id: intake::member_id(beat.member)?,
                client_id: beat.client_id.to_owned(),
                client_host: intake::client_host(caller),
                rack: (!beat.rack.is_empty()).then(|| beat.rack.to_owned()),
                session_timeout_ms: config.session_timeout_ms.clamp(least, most),
                topics,
                is_spread: beat.dialect == ShareDialect::Kafka
                    && image.has_feature(Feature::SafeDefaults),
            },
            presence,
            names_topics,
            is_native: beat.dialect == ShareDialect::Native,
            config,
        })
    }

    async fn join_share_group(
        &self,
        caller: &Caller,
        place: &LocalCoordinator,
        group: &Arc<str>,
        heartbeat: share::Heartbeat,
    ) -> Result<Answer, ApiError> {
        let session = Duration::from_millis(heartbeat.member.session_timeout_ms.into());
        let by = end_of_wait(caller, JOIN_WAIT.min(session / 3));
        // However these waits end, the coordinator decides what follows.
        let holds_up = |it: &PendingControl| !matches!(it.control.action, queue::Action::Open(_));
        self.await_controls(place, group, by, holds_up).await;
        let join = Action::Heartbeat(heartbeat);
        let answer = self.ask_share_group(place, group, join.clone()).await?;
        let Answer::Member(Standing {
            opening_for_ms: Some(_),
            ..
        }) = answer
        else {
            return Ok(answer);
        };
        self.await_controls(place, group, by, |_| true).await;
        self.ask_share_group(place, group, join).await
    }

    /// The ids of a group and of a member that is to take its records.
    ///
    /// # Errors
    /// One is invalid, or the caller may not read the group.
    pub fn share_member(
        caller: &Caller,
        group: &str,
        member: &str,
    ) -> Result<(Arc<str>, Arc<str>), ApiError> {
        let group = allowed(caller, group, Permission::Read)?;
        Ok((group, intake::member_id(member)?))
    }

    /// A share group with all of its members.
    ///
    /// # Errors
    /// As [`describe`](Self::describe); `GROUP_ID_NOT_FOUND` for a group of another kind.
    #[boxed]
    pub async fn describe_share_group(
        &self,
        caller: &Caller,
        group: &str,
    ) -> Result<GroupView, ApiError> {
        let described = self.describe(caller, group).await?;
        check_kind(&described).map(|()| described)
    }

    pub(super) async fn ask_share_group(
        &self,
        place: &LocalCoordinator,
        group: &Arc<str>,
        action: Action,
    ) -> Result<Answer, ApiError> {
        let bytes = group.len() + memory_of(&action);
        let command = Command::from(share::Request {
            group: Arc::clone(group),
            action,
            catalog: self.coordination.catalog(),
            at: self.coordination.now(),
        });
        match self.coordinators.ask(place, command, bytes).await? {
            Response::Share(answer) => Ok(answer),
            _ => Err(unexpected()),
        }
    }

    /// Waits until the partitions have confirmed or refused the awaited controls of a group. `None`
    /// if they have not by then, or the broker stops.
    pub(super) async fn await_controls(
        &self,
        place: &LocalCoordinator,
        group: &str,
        by: Instant,
        is_awaited: impl Fn(&PendingControl) -> bool,
    ) -> Option<Result<(), ApiError>> {
        let controls = &place.coordinator.view.controls;
        tokio::select! {
            biased;
            outcome = controls.confirmed(group, is_awaited) => Some(outcome),
            () = tokio::time::sleep_until(by) => None,
            () = self.stop.cancelled() => None,
        }
    }
}

fn check_kind(group: &GroupView) -> Result<(), ApiError> {
    match group.kind {
        GroupKind::Share { .. } => Ok(()),
        _ => Err(api_error::of_coordinator(
            &coordinator::Error::NotShareGroup,
        )),
    }
}

/// The memory that an action takes in a command.
fn memory_of(action: &Action) -> usize {
    match action {
        Action::Heartbeat(heartbeat) => {
            let topics = heartbeat.member.topics.iter();
            topics.map(|name| size_of::<String>() + name.len()).sum()
        }
        Action::Reset { starts, .. } => size_of_val(&starts[..]),
        Action::Drop(topics) => topics.len() * size_of::<TopicId>(),
        Action::Report(receipts) => size_of_val(&receipts[..]),
        Action::ListQueues => 0,
    }
}

/// While a queue is being opened, members ask again after as long as that has taken so far. They
/// learn of it soon, and a partition that is down does not keep them busy.
fn interval_ms(usual_ms: u32, opening_for_ms: Option<u64>) -> u32 {
    let opening_ms = opening_for_ms.and_then(|ms| u32::try_from(ms).ok());
    opening_ms.map_or(usual_ms, |ms| ms.max(OPENING_INTERVAL_MS).min(usual_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_interval_is_short_while_a_queue_opens_and_grows_with_the_wait() {
        let opening = [None, Some(0), Some(800), Some(60_000), Some(u64::MAX)];
        let intervals = opening.map(|ms| interval_ms(5_000, ms));
        assert_eq!(intervals, [5_000, 50, 800, 5_000, 5_000]);
        assert_eq!(interval_ms(10, Some(0)), 10);
    }
}
