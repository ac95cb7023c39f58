//! Leaderships that are to go elsewhere.

use super::Shard;
use crate::machine::Machine;
use crate::registry::Slot;
use crate::replica::GroupReplica;
use crate::request::Answer;

/// Leaderships that one caller wants elsewhere.
pub(super) struct Leaving {
    /// The replicas that still lead, or that know no successor yet. The first few are transferring
    /// their leadership.
    slots: Vec<Slot>,
    /// Of the requested leaderships, those that no other replica can take over.
    staying: usize,
    /// Whether a transfer has finished since the last offer.
    has_room: bool,
    /// Ticks until the transfers are abandoned, unless another one finishes first.
    ticks_left: u32,
    answer: Answer<usize>,
}

impl<M: Machine> Shard<M> {
    /// Starts transferring the leaderships of `slots`, a few at a time.
    pub(super) fn transfer_away(&mut self, mut slots: Vec<Slot>, answer: Answer<usize>) {
        slots.retain(|slot| self.leads(*slot));
        let mut leaving = Leaving {
            slots,
            staying: 0,
            has_room: false,
            ticks_left: self.patience(),
            answer,
        };
        self.push_away(&mut leaving);
        self.leaving.push(leaving);
    }

    /// Handles a tick: offers again each leadership that no replica took over.
    pub(super) fn tick_leaving(&mut self) {
        for mut leaving in std::mem::take(&mut self.leaving) {
            leaving.ticks_left = leaving.ticks_left.saturating_sub(1);
            self.push_away(&mut leaving);
            self.leaving.push(leaving);
        }
    }

    /// Starts the next transfers in place of the finished ones.
    pub(super) fn go_on_leaving(&mut self) {
        for mut leaving in std::mem::take(&mut self.leaving) {
            if leaving.has_room {
                self.push_away(&mut leaving);
            }
            self.leaving.push(leaving);
        }
    }

    /// Answers those whose wait is over.
    pub(super) fn answer_leaving(&mut self) {
        let patience = self.patience();
        for mut leaving in std::mem::take(&mut self.leaving) {
            let before = leaving.slots.len();
            leaving.slots.retain(|slot| self.awaits_successor(*slot));
            if leaving.slots.len() < before {
                leaving.has_room = true;
                leaving.ticks_left = patience;
            }
            if !leaving.slots.is_empty() && leaving.ticks_left > 0 {
                self.leaving.push(leaving);
                continue;
            }
            let leading = leaving.slots.iter().filter(|slot| self.leads(**slot));
            let staying = leaving.staying + leading.count();
            if leaving.answer.send(staying).is_err() {
                tracing::debug!("the requester of the leadership transfers is gone");
            }
        }
    }

    /// Ticks for which a leadership is offered: two election timeouts.
    fn patience(&self) -> u32 {
        2 * self.config.election_ticks
    }

    fn leads(&self, slot: Slot) -> bool {
        self.replicas.get(slot).is_some_and(GroupReplica::leads)
    }

    /// Whether a former leader still leads, or knows no successor, so its vote may be needed.
    fn awaits_successor(&self, slot: Slot) -> bool {
        let replica = self.replicas.get(slot);
        replica.is_some_and(|replica| replica.leads() || replica.is_leaderless())
    }

    /// Offers the first few.
    fn push_away(&mut self, leaving: &mut Leaving) {
        leaving.has_room = false;
        let mut under_way = 0;
        for slot in std::mem::take(&mut leaving.slots) {
            if under_way < self.config.handovers && self.leads(slot) && !self.offer(slot) {
                leaving.staying += usize::from(self.leads(slot));
                continue;
            }
            under_way += 1;
            leaving.slots.push(slot);
        }
    }

    /// Offers a leadership to the best prepared replica. Returns false if none is prepared.
    fn offer(&mut self, slot: Slot) -> bool {
        let mut is_leaving = false;
        self.with(slot, |replica| {
            is_leaving = replica.transfer_away()?;
            Ok(())
        });
        is_leaving
    }
}
