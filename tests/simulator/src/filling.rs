//! Damage that is met while a replica is being filled.
//!
//! Old entries of one replica are damaged. It is made to lead, and another replica is replaced on
//! its own broker, as after the loss of a disk. Of three, one whole replica is left then, and it is
//! no majority without the damaged one.

use super::durable;
use super::harm::{Harm, has_frames};
use super::node::Placed;
use super::world::World;

impl World {
    /// Damages applied entries of a replica. [`World::fill_from_damaged`] does the rest.
    pub(super) fn damage_before_filling(&mut self) {
        let victims = self.placed.iter().filter(|placed| {
            !placed.is_coordinator
                && !self.damaged.contains(&placed.replica)
                && self.may_damage(placed)
        });
        let victims: Vec<_> = victims.cloned().collect();
        if victims.is_empty() {
            return;
        }
        let victim = self.rot.pick(&victims).clone();
        self.go_down_to_rot(victim.node);
        let mut segments = self.nodes[victim.node.0].disk.files_in(&victim.directory());
        segments.retain(|(_, bytes)| has_frames(bytes));
        if segments.is_empty() {
            return;
        }
        let (path, bytes) = segments.swap_remove(self.rot.place(segments.len().div_ceil(2)));
        let harm = *self.rot.pick(&Harm::KINDS);
        let harmed = harm.done_to(bytes, &mut self.rot);
        self.put(victim.node, &path, harmed.as_deref());
        self.note_lost(victim.node, &self.survey(victim.node));
        self.note(format_args!("{harm:?} in {path} of {}", victim.node));
        self.range_repairs.to_fill_from.push(victim);
    }

    /// Lets each such replica lead, and then replaces one of its followers.
    pub(super) fn fill_from_damaged(&mut self) {
        for victim in std::mem::take(&mut self.range_repairs.to_fill_from) {
            if self.calm_since.is_some() || !self.damaged.contains(&victim.replica) {
                continue;
            }
            match self.leader_of(victim.group) {
                Some((leader, _)) if leader == victim.node => {
                    if let Some(follower) = self.follower_to_lose(&victim) {
                        self.replace(&follower, follower.node);
                        continue;
                    }
                }
                Some((leader, _)) => self.hand_over(leader, &victim, victim.replica),
                None => {}
            }
            self.range_repairs.to_fill_from.push(victim);
        }
    }

    /// A follower that can be lost: all are whole and in sync, and the damage of their leader is
    /// such that it keeps its vote through a restart.
    fn follower_to_lose(&self, leader: &Placed) -> Option<Placed> {
        let (_, status) = self.running(leader)?;
        let is_well = status
            .followers
            .iter()
            .all(|follower| follower.is_in_sync && !self.damaged.contains(&follower.replica));
        let image = self.nodes[leader.node.0].disk.durable_image();
        if !is_well || self.moves.iter().any(|one| one.group == leader.group) {
            return None;
        }
        let damaged_below = durable::applied_damage(image, &self.plan.storage, leader.replica)?;
        let mut followers = status.followers.iter();
        if !followers.all(|follower| follower.committed.next() >= damaged_below) {
            return None;
        }
        let lost = status.followers.first()?.replica;
        self.placed.iter().find(|one| one.replica == lost).cloned()
    }
}
