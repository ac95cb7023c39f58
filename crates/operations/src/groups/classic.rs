//! Groups of the classic protocol, whose members compute the assignments themselves.

use std::sync::Arc;

use highwater_cluster::api_error;
use highwater_coordinator::classic::{
    Action, Answer, Assigned, Identity, Join, Joined, Request, SyncGroup,
};
use highwater_coordinator::{self as coordinator, Command};
use highwater_net::access::{Caller, Permission};
use highwater_net::audit::audited_each;
use highwater_proto::{ApiError, Reason, boxed};

use super::{Groups, allowed, intake, results_of};
use crate::coordinators::{LocalCoordinator, unexpected};
use crate::limits::within;

impl Groups {
    /// Joins a classic group and waits for its next generation. `None` means that the member must
    /// join again with the id that it is offered.
    ///
    /// # Errors
    /// An invalid request, a broker that is too old for classic groups, or the coordinator's
    /// refusal.
    #[boxed]
    pub async fn join(
        &self,
        caller: &Caller,
        group: &str,
        join: Join,
    ) -> Result<Option<Joined>, ApiError> {
        let group = allowed(caller, group, Permission::Read)?;
        let protocols = join.profile.protocols.iter();
        let bytes = protocols.map(|protocol| protocol.metadata.len()).sum();
        self.check_member_bytes(bytes)?;
        intake::check_join(&join, self.config())?;
        let member = Arc::clone(&join.profile.id);
        self.owners.check(caller, &group, &member)?;
        let resume = Action::ResumeJoin(join.profile.identity());
        match self.park(&group, Action::Join(join), bytes, resume).await? {
            Answer::Joined(joined) => {
                self.owners.heard(caller, &group, &member);
                Ok(Some(*joined))
            }
            Answer::IdRequired => Ok(None),
            _ => Err(unexpected()),
        }
    }

    /// Waits for a member's assignment. The leader's request brings those of all members.
    ///
    /// # Errors
    /// An assignment that is too large, or the coordinator's refusal.
    #[boxed]
    pub async fn sync(
        &self,
        caller: &Caller,
        group: &str,
        sync: SyncGroup,
    ) -> Result<Assigned, ApiError> {
        let group = allowed(caller, group, Permission::Read)?;
        self.owners.check(caller, &group, &sync.identity.member)?;
        let mut bytes = 0;
        for (member, assignment) in &sync.assignments {
            self.check_member_bytes(assignment.len())?;
            bytes += member.len() + assignment.len();
        }
        let resume = Action::ResumeSync(sync.identity.clone(), sync.generation);
        match self.park(&group, Action::Sync(sync), bytes, resume).await? {
            Answer::Assigned(assigned) => Ok(*assigned),
            _ => Err(unexpected()),
        }
    }

    /// Renews the session of a classic member.
    ///
    /// # Errors
    /// `REBALANCE_IN_PROGRESS` if it must join again, or the coordinator's refusal.
    #[boxed]
    pub async fn keep_alive(
        &self,
        caller: &Caller,
        group: &str,
        identity: Identity,
        generation: i32,
    ) -> Result<(), ApiError> {
        let group = allowed(caller, group, Permission::Read)?;
        let place = self.coordinators.place_of(&group).await?;
        let member = Arc::clone(&identity.member);
        self.owners.check(caller, &group, &member)?;
        let action = Action::Heartbeat(identity, generation);
        self.act(&place, &group, action, 0).await?;
        self.owners.heard(caller, &group, &member);
        Ok(())
    }

    /// Removes members. Returns one result per member, in order.
    ///
    /// # Errors
    /// Too many members, or the coordinator's refusal of the whole request.
    #[boxed]
    pub async fn leave(
        &self,
        caller: &Caller,
        group: &str,
        members: Vec<Identity>,
    ) -> Result<Vec<Result<(), ApiError>>, ApiError> {
        let group = allowed(caller, group, Permission::Read)?;
        within(
            members.len(),
            "members",
            "groups.max_items",
            self.config().max_items,
        )?;
        let place = self.coordinators.place_of(&group).await?;
        let bytes = members.iter().map(|identity| identity.member.len()).sum();
        let audits = Vec::from_iter(members.iter().map(|identity| {
            let audit = caller.change("member_left", |event| {
                let event = event.with("group", &group).with("member", &identity.member);
                event.with_some("instance", identity.instance.as_ref())
            });
            // A request can name one member, or invented ones, thousands of times.
            audit.routine()
        }));
        let leaving = async {
            match self
                .act(&place, &group, Action::Leave(members), bytes)
                .await?
            {
                Answer::Left(refusals) => Ok(results_of(&refusals)),
                _ => Err(unexpected()),
            }
        };
        audited_each(audits, leaving).await
    }

    fn check_member_bytes(&self, bytes: usize) -> Result<(), ApiError> {
        let most = self.config().max_member_bytes;
        within(
            bytes,
            "bytes for one member",
            "groups.max_member_bytes",
            most,
        )
    }

    /// Sends `action`, and then `resume` for as long as the coordinator parks the member.
    async fn park(
        &self,
        group: &Arc<str>,
        action: Action,
        bytes: usize,
        resume: Action,
    ) -> Result<Answer, ApiError> {
        let place = self.coordinators.place_of(group).await?;
        let watch = place.coordinator.view.watch(group);
        let mut answer = self.act(&place, group, action, bytes).await?;
        while let Answer::Parked { resume_within } = answer {
            tokio::select! {
                () = watch.changed() => {}
                () = tokio::time::sleep(resume_within) => {}
                () = self.stop.cancelled() => {
                    let message = "the broker is stopping: find the group's next coordinator";
                    return Err(ApiError::new(Reason::NotCoordinator, message));
                }
            }
            answer = self.act(&place, group, resume.clone(), 0).await?;
        }
        Ok(answer)
    }

    async fn act(
        &self,
        place: &LocalCoordinator,
        group: &Arc<str>,
        action: Action,
        bytes: usize,
    ) -> Result<Answer, ApiError> {
        let command = Command::Classic(Box::new(Request {
            group: Arc::clone(group),
            action,
            catalog: self.coordination.catalog(),
            at: self.coordination.now(),
        }));
        match self.coordinators.ask(place, command, bytes).await? {
            coordinator::Response::Classic(Answer::Rebalancing) => {
                Err(api_error::of_coordinator(&coordinator::Error::Rebalancing))
            }
            coordinator::Response::Classic(answer) => Ok(answer),
            _ => Err(unexpected()),
        }
    }
}
