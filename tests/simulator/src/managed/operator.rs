//! What an operator does to a managed cluster, and what befalls whole brokers and racks.

use std::collections::BTreeSet;

use highwater_controller::{
    BrokerState, CancelMoves, Command, CreateTopic, Decommission, MoveReplicas, PartitionMove,
};
use highwater_proto::TopicId;
use highwater_storage::fs::CrashMode;
use uuid::Uuid;

use super::{FOUNDERS, broker_of, node_of};
use crate::plan::NodeId;
use crate::schedule::{SECOND, Time};
use crate::world::{Event, World};

/// Each is on or off for a whole run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Deed {
    Join,
    Decommission,
    CancelDecommission,
    Move,
    CancelMoves,
    /// A broker is down for so long that it may be replaced.
    Outage,
    RackOutage,
    /// A broker never comes back.
    Death,
    /// Only in runs with recoveries.
    LoseMajority,
}

impl Deed {
    pub(super) const ALL: [Self; 8] = [
        Self::Join,
        Self::Decommission,
        Self::CancelDecommission,
        Self::Move,
        Self::CancelMoves,
        Self::Outage,
        Self::RackOutage,
        Self::Death,
    ];
}

/// The command for the topic of this number.
pub(super) fn new_topic(number: usize, (partitions, factor): (u32, u32)) -> CreateTopic {
    CreateTopic {
        topic_id: topic_id(number),
        name: format!("topic-{number}"),
        partitions: Some(partitions),
        replication_factor: Some(factor),
        assignments: Vec::new(),
        configs: [].into(),
        avoid: [].into(),
        validate_only: false,
    }
}

/// Spread like random ones.
fn topic_id(number: usize) -> TopicId {
    let spread = (number as u128 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
    TopicId(Uuid::from_u128(spread))
}

impl World {
    /// Asks for the first topic that is missing, and then for a coordinator. In this order their
    /// groups get the ids that the plan has.
    pub(super) fn create_topics(&mut self, id: NodeId) {
        let (image, topics) = (&self.management.newest, &self.management.topics);
        let is_asked = id.0 < FOUNDERS && image.brokers().len() >= FOUNDERS;
        if !is_asked || topics.is_empty() || image.coordinators().is_some() {
            return;
        }
        let (number, avoid) = (image.topics().count(), self.absence(id).down);
        let command = match topics.get(number) {
            Some(shape) => Command::CreateTopic(CreateTopic {
                avoid,
                ..new_topic(number, *shape)
            }),
            None => Command::CreateCoordinators {
                topic_id: topic_id(number),
                count: 1,
                avoid,
            },
        };
        self.ask(id, &command);
    }

    /// Lets one of the run's deeds happen, to `node` if it concerns a broker.
    pub(crate) fn manage(&mut self, node: NodeId) {
        let deed = *self.fate.pick(&self.management.deeds);
        self.note(format_args!("{deed:?}"));
        let (broker, has_topics) = (broker_of(node), !self.placed.is_empty());
        let until = self.now().plus(self.fate.within(4 * SECOND..=20 * SECOND));
        match deed {
            Deed::Join => self.join(),
            Deed::Decommission if self.may_leave(node) => {
                self.management.leaving.insert(node);
                let decommission = Decommission {
                    broker,
                    avoid: self.absence(node).down,
                    validate_only: false,
                };
                self.ask(node, &Command::Decommission(decommission));
            }
            Deed::CancelDecommission => {
                for broker in self.management.newest.draining() {
                    self.ask(node, &Command::CancelDecommission { broker });
                }
            }
            Deed::Move if has_topics => self.move_by_hand(node),
            Deed::CancelMoves => self.ask(node, &Command::CancelMoves(CancelMoves::default())),
            Deed::Outage => self.switch_off(node, until),
            Deed::RackOutage => {
                let racks = self.management.racks.clone();
                let all = (0..self.plan.nodes.min(racks.len())).map(NodeId);
                for other in all.filter(|other| racks[other.0] == racks[node.0]) {
                    self.switch_off(other, until);
                }
            }
            Deed::Death if self.may_die(node) => {
                self.management.has_death = true;
                self.management.leaving.insert(node);
                self.switch_off(node, Time(u64::MAX));
            }
            Deed::LoseMajority if has_topics => self.lose_majority(),
            Deed::Decommission | Deed::Move | Deed::Death | Deed::LoseMajority => {}
        }
    }

    /// Starts a broker that never ran, if there is one.
    pub(super) fn join(&mut self) {
        if let Some(node) = self.management.spare.pop_first() {
            self.schedule.after(0, Event::Restart(node));
        }
    }

    /// Keeps a broker down until then, at least.
    pub(crate) fn switch_off(&mut self, id: NodeId, until: Time) {
        let known = self.management.off_until.entry(id).or_default();
        *known = until.max(*known);
        if self.nodes[id.0].process.is_some() {
            self.crash(id, CrashMode::PowerDropped);
        }
        self.schedule.at(until, Event::Restart(id));
    }

    /// Whether every topic is there, and three other brokers stay.
    fn may_leave(&self, node: NodeId) -> bool {
        let (image, leaving) = (&self.management.newest, &self.management.leaving);
        let others = image.brokers().map(|broker| node_of(broker.id));
        let others = others.filter(|other| *other != node && !leaving.contains(other));
        image.coordinators().is_some()
            && image.broker(broker_of(node)).is_some()
            && others.count() >= FOUNDERS
    }

    /// Whether every group keeps a majority without it.
    fn may_die(&self, node: NodeId) -> bool {
        let members = self.controller().map(|(_, members)| members);
        let mut factors = self.management.topics.iter().map(|(_, factor)| *factor);
        members.is_some_and(|it| it.voters.len() == 3 && it.outgoing.is_empty())
            && factors.all(|factor| factor == 3)
            && !self.management.has_death
            && self.may_leave(node)
    }

    /// Moves any partition to any brokers.
    fn move_by_hand(&mut self, from: NodeId) {
        let image = &self.management.newest;
        let at = self.management.locations[&self.fate.pick(&self.placed).replica];
        let Some(topic) = image.topic(at.topic_id) else {
            return;
        };
        let active = image.brokers().filter(|it| it.state == BrokerState::Active);
        let active = Vec::from_iter(active.map(|broker| broker.id));
        let mut brokers = BTreeSet::new();
        while brokers.len() < active.len().min(topic.replication_factor as usize) {
            brokers.insert(*self.fate.pick(&active));
        }
        let wanted = PartitionMove {
            topic: topic.name.clone(),
            topic_id: None,
            partition: at.partition,
            brokers: brokers.into_iter().collect(),
        };
        let command = Command::MoveReplicas(MoveReplicas {
            moves: vec![wanted],
            allow_resize: false,
            validate_only: false,
        });
        self.ask(from, &command);
    }
}
