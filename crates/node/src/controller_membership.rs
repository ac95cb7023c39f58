//! Runs on the controller's leader. It maintains the group's members as [`Membership`] decides.

use std::sync::Arc;
use std::time::Duration;

use highwater_cluster::ControllerClient;
use highwater_consensus::machine::Role;
use highwater_consensus::{MemberChange, ShardOperation, Shards};
use highwater_controller::membership::{Membership, Step};
use highwater_controller::{CONTROLLER_GROUP, ClusterView, Command};
use highwater_machines::GroupMachine;
use highwater_storage::Term;
use tokio::time::Instant;
use tracing::{info, warn};

/// Interval between checks while this broker leads the group.
const INTERVAL: Duration = Duration::from_millis(250);
/// Interval at which other brokers note who votes.
const FOLLOWING_INTERVAL: Duration = Duration::from_secs(1);
/// How long to wait for a membership change before checking the group again.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// The task that maintains the membership.
pub(super) struct ControllerMembership {
    pub(super) shards: Shards<GroupMachine>,
    pub(super) cluster: Arc<ClusterView>,
    pub(super) controller: ControllerClient,
    /// As configured.
    pub(super) wanted_voters: usize,
}

impl ControllerMembership {
    /// Works until it is dropped.
    pub(super) async fn run(self) {
        let mut role = self.cluster.watch_role();
        let leads = |role: &Option<Role>| matches!(role, Some(Role::Leader { serving: true, .. }));
        loop {
            let (mut membership, began) = (Membership::default(), Instant::now());
            while leads(&role.borrow()) {
                self.look(&mut membership, began).await;
                tokio::time::sleep(INTERVAL).await;
            }
            if let Ok(Some(status)) = self.shards.status(CONTROLLER_GROUP).await {
                self.cluster.set_voters(status.members.voters);
            }
            // The view outlives this task, so the wait ends only by the role or the time.
            drop(tokio::time::timeout(FOLLOWING_INTERVAL, role.wait_for(leads)).await);
        }
    }

    /// Checks the group and makes the next change.
    async fn look(&self, membership: &mut Membership, began: Instant) {
        let Ok(Some(status)) = self.shards.status(CONTROLLER_GROUP).await else {
            return;
        };
        self.cluster.set_voters(status.members.voters.clone());
        let (image, dead) = (self.cluster.image(), self.controller.absence().dead);
        let step = membership.next(&image, &status, self.wanted_voters, &dead, began.elapsed());
        match step {
            Some(Step::Change(changes)) => self.change(status.term, changes).await,
            Some(Step::RemoveBroker(broker)) => {
                self.ask(Command::RemoveBroker { broker }).await;
                info!(%broker, "a broker that was decommissioned is removed");
            }
            None => {}
        }
    }

    async fn change(&self, term: Term, changes: Vec<MemberChange>) {
        let changing =
            self.shards
                .perform(CONTROLLER_GROUP, |answer| ShardOperation::ChangeMembers {
                    group: CONTROLLER_GROUP,
                    term: Some(term),
                    changes: changes.clone(),
                    answer,
                });
        match tokio::time::timeout(CHANGE_TIMEOUT, changing).await {
            Ok(Ok(members)) => {
                if let ([_], [_]) = (&members.voters[..], &members.learners[..]) {
                    self.note_second_member().await;
                }
                info!(
                    voters = ?members.voters.iter().map(|id| id.0).collect::<Vec<_>>(),
                    learners = ?members.learners.iter().map(|id| id.0).collect::<Vec<_>>(),
                    "the controller group's members changed"
                );
            }
            Ok(Err(error)) => {
                warn!(%error, ?changes, "the controller group's members cannot be changed now");
            }
            Err(_) => warn!(
                ?changes,
                "the controller group's members are not changed yet: too few of its voters respond"
            ),
        }
    }

    /// If only the journal knew of it, damage there would make this broker seem to be the whole
    /// cluster. After a repair it would then go on beside the voters that came later.
    async fn note_second_member(&self) {
        if !self.shards.checkpointed_within(CHANGE_TIMEOUT).await {
            warn!("the controller group has a second member, but no checkpoint records that yet");
        }
    }

    /// Executes a command on this broker, which leads the controller.
    async fn ask(&self, command: Command) {
        if let Err(error) = self.controller.execute_here(command).await {
            warn!(%error, "cannot advance the removal of a broker");
        }
    }
}
