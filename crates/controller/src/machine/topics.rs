//! Creates, changes and deletes topics.

use std::sync::Arc;

use highwater_consensus::machine::Decision;
use highwater_proto::{BrokerId, TopicId};
use highwater_topic::config_keys;

use super::assignment::assigned_partitions;
use super::{
    ControllerMachine, Decided, check_replication_factor, default_replication_factor,
    new_partitions, propose, staying,
};
use crate::balance::Disks;
use crate::command::{AddPartitions, AlterTopic, CreateTopic, DeleteTopic, Response};
use crate::error::Error;
use crate::event::Event;
use crate::image::Topic;
use crate::name;

impl ControllerMachine {
    /// `then` follows the topic's event in the same entry.
    pub(super) fn create_topic(
        &self,
        command: CreateTopic,
        disks: &Disks,
        then: Vec<Event>,
    ) -> Decided {
        let view = self.view();
        name::check(&command.name)?;
        if let Some(existing) = view.topic_colliding(&command.name) {
            return Err(Error::TopicAlreadyExists {
                name: command.name,
                existing: existing.name.clone(),
            });
        }
        let count = command.partitions.unwrap_or(self.limits.default_partitions);
        self.check_partitions(0, count)?;
        let replication_factor = command.replication_factor.unwrap_or_else(|| {
            default_replication_factor(
                self.limits.default_replication_factor,
                staying(view).count(),
            )
        });
        let assigned = assigned_partitions(view, count, replication_factor, &command.assignments)?;
        check_replication_factor(view, replication_factor)?;
        let overrides = config_keys::check(&command.configs)?;
        let id = command.topic_id;
        if id.0.is_nil() || view.topic(id).is_some() || view.deleted_topic(id).is_some() {
            return Err(Error::TopicIdUsed { id });
        }
        let response = |topic_id| Response::TopicCreated {
            topic_id,
            partitions: count,
            replication_factor,
        };
        if command.validate_only {
            return Ok(self.unchanged(response(None)));
        }
        let topic = Topic {
            id,
            name: command.name,
            replication_factor,
            partitions: assigned.unwrap_or_else(|| {
                new_partitions(view, count, replication_factor, &command.avoid, disks)
            }),
            config: Topic::config_of(&overrides, replication_factor),
            overrides,
        };
        let mut events = vec![Event::TopicCreated(Arc::new(topic))];
        events.extend(then);
        Ok(propose(&events, response(Some(id))))
    }

    pub(super) fn alter_topic(&self, command: AlterTopic) -> Decided {
        let topic = self.find(&command.name, command.topic_id)?;
        let mut overrides = topic.overrides.clone();
        for name in command.unset {
            config_keys::key(&name)?;
            if command.set.contains_key(&name) {
                return Err(Error::SetAndUnset { name });
            }
            overrides.remove(&name);
        }
        // Only what is new is checked: an override of another version must not stand in the way.
        let set = config_keys::check(&command.set)?;
        overrides.extend(set);
        if command.validate_only || overrides == topic.overrides {
            return Ok(self.unchanged(Response::Done));
        }
        let altered = Event::TopicConfigsAltered {
            topic_id: topic.id,
            overrides,
        };
        Ok(propose(&[altered], Response::Done))
    }

    pub(super) fn add_partitions(&self, command: &AddPartitions, disks: &Disks) -> Decided {
        let view = self.view();
        let topic = self.find(&command.name, command.topic_id)?;
        let now = u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX);
        self.check_partitions(now, command.total)?;
        // Reassignments may have given every partition more replicas, in different numbers.
        let sizes = topic.partitions.iter().map(|one| one.coming().len());
        let least = sizes.min().and_then(|size| u32::try_from(size).ok());
        let factor = topic.replication_factor.max(least.unwrap_or(0));
        let count = command.total - now;
        let assigned = assigned_partitions(view, count, factor, &command.assignments)?;
        check_replication_factor(view, factor)?;
        if command.validate_only {
            return Ok(self.unchanged(Response::Done));
        }
        let added = Event::PartitionsAdded {
            topic_id: topic.id,
            partitions: assigned
                .unwrap_or_else(|| new_partitions(view, count, factor, &command.avoid, disks)),
        };
        Ok(propose(&[added], Response::Done))
    }

    pub(super) fn delete_topic(&self, command: &DeleteTopic) -> Decided {
        let topic_id = self.find(&command.name, command.topic_id)?.id;
        let response = Response::TopicDeleted { topic_id };
        Ok(propose(&[Event::TopicDeleted { topic_id }], response))
    }

    /// A report may come twice, and after the last one nothing is known of the topic any more.
    pub(super) fn report_deletion(
        &self,
        topic_id: TopicId,
        broker: BrokerId,
    ) -> Decision<Response> {
        let deleted = self.view().deleted_topic(topic_id);
        if deleted.is_none_or(|deleted| !deleted.waiting.contains(&broker)) {
            return self.unchanged(Response::Done);
        }
        propose(
            &[Event::TopicDeletionReported { topic_id, broker }],
            Response::Done,
        )
    }
}
