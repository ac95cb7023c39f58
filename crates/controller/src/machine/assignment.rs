//! The replicas of new partitions: placed by the controller, or on brokers that a client names.

use std::collections::BTreeSet;

use highwater_consensus::{GroupId, ReplicaId};
use highwater_proto::BrokerId;

use crate::balance::{Disks, Room};
use crate::error::Error;
use crate::image::{BrokerState, ClusterImage};
use crate::partition::{Partition, ReplicaAssignment};
use crate::placement::Placement;

/// New partitions on the brokers that have room and hold the least.
pub(crate) fn new_partitions(
    view: &ClusterImage,
    count: u32,
    replication_factor: u32,
    avoid: &BTreeSet<BrokerId>,
    disks: &Disks,
) -> Vec<Partition> {
    let mut placement = Placement::new(view, avoid, Room::reported(view, disks));
    with_new_ids(
        view,
        (0..count).map(|_| placement.place(replication_factor as usize)),
    )
}

/// New partitions on the brokers that `assignments` name; `None` if there are no assignments.
pub(super) fn assigned_partitions(
    view: &ClusterImage,
    count: u32,
    replication_factor: u32,
    assignments: &[Vec<BrokerId>],
) -> Result<Option<Vec<Partition>>, Error> {
    let invalid = |problem| Error::InvalidAssignment { problem };
    match assignments.len() {
        0 => return Ok(None),
        named if named == count as usize => {}
        named => {
            return Err(invalid(format!(
                "it has {named} partitions, and {count} are to be created"
            )));
        }
    }
    for brokers in assignments {
        check_brokers(view, brokers, &[]).map_err(invalid)?;
        if brokers.len() != replication_factor as usize {
            return Err(invalid(format!(
                "every partition must have {replication_factor} replicas"
            )));
        }
    }
    Ok(Some(with_new_ids(view, assignments.iter().cloned())))
}

/// Whether these brokers can hold the replicas of one partition, which has `held` now. The error
/// says why not.
pub(super) fn check_brokers(
    view: &ClusterImage,
    brokers: &[BrokerId],
    held: &[ReplicaAssignment],
) -> Result<(), String> {
    if brokers.is_empty() {
        return Err("no broker is named".to_owned());
    }
    let mut seen = BTreeSet::new();
    for id in brokers {
        let broker = view.broker(*id);
        let broker = broker.ok_or_else(|| format!("broker {id} is not registered"))?;
        let keeps_its_own =
            broker.state == BrokerState::Replaceable && held.iter().any(|at| at.broker == *id);
        if broker.state != BrokerState::Active && !keeps_its_own {
            return Err(format!(
                "broker {id} is being decommissioned or replaced and gets no replicas"
            ));
        }
        if !seen.insert(id) {
            return Err("a broker is named twice".to_owned());
        }
    }
    Ok(())
}

/// A partition on each list of brokers, with ids that were never used.
fn with_new_ids(
    view: &ClusterImage,
    assignments: impl Iterator<Item = Vec<BrokerId>>,
) -> Vec<Partition> {
    let mut next = view.next;
    let partition = |brokers: Vec<BrokerId>| {
        let group = next.group;
        next.group = GroupId(group.0 + 1);
        let give_id = |broker| {
            let id = next.replica;
            next.replica = ReplicaId(id.0 + 1);
            ReplicaAssignment { id, broker }
        };
        Partition::new(group, brokers.into_iter().map(give_id).collect())
    };
    assignments.map(partition).collect()
}
