//! Gives a straggler one order key for all operators of a task.
//!
//! A sorter takes an event that is behind its last release at once, and moves it to that release.
//! That is not enough where two branches of one input meet again, as when an event looks up a count
//! that it has changed itself. Each branch would move the event to another position, and the lookup
//! could come before the change. So the task moves such an event as it reads it, to the last
//! release of all sorters on those branches. From there on it is in order like any other event.

use super::Task;
use crate::time::{AT_ONCE, OrderKey, Position, straggler_at};
use crate::topology::{PlannedStep, Waits};

/// The sorters that must agree on the order keys of one input's events.
pub(super) struct Branches {
    /// The indexes of their operators.
    sorters: Vec<usize>,
    /// The greatest position that they have released, if they have released any.
    released: Option<Position>,
}

impl Branches {
    /// `source` is the index of the input's source in `steps`.
    pub(super) fn of(steps: &[PlannedStep], source: usize) -> Self {
        // Whether an operator's results have the positions of the input's events.
        let mut keeps_positions = vec![false; steps.len()];
        keeps_positions[source] = true;
        for (index, step) in steps.iter().enumerate() {
            for (input, edge) in step.node.inputs.iter().enumerate() {
                if !step.node.retimes && !step.node.ignores_time_of(input) {
                    keeps_positions[index] |= keeps_positions[edge.from.node];
                }
            }
        }
        let mut is_on_a_branch = vec![false; steps.len()];
        let mut sorters = Vec::new();
        for (index, step) in steps.iter().enumerate().rev() {
            let feeders = step.node.inputs.iter().map(|edge| edge.from.node);
            let feeders = Vec::from_iter(feeders.filter(|feeder| keeps_positions[*feeder]));
            let sorts = step.waits == Waits::ForFrontier;
            if !is_on_a_branch[index] && !(sorts && feeders.len() > 1) {
                continue;
            }
            if sorts {
                sorters.push(index);
            }
            for feeder in feeders {
                is_on_a_branch[feeder] = true;
            }
        }
        Self {
            sorters,
            released: None,
        }
    }

    /// The position that an event must be moved to, because a sorter has passed its own.
    #[inline]
    fn moves(&self, own: Position) -> Option<Position> {
        // An event at the position of earlier stragglers must follow them.
        self.released
            .filter(|released| own < *released || own == released.then_by_clock())
    }
}

impl Task {
    /// Notes how far the sorters have come. They stand still while the task gathers a chunk.
    pub(super) fn note_releases(&mut self) {
        for branches in &mut self.branches {
            let steps = self.steps.iter_mut();
            let steps = steps.filter(|open| branches.sorters.contains(&open.index));
            let positions = steps.filter_map(|open| Some(open.step.sorter()?.released()));
            branches.released = positions.max().filter(|position| *position > AT_ONCE);
        }
    }

    /// Moves the event that was read last from an input, if its turn has passed.
    #[inline]
    pub(super) fn place_straggler(&mut self, input: usize, order: &mut OrderKey) {
        let Some(position) = self.branches[input].moves(order.position) else {
            return;
        };
        self.effects.counts.stragglers += u64::from(!order.position.by_clock);
        // The sum of the offsets rises with each record, also across restarts.
        let retries = self.retries.iter().map(|retry| &retry.partition);
        let offsets = self.inputs.iter().chain(retries).map(|it| it.position);
        *order = straggler_at(position, offsets.fold(0, u64::wrapping_add));
    }
}
