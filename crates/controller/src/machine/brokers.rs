//! How brokers come, are replaced, and go.

use std::collections::BTreeSet;

use highwater_consensus::machine::Decision;
use highwater_proto::BrokerId;
use uuid::Uuid;

use super::{ControllerMachine, Decided, propose};
use crate::balance::{Absence, Disks};
use crate::command::{Decommission, Registration, Response};
use crate::error::Error;
use crate::event::Event;
use crate::image::{Broker, BrokerState};

impl ControllerMachine {
    pub(super) fn register_broker(&self, registration: Registration) -> Decided {
        let view = self.view();
        // The founder comes first: it holds the replica that this group began with.
        if view.brokers().len() == 0 {
            return Err(Error::NotFounded);
        }
        let id = registration.id;
        if view.is_retired(registration.incarnation_id) {
            return Err(Error::DirectoryRetired { id });
        }
        self.check_feature_level(&registration)?;
        let known = view.broker(id);
        match known {
            None => {}
            Some(known) if known.incarnation_id == registration.incarnation_id => {
                return Ok(self.register_again(registration, known));
            }
            Some(known) if known.state == BrokerState::Replaceable => {}
            Some(known) => {
                return Err(Error::BrokerIdTaken {
                    id,
                    registered: known.incarnation_id,
                });
            }
        }
        let controller_replica = view.next.replica;
        let broker = registration.with_replica(controller_replica);
        let response = Response::BrokerRegistered { controller_replica };
        Ok(propose(&[Event::BrokerRegistered(broker)], response))
    }

    /// Registers a restart of a broker with its known data directory. A repeated registration by
    /// the same run has no further effect, and a late one from an earlier run has none.
    fn register_again(&self, registration: Registration, known: &Broker) -> Decision<Response> {
        let start = registration.start;
        let is_repeated = start.run_id == known.start.run_id;
        if !is_repeated && start.number != 0 && start.number <= known.start.number {
            let start_number = known.start.number;
            return self.unchanged(Response::Superseded { start_number });
        }
        let lost = registration.lost_controller_replica;
        let needs_replica =
            lost.is_some_and(|lost| !is_repeated || lost == known.controller_replica);
        let controller_replica = if needs_replica {
            self.view().next.replica
        } else {
            known.controller_replica
        };
        let is_set_back = registration.is_set_back && !is_repeated;
        let mut broker = registration.with_replica(controller_replica);
        broker.start.number = start.number.max(known.start.number);
        broker.state = match known.state {
            // Nothing was lost.
            BrokerState::Replaceable => BrokerState::Active,
            state => state,
        };
        let response = Response::BrokerRegistered { controller_replica };
        if *known == broker && !is_set_back {
            return self.unchanged(response);
        }
        let id = broker.id;
        let mut events = vec![Event::BrokerRegistered(broker)];
        if is_set_back {
            events.push(Event::BrokerSetBack { broker: id });
        }
        propose(&events, response)
    }

    /// One entry, so that no image has the new cluster id and an address of the original. It may be
    /// asked for again after a crash.
    pub(super) fn fork(&self, cluster_id: Uuid) -> Decision<Response> {
        let view = self.view();
        if view.cluster_id() == Some(cluster_id) {
            return self.unchanged(Response::Done);
        }
        let forgotten = view.brokers().map(|broker| {
            Event::BrokerRegistered(Broker {
                listeners: Vec::new(),
                ..Broker::clone(broker)
            })
        });
        let events: Vec<_> = forgotten
            .chain([Event::ClusterSucceeded { cluster_id }])
            .collect();
        propose(&events, Response::Done)
    }

    pub(super) fn decommission(&self, command: &Decommission) -> Decided {
        let (view, id) = (self.view(), command.broker);
        let broker = view.broker(id).ok_or(Error::UnknownBroker { id })?;
        let absence = Absence {
            down: command.avoid.clone(),
            dead: BTreeSet::new(),
        };
        let response = Response::Moves(view.plan_decommission(id, &absence, &Disks::default())?);
        if command.validate_only || broker.state == BrokerState::Draining {
            return Ok(self.unchanged(response));
        }
        let draining = Event::BrokerStateSet {
            broker: id,
            state: BrokerState::Draining,
        };
        Ok(propose(&[draining], response))
    }

    pub(super) fn cancel_decommission(&self, id: BrokerId) -> Decided {
        let view = self.view();
        let broker = view.broker(id).ok_or(Error::UnknownBroker { id })?;
        if broker.state != BrokerState::Draining {
            return Err(Error::NotDraining { id });
        }
        let mut events = vec![Event::BrokerStateSet {
            broker: id,
            state: BrokerState::Active,
        }];
        let mut planned = Vec::new();
        for (topic, index, partition) in view.reassigned() {
            let leaves = partition.removing().any(|replica| replica.broker == id);
            let is_on = partition.reassignment.as_ref();
            if leaves && is_on.is_some_and(|moving| !moving.is_cancelled) {
                let (event, undone) = super::cancelling::cancellation(topic, index, partition);
                events.push(event);
                planned.push(undone);
            }
        }
        Ok(propose(&events, Response::Moves(planned)))
    }

    pub(super) fn allow_replacement(
        &self,
        id: BrokerId,
        avoid: &BTreeSet<BrokerId>,
        validate_only: bool,
    ) -> Decided {
        let broker = self.view().broker(id).ok_or(Error::UnknownBroker { id })?;
        if !avoid.contains(&id) {
            return Err(Error::BrokerIsUp { id });
        }
        if validate_only || broker.state == BrokerState::Replaceable {
            return Ok(self.unchanged(Response::Done));
        }
        let replaceable = Event::BrokerStateSet {
            broker: id,
            state: BrokerState::Replaceable,
        };
        Ok(propose(&[replaceable], Response::Done))
    }

    pub(super) fn remove_broker(&self, id: BrokerId) -> Decided {
        let view = self.view();
        let broker = view.broker(id).ok_or(Error::UnknownBroker { id })?;
        if broker.state != BrokerState::Draining {
            return Err(Error::NotDraining { id });
        }
        if view.holds_replicas(id) {
            return Err(Error::StillHolds { id });
        }
        Ok(propose(
            &[Event::BrokerRemoved { broker: id }],
            Response::Done,
        ))
    }
}
