//! Where replicas go that must leave their broker, whether the cluster balances itself or not.
//!
//! They stay in different racks as long as a disk there has room, even beyond the limit of
//! balancing. No disk is filled beyond its brim: a replica that fits nowhere waits.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_proto::{BrokerId, TopicId};

use super::moves::{MOVES_UNDER_WAY, brokers_of, plan};
use super::staying;
use crate::balance::{Absence, Disks, Usage};
use crate::command::PlannedMove;
use crate::error::Error;
use crate::image::{Broker, ClusterImage, Topic};
use crate::partition::Partition;
use crate::placement::{Fit, Placement};

/// A reassignment that is needed.
pub(super) struct Due {
    pub(super) planned: PlannedMove,
    pub(super) topic_id: TopicId,
}

/// Finds places for one partition after the other.
struct Relocation<'a> {
    image: &'a ClusterImage,
    draining: &'a BTreeSet<BrokerId>,
    dead: &'a BTreeSet<BrokerId>,
    disks: &'a Disks,
    placement: Placement,
    within_limits: Usage,
    within_brims: Usage,
}

impl ClusterImage {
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
                let brokers = relocation.relocate(topic, partition);
                if !partition.replicas.iter().any(|at| at.broker == id) {
                    continue;
                }
                if !brokers.contains(&id) {
                    planned.push(plan(topic, index, partition, &brokers));
                } else if is_new && !topic.is_internal() {
                    let problem = format!(
                        "no other broker that is alive has room for partition {index} of topic \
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
        relocation.placement.exclude(&absence.down);
        // Rebuilds that wait for a broker do not count towards `most` later.
        let mut may_wait = 0..MOVES_UNDER_WAY.saturating_sub(self.reassigned().len());
        for topic in self.topics() {
            for (index, partition) in topic.numbered().filter(|(_, it)| !it.is_changing()) {
                let before = brokers_of(&partition.replicas);
                let has_leader = partition.keeps_majority(&partition.replicas, &absence.down);
                let brokers = match has_leader {
                    true => relocation.relocate(topic, partition),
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
        let mut placement = Placement::new(image, &absence.down);
        placement.exclude(&(draining | &absence.dead));
        let may_relocate = !draining.is_empty() || !absence.dead.is_empty();
        let usage = |limits: &BTreeMap<_, _>| {
            let mut usage = Usage::within(limits.clone());
            let topics = image.topics().filter(|_| may_relocate);
            for partition in topics.flat_map(|topic| &topic.partitions) {
                usage.count(partition, disks.size_of(partition.group));
            }
            usage
        };
        Self {
            image,
            draining,
            dead: &absence.dead,
            disks,
            placement,
            within_limits: usage(&disks.limits),
            within_brims: usage(&disks.brims),
        }
    }

    /// The brokers of a partition without those that it must leave, as far as there are others.
    fn relocate(&mut self, topic: &Topic, partition: &Partition) -> Vec<BrokerId> {
        let draining = self.draining;
        let mut brokers = brokers_of(&partition.replicas);
        let held = partition.replicas.iter().map(|at| at.broker);
        // A replica that is missing goes before one that still serves.
        let leaving = lost_on(partition, self.dead).chain(held.filter(|id| draining.contains(id)));
        for old in leaving {
            if let Some(rank) = brokers.iter().position(|id| *id == old)
                && let Some(new) = self.take(&brokers, self.disks.size_of(partition.group))
            {
                brokers[rank] = new;
            }
        }
        // A coordinator gets fewer replicas only in a cluster that has fewer brokers. One that is
        // dead still counts, so its place is waited for.
        let is_on = |it: &Arc<Broker>| brokers.contains(&it.id) || draining.contains(&it.id);
        if topic.is_internal()
            && brokers.iter().any(|id| !draining.contains(id))
            && staying(self.image).all(is_on)
        {
            brokers.retain(|id| !draining.contains(id));
        }
        brokers
    }

    /// A broker for one more replica of so many bytes.
    fn take(&mut self, held: &[BrokerId], bytes: u64) -> Option<BrokerId> {
        let (limits, brims) = (&mut self.within_limits, &mut self.within_brims);
        let fit = |id| match limits.holds(id, bytes) {
            true => Some(Fit::Easy),
            false => brims.holds(id, bytes).then_some(Fit::Tight),
        };
        let id = self.placement.extend_within(held, fit)?;
        limits.add(id, bytes);
        brims.add(id, bytes);
        Some(id)
    }
}
