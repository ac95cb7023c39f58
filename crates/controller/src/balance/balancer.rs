//! When the controller's leader balances the cluster unasked. Pure.
//!
//! It plans once the cluster has been calm for a while: no broker has come, gone or restarted, and
//! nobody else has moved a partition. So brokers that join together are filled by one plan, and
//! nothing moves during a rolling restart. Only the replacement of a dead broker needs no calm.
//!
//! It stores nothing. A new leader waits again, and plans from what it finds.

use std::time::Duration;

use highwater_proto::BrokerId;

use super::{Absence, BalancePlan, Cause};
use crate::image::ClusterImage;
use crate::machine::MOVES_UNDER_WAY;

/// The least time between two rounds of one plan.
const ROUND: Duration = Duration::from_secs(2);
/// The most time between two plans while replicas are on a dead broker.
const WHILE_DEAD: Duration = Duration::from_secs(60);

/// What a leader remembers during its term. Times count from its beginning.
#[derive(Debug, Default)]
pub struct Balancer {
    /// The last state of the brokers: id and run id of those that could take replicas.
    ready: Vec<(BrokerId, u64)>,
    under_way: usize,
    calm_since: Duration,
    is_calm: bool,
    planned_at: Option<Duration>,
    /// Whether its last plan began moves. It then goes on until nothing is left to move.
    is_running: bool,
}

impl Balancer {
    /// Whether a move needs a dead broker, or delays its replacement. `ContinueMoves` undoes it.
    pub fn must_undo(image: &ClusterImage, absence: &Absence) -> bool {
        let mut moving = image.reassigned();
        moving.any(|(.., partition)| {
            partition.move_depends_on(&absence.dead) || image.delays_replacement(partition, absence)
        })
    }

    /// Whether it is time for a plan. Call it about once a second. It visits only the moves.
    pub fn is_due(
        &mut self,
        image: &ClusterImage,
        absence: &Absence,
        calm: Duration,
        now: Duration,
    ) -> bool {
        let absent = absence.all();
        let ready = image.brokers().filter(|it| !absent.contains(&it.id));
        let ready = Vec::from_iter(ready.map(|broker| (broker.id, broker.start.run_id)));
        let under_way = image.reassigned().len();
        if ready != self.ready
            || under_way != self.under_way && !self.is_running
            || image.obstacle_to_balancing(absence).is_some()
            || image.brokers().any(|it| image.is_in_maintenance(it.id))
        {
            self.calm_since = now;
        }
        (self.ready, self.under_way) = (ready, under_way);
        self.is_calm = now > self.calm_since && now - self.calm_since >= calm;
        let has_dead = absence.dead.iter().any(|id| image.holds_replicas(*id));
        let pause = match (self.is_running, has_dead) {
            (true, _) => ROUND,
            (false, true) => calm.min(WHILE_DEAD),
            (false, false) => calm,
        };
        let are_few = |moves: usize| moves <= MOVES_UNDER_WAY / 2;
        (self.is_calm && are_few(image.moves_in_progress(&absence.down))
            || has_dead && are_few(image.replacements_in_progress(absence)))
            && self.planned_at.is_none_or(|at| now >= at + pause)
    }

    /// Takes the plan that was due. Returns whether to [begin](BalancePlan::begin) it.
    pub fn accepts(&mut self, plan: &BalancePlan, now: Duration) -> bool {
        let is_called_for = match plan.cause {
            Some(Cause::DeadBroker) => true,
            cause => self.is_calm && (cause.is_some() || self.is_running),
        };
        self.planned_at = Some(now);
        self.is_running = is_called_for && !plan.moves.is_empty();
        self.is_running
    }
}
