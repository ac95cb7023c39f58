//! Brokers, topics and partitions as the messages that events, snapshots and commands hold. Lists
//! are sorted, so that equal values give equal bytes.

use highwater_consensus::ReplicaId;
use highwater_proto::BrokerId;
use highwater_proto::internal::v1 as wire;
use highwater_proto::wire::{Wire, enumerations, records, zero_as_none};

use super::image::{Broker, BrokerState, DeletedTopic, FOUNDING_REPLICA, Listener, Start, Topic};
use super::partition::{Partition, Reassignment, Recovery, RemovedReplica, ReplicaAssignment};

records! {
    Listener as wire::Listener { name, host, port with port }
    DeletedTopic as wire::DeletedTopic {
        topic else "a deleted topic is not named",
        waiting: waiting_broker_ids
    }
    Partition as wire::Partition {
        group: group_id,
        replicas,
        founders: founder_ids,
        epoch,
        lost: lost_replica_ids,
        reassignment,
        recovery,
        last_loss: last_loss_group_id with zero_as_none
    }
    Reassignment as wire::Reassignment { target, is_cancelled }
    Recovery as wire::Recovery { lost: lost_broker_ids, log_end_offset, has_begun }
    ReplicaAssignment as wire::Replica { id: replica_id, broker: broker_id }
    RemovedReplica as wire::RemovedReplica {
        topic_id, partition, group: group_id, broker: broker_id;
        ignoring replica_id
    }
}

enumerations! {
    BrokerState as wire::BrokerState { Active: Unspecified, Draining, Replaceable }
        else |state| Err(format!("a broker's state {state} is not known"));
}

impl Wire<wire::Broker> for Broker {
    fn encode(&self) -> wire::Broker {
        wire::Broker {
            broker_id: self.id.0,
            incarnation_id: self.incarnation_id.encode(),
            listeners: self.listeners.encode(),
            rack: zero_as_none::encode(&self.rack),
            controller_replica_id: self.controller_replica.0,
            state: self.state.encode(),
            start_number: self.start.number,
            run_id: self.start.run_id,
            feature_level: self.start.feature_level,
            lost_controller_replica_id: None,
            is_set_back: false,
        }
    }

    fn decode(broker: wire::Broker) -> Result<Self, String> {
        Ok(Self {
            state: Wire::decode(broker.state)?,
            start: Start {
                number: broker.start_number,
                run_id: broker.run_id,
                feature_level: broker.feature_level,
            },
            id: BrokerId(broker.broker_id),
            incarnation_id: Wire::decode(broker.incarnation_id)?,
            // The stored data of the first single-broker clusters has no replica id.
            controller_replica: match broker.controller_replica_id {
                0 => FOUNDING_REPLICA,
                id => ReplicaId(id),
            },
            listeners: Wire::decode(broker.listeners)?,
            rack: zero_as_none::decode(broker.rack)?,
        })
    }
}

impl Wire<wire::Topic> for Topic {
    fn encode(&self) -> wire::Topic {
        wire::Topic {
            topic_id: self.id.encode(),
            name: self.name.clone(),
            replication_factor: self.replication_factor,
            partitions: self.partitions.encode(),
            configs: self.overrides.encode(),
        }
    }

    fn decode(topic: wire::Topic) -> Result<Self, String> {
        let overrides = Wire::decode(topic.configs)?;
        Ok(Self {
            id: Wire::decode(topic.topic_id)?,
            name: topic.name,
            replication_factor: topic.replication_factor,
            partitions: Wire::decode(topic.partitions)?,
            config: Self::config_of(&overrides, topic.replication_factor),
            overrides,
        })
    }
}

/// A field adapter for a port, because protobuf has no 16-bit integers.
mod port {
    pub(super) fn encode(port: &u16) -> u32 {
        u32::from(*port)
    }

    pub(super) fn decode(port: u32) -> Result<u16, String> {
        u16::try_from(port).map_err(|_| format!("port {port}"))
    }
}
