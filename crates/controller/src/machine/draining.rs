//! Where replicas go that must leave their broker, whether the cluster balances itself or not.
//!
//! They stay in different racks as long as a disk there has room, even beyond the limit of
//! balancing. No disk is filled beyond its brim: a replica that fits nowhere waits. So does one
//! that still serves while the only brokers that would keep its racks apart are down and not dead.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_proto::{BrokerId, TopicId};

use super::moves::{MOVES_UNDER_WAY, brokers_of, plan};
use super::staying;
use crate::balance::{Absence, Disks, Room};
use crate::command::PlannedMove;
use crate::error::Error;
use crate::image::{Broker, ClusterImage, Topic};
use crate::partition::{Partition, ReplicaAssignment};
use crate::placement::Placement;

/// A reassignment that is needed.
pub(super) struct Due {
    pub(super) planned: PlannedMove,
    pub(super) topic_id: TopicId,
}

/// Finds places for one partition after the other.
struct Relocation<'a> {
    image: &'a ClusterImage,
    draining: &'a BTreeSet<BrokerId>,
    absence: &'a Absence,
    disks: &'a Disks,
    placement: Placement,
}

impl ClusterImage {
    /// Whether replicas may have to leave their brokers, so that disks matter.
    pub fn may_relocate(&self, absence: &Absence) -> bool {
        !self.draining().is_empty() || !absence.dead.is_empty()
    }

    /// The moves that empty a broker.
    ///
    /// # Errors
    /// [`Error::CannotDrain`] if the other brokers are too few, or their disks too small. A broker
    /// that is being decommissioned already waits for room instead.
    pub fn plan_decommission(
        &self,
        id: BrokerId,
        absence: &Absence,
        disks: &Disks,
    ) -> Result<Vec<PlannedMove>, Error> {
        self.broker(id).ok_or(Error::UnknownBroker { id })?;
        let mut draining = self.draining();
        let is_new = draining.insert(id);
        self.check_drain(id, &draining)?;
        let mut relocation = Relocation::new(self, &draining, absence, disks);
        let mut planned = Vec::new();
        for topic in self.topics() {
            for (index, partition) in topic.numbered().filter(|(_, it)| !it.is_changing()) {
                let brokers = relocation.relocate(topic, partition, &BTreeSet::new());
                if !partition.replicas.iter().any(|at| at.broker == id) {
                    continue;
                }
                if !brokers.contains(&id) {
                    planned.push(plan(topic, index, partition, &brokers));
                } else if is_new && !topic.is_internal() {
                    let problem = format!(
                        "no other broker that is alive has space for partition {index} of topic \
                         `{}`, of {} bytes. Add a broker, delete records, or raise \
                         cluster.balance_disk_percent",
                        topic.name,
                        disks.size_of(partition.group),
                    );
                    return Err(Error::CannotDrain { id, problem });
                }
            }
        }
        Ok(planned)
    }

    /// Whether the brokers that stay are enough for everything that is on the `draining` ones.
    fn check_drain(&self, id: BrokerId, draining: &BTreeSet<BrokerId>) -> Result<(), Error> {
        let left = staying(self).filter(|other| other.id != id).count();
        let cannot = |problem| Err(Error::CannotDrain { id, problem });
        if left == 0 {
            return cannot("it is the only one".to_owned());
        }
        // Internal topics have fewer replicas if there are fewer brokers.
        for topic in self.client_topics() {
            for partition in &topic.partitions {
                let replicas = partition.coming();
                let must_move = replicas.iter().any(|at| draining.contains(&at.broker));
                if must_move && replicas.len() > left {
                    return cannot(format!(
                        "partitions of topic `{}` have {} replicas, and {left} other brokers would \
                         be left. Add brokers, or lower its number of replicas: highwater topic \
                         alter {} -r {left}",
                        topic.name,
                        replicas.len(),
                        topic.name,
                    ));
                }
            }
        }
        Ok(())
    }

    /// The changes that draining brokers and lost replicas call for, at most so many. No replica
    /// goes to a broker that is down, or leaves a partition that has no leader to move it: where
    /// it goes is decided when it can go.
    pub(super) fn due_moves(&self, absence: &Absence, disks: &Disks, most: usize) -> Vec<Due> {
        let (draining, mut due) = (self.draining(), Vec::new());
        if most == 0 {
            return due;
        }
        let mut relocation = Relocation::new(self, &draining, absence, disks);
        // Rebuilds that wait for a broker do not count towards `most` later.
        let mut may_wait = 0..MOVES_UNDER_WAY.saturating_sub(self.reassigned().len());
        for topic in self.topics() {
            for (index, partition) in topic.numbered().filter(|(_, it)| !it.is_changing()) {
                let before = brokers_of(&partition.replicas);
                let has_leader = partition.keeps_majority(&partition.replicas, &absence.down);
                let brokers = match has_leader {
                    true => relocation.relocate(topic, partition, &absence.down),
                    false => before.clone(),
                };
                // Without a majority, only an unclean recovery can change the replicas.
                let lost = partition.lost.len();
                let is_repairable = lost > 0 && lost * 2 < partition.replicas.len();
                let rebuilds_on = |these| lost_on(partition, these).any(|id| brokers.contains(&id));
                if (brokers != before || is_repairable)
                    && !rebuilds_on(&absence.dead)
                    && (has_leader && !rebuilds_on(&absence.down) || may_wait.next().is_some())
                {
                    due.push(Due {
                        planned: plan(topic, index, partition, &brokers),
                        topic_id: topic.id,
                    });
                }
                if due.len() >= most {
                    return due;
                }
            }
        }
        due
    }
}

/// Those of the `brokers` that have lost their replica of a partition.
fn lost_on(partition: &Partition, brokers: &BTreeSet<BrokerId>) -> impl Iterator<Item = BrokerId> {
    let replicas = partition.replicas.iter();
    let lost = replicas.filter(|at| partition.lost.contains(&at.id));
    lost.map(|at| at.broker).filter(|id| brokers.contains(id))
}

impl<'a> Relocation<'a> {
    fn new(
        image: &'a ClusterImage,
        draining: &'a BTreeSet<BrokerId>,
        absence: &'a Absence,
        disks: &'a Disks,
    ) -> Self {
        let room = match draining.is_empty() && absence.dead.is_empty() {
            true => Room::default(),
            false => Room::counted(image, disks),
        };
        let mut placement = Placement::new(image, &absence.down, room);
        placement.exclude(&(draining | &absence.dead));
        Self {
            image,
            draining,
            absence,
            disks,
            placement,
        }
    }

    /// The brokers of a partition without those that it must leave, as far as there are others. A
    /// replica that belongs on one of the `awaited` brokers stays.
    fn relocate(
        &mut self,
        topic: &Topic,
        partition: &Partition,
        awaited: &BTreeSet<BrokerId>,
    ) -> Vec<BrokerId> {
        let (draining, Absence { down, dead }) = (self.draining, self.absence);
        let mut brokers = brokers_of(&partition.replicas);
        let bytes = self.disks.size_of(partition.group);
        // Racks count less than a replica that is missing, and no dead one is replaced meanwhile.
        let has_dead = brokers.iter().any(|id| dead.contains(id));
        let held = partition.replicas.iter().map(|at| at.broker);
        // A replica that is missing goes before one that still serves.
        let leaving = lost_on(partition, dead).chain(held.filter(|id| draining.contains(id)));
        for old in leaving {
            let serves = |at: &ReplicaAssignment| partition.keeps(at, down) && at.broker == old;
            let may_wait = !has_dead && partition.replicas.iter().any(serves);
            if let Some(rank) = brokers.iter().position(|id| *id == old)
                && let Some(new) = self.placement.succeed(old, &brokers, bytes, may_wait)
                && !awaited.contains(&new)
            {
                brokers[rank] = new;
            }
        }
        // A coordinator gets fewer replicas only in a cluster that has fewer brokers. One that is
        // dead still counts, so its place is waited for.
        let is_on = |it: &Arc<Broker>| brokers.contains(&it.id) || draining.contains(&it.id);
        let stays_dead = |id: &BrokerId| dead.contains(id) && !draining.contains(id);
        if topic.is_internal()
            && !brokers.iter().any(stays_dead)
            && brokers.iter().any(|id| !draining.contains(id))
            && staying(self.image).all(is_on)
        {
            brokers.retain(|id| !draining.contains(id));
        }
        brokers
    }
}
