//! Starts and deletes a broker's replicas as its image says.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_consensus::{Error, GroupId, Members};
use highwater_controller::reconcile::{Action, Location, Plan, Presence, Scope, reconcile};
use highwater_controller::{ClusterImage, Command};
use highwater_proto::BrokerId;
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::recovery::Recovering;
use super::{SEGMENT_BYTES, broker_of};
use crate::counts::Counter;
use crate::node::Placed;
use crate::plan::NodeId;
use crate::violation::{Check, Checked, broken};
use crate::world::World;

/// The state of one process's reconciler.
#[derive(Default)]
pub(super) struct Reconciling {
    pub(super) running: BTreeMap<Location, Presence>,
    pub(super) last: Option<Arc<ClusterImage>>,
    deletions: Vec<oneshot::Receiver<Result<(), Error>>>,
    /// Whether it has reported something, which may have been lost.
    has_reported: bool,
    /// Its recoveries, by their new groups.
    pub(super) recovering: BTreeMap<GroupId, Recovering>,
    /// Whether it has met a recovery. It then looks at all topics each time.
    is_out_of_step: bool,
}

impl Reconciling {
    /// The plan for the topics that have changed.
    pub(super) fn plan_changes(&self, image: &ClusterImage, me: BrokerId) -> Option<Plan> {
        let last = self.last.as_deref()?;
        let scope = Scope::since(last, image, me);
        let here = scope.replicas(&self.running).into_iter();
        let present = here.map(|at| (at, Presence::Running)).collect();
        Some(reconcile(Some(last), image, &scope, me, &present))
    }

    /// Notes what runs after an action.
    pub(super) fn note(&mut self, action: &Action) {
        match action {
            Action::StartReplica(start) => self.running.insert(start.location, Presence::Running),
            Action::DeleteReplica { location, .. } => self.running.remove(location),
            Action::Detach { location, .. } => self.running.insert(*location, Presence::Detached),
            _ => None,
        };
    }
}

impl World {
    pub(super) fn reconcile(&mut self, id: NodeId, image: &Arc<ClusterImage>) -> Checked {
        let (Some(process), me) = (&mut self.nodes[id.0].process, broker_of(id)) else {
            return Ok(());
        };
        let found = process
            .aside()
            .filter_map(|it| self.management.locations.get(&it));
        let mut present = BTreeMap::from_iter(found.map(|at| (*at, Presence::Stopped)));
        let is_starting = process.is_starting();
        let state = &mut process.agent.reconciling;
        (state.deletions).retain_mut(|it| matches!(it.try_recv(), Err(TryRecvError::Empty)));
        let is_known = state.last.as_ref().is_some_and(|it| Arc::ptr_eq(it, image));
        if is_starting || !state.deletions.is_empty() || is_known && !state.has_reported {
            return Ok(());
        }
        let plan = match state.plan_changes(image, me) {
            Some(plan) if self.management.is_hollow => plan,
            of_changes => {
                present.extend(&state.running);
                let plan = reconcile(state.last.as_deref(), image, &Scope::All, me, &present);
                let abandoned = &self.management.recoveries.abandoned;
                let is_stray = |at: &Location| !abandoned.contains(&at.replica);
                let is_recovery = |it: &Action| matches!(it, Action::RecoverAsSoleVoter(_));
                if !state.is_out_of_step {
                    (self.counts).add(Counter::ReturnedReplicas, plan.unknown.len() as u64);
                }
                state.is_out_of_step |=
                    !plan.unknown.is_empty() || plan.actions.iter().any(is_recovery);
                let overlooks = !state.is_out_of_step && of_changes.is_some_and(|it| it != plan);
                if overlooks || plan.unknown.iter().any(is_stray) {
                    let detail = format!("{id} has unknown replicas, or overlooks some: {plan:?}");
                    return broken(Check::BrokersFollow, detail);
                }
                plan
            }
        };
        (state.last, state.has_reported) = (Some(Arc::clone(image)), false);
        for action in plan.actions {
            self.act(id, action)?;
        }
        self.plan_turn(id);
        Ok(())
    }

    fn act(&mut self, id: NodeId, action: Action) -> Checked {
        let (Some(process), broker) = (&mut self.nodes[id.0].process, broker_of(id)) else {
            return Ok(());
        };
        process.agent.reconciling.note(&action);
        let is_abandoned =
            |at: &Location| self.management.recoveries.abandoned.contains(&at.replica);
        match action {
            Action::ReportRemoval { replica } => {
                process.agent.reconciling.has_reported = true;
                self.ask(id, &Command::ReportRemoval { replica, broker });
            }
            _ if self.management.is_hollow => {}
            Action::StartReplica(start) => {
                let placed = Placed {
                    first_members: Members::of_voters(start.founders),
                    is_coordinator: start.is_coordinator,
                    ..Placed::new(start.group, start.location.replica, id, SEGMENT_BYTES)
                };
                process.start_replica(&placed, None);
            }
            Action::RecoverAsSoleVoter(start) => {
                process.agent.reconciling.has_reported = true;
                return self.recover_as_sole_voter(id, &start);
            }
            Action::Detach { location, group } if is_abandoned(&location) => {
                let group = process.group_of(location.replica).unwrap_or(group);
                process.detach(&Placed::new(group, location.replica, id, SEGMENT_BYTES));
            }
            // The configs that change here are none that a simulated replica uses.
            Action::Reconfigure { .. } => {}
            Action::DeleteReplica { location, group } if !is_abandoned(&location) => {
                let placed = Placed::new(group, location.replica, id, SEGMENT_BYTES);
                let deleted = process.delete_replica(&placed);
                process.agent.reconciling.deletions.push(deleted);
            }
            other => return broken(Check::BrokersFollow, format!("{id} is to {other:?}")),
        }
        Ok(())
    }
}
