//! Starts a broker as the product's `decide` says.
//!
//! The peers that are in reach respond at once, from their current state, and queries take no
//! virtual time. The same peers also respond to two starts that could have happened instead: with a
//! stale data directory, and with an empty one. Nothing here draws a random value.

use std::collections::BTreeSet;

use highwater_cluster::peer::Address;
use highwater_cluster::startup::{
    self, Decision, Description, Directory, PeerView, RegisteredBroker, Unusable,
};
use highwater_config::Seed;
use highwater_controller::FOUNDING_REPLICA;
use highwater_proto::BrokerId;
use highwater_storage::Starts;
use uuid::Uuid;

use super::{CLUSTER_ID, FOUNDERS, broker_of, node_of};
use crate::bug::Bug;
use crate::plan::NodeId;
use crate::process::Process;
use crate::violation::{Check, Checked, broken};
use crate::world::World;

/// The UUID of a data directory that replaces a lost one.
const NEW_DIRECTORY: Uuid = Uuid::from_u128(u128::MAX);

/// How a process gets its replica of the controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StartKind {
    Bootstrap,
    Join,
    Resume,
}

impl World {
    /// How the broker's process starts; `None` while it must wait. A waiting process decides anew
    /// at the next call.
    pub(super) fn follow_start(&mut self, id: NodeId) -> Checked<Option<StartKind>> {
        let node = &self.nodes[id.0];
        let Some(process) = &node.process else {
            return Ok(None);
        };
        if process.agent.start.is_some() {
            return Ok(process.agent.start);
        }
        let directory = self.directory(id, process);
        let decision = self.decide_start(directory.clone(), node.life);
        let start = match (&decision, directory.cluster_id) {
            (Decision::Wait { .. }, None) => None,
            (Decision::Bootstrap, None) => Some(StartKind::Bootstrap),
            (Decision::Join { .. }, None) => Some(StartKind::Join),
            (Decision::Resume(_), Some(_)) => Some(StartKind::Resume),
            // No simulated directory is a copy, stale or lost, so no start may be refused or give
            // up its replica.
            _ => {
                let detail = format!("{id} has an intact directory and decides {decision:?}");
                return broken(Check::StartIsSafe, detail);
            }
        };
        self.check_bootstrap(id, &decision)?;
        if !self.management.is_hollow {
            self.check_other_starts(id, &directory)?;
        }
        if let Some(process) = &mut self.nodes[id.0].process {
            process.agent.start = start;
        }
        Ok(start)
    }

    /// Checks the decisions that the broker would make with a stale or an empty directory.
    fn check_other_starts(&self, id: NodeId, directory: &Directory) -> Checked {
        if directory.cluster_id.is_some() {
            self.check_stale_start(id, directory)?;
        }
        let empty = Directory::empty(directory.broker, NEW_DIRECTORY, directory.run_id, seeds());
        self.check_bootstrap(id, &self.decide_start(empty, 1))
    }

    /// Only the first seed bootstraps, and only while no other seed belongs to a cluster.
    fn check_bootstrap(&self, id: NodeId, decision: &Decision) -> Checked {
        let has_cluster = (1..FOUNDERS).any(|seed| self.cluster_of(NodeId(seed)).is_some());
        if *decision == Decision::Bootstrap && (id != NodeId(0) || has_cluster) {
            let detail = format!("{id} bootstraps a second cluster if its directory is empty");
            return broken(Check::StartIsSafe, detail);
        }
        Ok(())
    }

    /// A start with a number that a voter in reach knows must give up its controller replica.
    fn check_stale_start(&self, id: NodeId, directory: &Directory) -> Checked {
        let voters = directory.brokers.iter();
        let voters = voters.filter(|broker| broker.is_voter && broker.id != directory.broker);
        let known = voters
            .filter_map(|voter| self.reachable_process(id, node_of(voter.id)))
            .map(|process| known_start(process, directory))
            .max();
        let Some(number) = known.filter(|number| *number > 0) else {
            return Ok(());
        };
        let decision = self.decide_start(directory.clone(), number);
        if matches!(decision, Decision::Abandon(Unusable::Stale { .. })) {
            return Ok(());
        }
        let detail = format!("{id} decides {decision:?} if it repeats its start {number}");
        broken(Check::StartIsSafe, detail)
    }

    /// Runs `decide` for the start with this number, until it needs more than responses.
    fn decide_start(&self, mut directory: Directory, number: u64) -> Decision {
        let mut view = PeerView::default();
        loop {
            match startup::decide(&directory, &view) {
                Decision::Ask { queries, delay } => {
                    view.elapsed += delay;
                    for query in queries {
                        let response = self.describe(&directory, query.broker);
                        let response = response.ok_or_else(|| "out of reach".to_owned());
                        view.record(query.purpose, query.broker, response);
                    }
                }
                Decision::Begin => {
                    directory.starts = Some(Starts {
                        number,
                        is_set_back: false,
                    });
                }
                decision => return decision,
            }
        }
    }

    /// A simulated directory records no cluster and no brokers, so the newest image stands in.
    fn directory(&self, id: NodeId, process: &Process) -> Directory {
        let broker = broker_of(id);
        let image = &self.management.newest;
        let life = self.nodes[id.0].life;
        let mut directory = Directory::empty(broker, directory_id(broker), life, seeds());
        let registered = image.broker(broker);
        let replica = registered.map_or(FOUNDING_REPLICA, |own| own.controller_replica);
        directory.controller_replica = process.aside().find(|stored| *stored == replica);
        // A broker records its cluster only once its controller log is durable.
        if registered.is_none() || directory.controller_replica.is_none() {
            directory.seeds = self.seeds_to_join();
            return directory;
        }
        directory.cluster_id = image.cluster_id();
        directory.owner = Some(broker.0.into());
        let members = self.controller().map(|(_, members)| members);
        let members = members.unwrap_or_default();
        for broker in image.brokers() {
            directory.brokers.push(RegisteredBroker {
                address: Some(Address::from(&seed(broker.id))),
                ..RegisteredBroker::new(broker, &members)
            });
        }
        directory
    }

    /// The founders and all members. The founders may have left, so the operator names the others
    /// too for a broker that has yet to join.
    fn seeds_to_join(&self) -> Vec<Seed> {
        let mut brokers: BTreeSet<_> = seeds().iter().map(|seed| seed.broker).collect();
        brokers.extend(self.management.newest.brokers().map(|broker| broker.id));
        brokers.into_iter().map(seed).collect()
    }

    /// The response of `broker` to a process that starts on the directory `asking`.
    fn describe(&self, asking: &Directory, broker: BrokerId) -> Option<Description> {
        let peer = node_of(broker);
        let process = self.reachable_process(node_of(asking.broker), peer)?;
        // A real founder reports its cluster only once that exists. A simulated one does so as soon
        // as it bootstraps, so the requests to join also race with the bootstrap.
        let cluster_id = if process.agent.start == Some(StartKind::Bootstrap) {
            Some(CLUSTER_ID)
        } else {
            self.cluster_of(peer)
        };
        let mut description = Description {
            broker,
            directory_id: directory_id(broker),
            run_id: self.nodes[peer.0].life,
            cluster_id,
            seeds: seeds(),
            is_empty: cluster_id.is_none(),
            caller: None,
            known_start: known_start(process, asking),
        };
        if broker == asking.broker {
            description.directory_id = asking.id;
            description.cluster_id = None;
            description.is_empty = asking.controller_replica.is_none();
        }
        if self.bug == Some(Bug::LastStartForgotten) {
            description.known_start = 0;
        }
        Some(description)
    }

    fn reachable_process(&self, from: NodeId, to: NodeId) -> Option<&Process> {
        let is_cut = self.network.is_cut(from, to) || self.network.is_cut(to, from);
        if from != to && (is_cut || self.is_paused(to)) {
            return None;
        }
        self.nodes[to.0].process.as_ref()
    }

    /// The cluster of a broker that has ever been registered.
    fn cluster_of(&self, id: NodeId) -> Option<Uuid> {
        let broker = broker_of(id);
        let image = &self.management.newest;
        let has_joined = image.broker(broker).is_some() || image.is_retired(directory_id(broker));
        image.cluster_id().filter(|_| has_joined)
    }
}

/// The last start of a directory in the image of `process`; 0 if there is none.
fn known_start(process: &Process, directory: &Directory) -> u64 {
    match process.agent.view.image().broker(directory.broker) {
        Some(broker) if broker.incarnation_id == directory.id => broker.start.number,
        _ => 0,
    }
}

fn directory_id(broker: BrokerId) -> Uuid {
    Uuid::from_u128(broker.0.into())
}

fn seed(broker: BrokerId) -> Seed {
    Seed {
        broker,
        host: format!("broker-{broker}"),
        port: 7411,
    }
}

fn seeds() -> Vec<Seed> {
    (0..FOUNDERS)
        .map(|at| seed(broker_of(NodeId(at))))
        .collect()
}
