//! What the cluster can do without: a rack, or brokers that are about to stop.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_controller::{CONTROLLER_GROUP, Partition, ReplicaAssignment};
use highwater_machines::HostedPartition;
use highwater_partition::PartitionRole;
use highwater_proto::BrokerId;
use highwater_proto::boxed;
use highwater_proto::election::PATIENCE;

use super::partitions::{Partitions, UnderReplicated};
use crate::peer::Peers;

/// Whether brokers may stop, in sentences for people.
#[derive(Debug, Default)]
pub struct StopCheck {
    /// What would stop working with them. They may stop if there is none.
    pub obstacles: Vec<String>,
    /// What has too few replicas to work without one, so that waiting does not help.
    pub warnings: Vec<String>,
}

/// What loses its majority with one rack, although the racks allow better.
#[derive(Debug, Default)]
pub struct RackExposure {
    /// The number of partitions, coordinators included.
    pub partitions: usize,
    /// The first of them, by name.
    pub example: Option<String>,
    pub has_controller: bool,
}

/// What lacks redundancy, as one broker sees it.
pub struct Redundancy {
    /// Of the partitions and coordinators that it leads.
    pub under_replicated: Vec<UnderReplicated>,
    pub exposure: RackExposure,
}

/// What a stop means to one Raft group.
#[derive(Debug, PartialEq, Eq)]
enum Risk {
    /// It needs more replicas than would be left. Those on these brokers are not in sync.
    Short(Vec<BrokerId>),
    /// It needs all of its replicas.
    NoSpare,
}

impl Partitions {
    /// Judges by redundancy alone whether these brokers may stop now.
    #[boxed]
    pub async fn check_stop(&self, stopping: &BTreeSet<BrokerId>, peers: &Peers) -> StopCheck {
        let mut there = peers.confirmed_up().await;
        there.insert(self.me());
        let image = self.cluster.image();
        let judge = |group, voters: &[ReplicaAssignment], needed| {
            let announced = self.leaders.table.in_sync(group);
            let keeps_up =
                |at: &ReplicaAssignment| there.contains(&at.broker) && announced.contains(&at.id);
            risk(voters, needed, stopping, keeps_up)
        };
        let mut risks = Vec::new();
        for topic in image.topics() {
            let needed = topic.config.min_insync_replicas as usize;
            for (index, partition) in topic.numbered() {
                let sets = self.voters_of(partition);
                if let Some(risk) = sets
                    .filter_map(|it| judge(partition.group, it, needed))
                    .next()
                {
                    // The voters may have changed already, so that a leaving replica looks behind.
                    let down = partition.adding().find(|new| !there.contains(&new.broker));
                    let risk = match (risk, down) {
                        (Risk::Short(_), Some(new)) => Risk::Short(vec![new.broker]),
                        (risk, _) => risk,
                    };
                    risks.push((format!("{}-{index}", topic.name), risk));
                }
            }
        }
        let mut check = summary(&risks);
        let voters = self.cluster.voters();
        match judge(CONTROLLER_GROUP, &voters, 0) {
            _ if voters.is_empty() || self.controller().is_none() => {
                check
                    .obstacles
                    .push("the controller has no leader, or is changing its voters".to_owned());
            }
            Some(Risk::Short(behind)) => check.obstacles.push(format!(
                "the controller would lose its majority: {}",
                because(&behind)
            )),
            Some(Risk::NoSpare) => check.warnings.push(
                "the controller has a single voter: topics cannot be changed meanwhile".to_owned(),
            ),
            None => {}
        }
        check
    }

    /// The number of replicas here that their leaders do not count as in sync yet. One that has
    /// been without a leader for long has nobody to catch up with.
    pub fn catching_up(&self) -> usize {
        let image = self.cluster.image();
        let is_behind = |here: &HostedPartition| {
            let placed = image.partition(here.topic.id, here.index)?;
            let follows = matches!(here.shared.role(), PartitionRole::Following { .. });
            let waited = here.shared.leaderless_for().unwrap_or(Duration::ZERO);
            let is_settled = placed.reassignment.is_none();
            Some(
                follows
                    && is_settled
                    && waited < PATIENCE
                    && !self.leaders.in_sync(placed).contains(&self.me()),
            )
        };
        let hosted = self.hosted.load();
        let replicas = hosted.replicas();
        replicas.filter(|it| is_behind(it) == Some(true)).count()
    }

    /// Looks at all partitions and the controller.
    pub fn redundancy(&self) -> Redundancy {
        Redundancy {
            under_replicated: self.under_replicated(),
            exposure: self.rack_exposure(),
        }
    }

    fn rack_exposure(&self) -> RackExposure {
        let image = self.cluster.image();
        let (racks, mut exposure) = (image.racks(), RackExposure::default());
        if !racks.are_shared() {
            return exposure;
        }
        let is_exposed = |voters: &[ReplicaAssignment]| {
            racks.is_exposed(&Vec::from_iter(voters.iter().map(|at| at.broker)))
        };
        exposure.has_controller = is_exposed(&self.cluster.voters());
        for topic in image.topics() {
            for (index, _) in topic.numbered().filter(|(_, it)| is_exposed(&it.replicas)) {
                exposure.partitions += 1;
                let name = || format!("{}-{index}", topic.name);
                exposure.example.get_or_insert_with(name);
            }
        }
        exposure
    }

    /// The partition's replicas, and the target of its move once a new replica votes.
    fn voters_of<'a>(
        &self,
        partition: &'a Partition,
    ) -> impl Iterator<Item = &'a [ReplicaAssignment]> {
        let in_sync = || self.leaders.table.in_sync(partition.group);
        let votes = |new: &ReplicaAssignment| in_sync().contains(&new.id);
        let moving = partition.reassignment.as_ref();
        let target = moving.filter(|_| partition.adding().any(votes));
        std::iter::once(&partition.replicas[..]).chain(target.map(|moving| &moving.target[..]))
    }
}

/// Judges a group that needs a majority of its `voters`, and at least `needed` of them.
fn risk(
    voters: &[ReplicaAssignment],
    needed: usize,
    stopping: &BTreeSet<BrokerId>,
    keeps_up: impl Fn(&ReplicaAssignment) -> bool,
) -> Option<Risk> {
    let staying = || voters.iter().filter(|at| !stopping.contains(&at.broker));
    if staying().count() == voters.len() {
        return None;
    }
    let needed = needed.max(voters.len() / 2 + 1);
    if staying().filter(|at| keeps_up(at)).count() < needed.min(voters.len() - 1) {
        let behind = staying().filter(|at| !keeps_up(at));
        return Some(Risk::Short(behind.map(|at| at.broker).collect()));
    }
    (needed >= voters.len()).then_some(Risk::NoSpare)
}

fn summary(risks: &[(String, Risk)]) -> StopCheck {
    let mut check = StopCheck::default();
    let mut short = risks.iter().filter_map(|(name, risk)| match risk {
        Risk::Short(behind) => Some((name, behind)),
        Risk::NoSpare => None,
    });
    if let Some((name, behind)) = short.next() {
        check.obstacles.push(format!(
            "{} of the partitions would take no records, such as {name}: {}",
            1 + short.count(),
            because(behind)
        ));
    }
    let mut without_spare = risks.iter().filter(|(_, risk)| *risk == Risk::NoSpare);
    if let Some((name, _)) = without_spare.next() {
        check.warnings.push(format!(
            "{} of the partitions need all of their replicas, and take no records meanwhile, such \
             as {name}. Give them three replicas and a lower min.insync.replicas",
            1 + without_spare.count()
        ));
    }
    check
}

fn because(behind: &[BrokerId]) -> String {
    match behind.first() {
        Some(broker) => format!("its replica on broker {broker} is down or not in sync"),
        None => "too many of its replicas are on the brokers that stop".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use highwater_consensus::ReplicaId;

    use super::*;

    #[test]
    fn a_stop_must_leave_a_majority_and_the_minimum_in_sync() {
        let ids = |ids: &[u32]| Vec::from_iter(ids.iter().copied().map(BrokerId));
        let short = |behind| Some(Risk::Short(ids(behind)));
        for (replicas, needed, stopping, behind, expected) in [
            (3, 1, &[1][..], &[][..], None),
            (3, 1, &[1], &[1], None),
            (3, 1, &[1], &[2], short(&[2])),
            (3, 1, &[4], &[2, 3], None),
            (3, 1, &[1, 2], &[], short(&[])),
            (3, 3, &[1], &[], Some(Risk::NoSpare)),
            (3, 3, &[1], &[3], short(&[3])),
            (5, 1, &[1], &[2], None),
            (5, 4, &[1], &[2], short(&[2])),
            (2, 1, &[1], &[], Some(Risk::NoSpare)),
            (2, 1, &[1], &[2], short(&[2])),
            (1, 1, &[1], &[], Some(Risk::NoSpare)),
        ] {
            let voters = Vec::from_iter((1..=replicas).map(|id| ReplicaAssignment {
                id: ReplicaId(id.into()),
                broker: BrokerId(id),
            }));
            let keeps_up = |at: &ReplicaAssignment| !behind.contains(&at.broker.0);
            let found = risk(
                &voters,
                needed,
                &ids(stopping).into_iter().collect(),
                keeps_up,
            );
            assert_eq!(
                found, expected,
                "{replicas} {needed} {stopping:?} {behind:?}"
            );
        }
    }
}
