//! How the heartbeats of Kafka's KIP-848 clients differ from those of Highwater's own.

use highwater_proto::CollectTree as _;

use super::group::ConsumerGroup;
use crate::command::{Heartbeat, HeartbeatKind};
use crate::error::Error;

/// The kind of client that sends a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// Highwater's gRPC client. It lists all owned partitions in each heartbeat.
    Native,
    /// A Kafka client. It omits unchanged fields, may subscribe to nothing, has one heartbeat in
    /// flight at a time, and lists a partition as owned only after it has processed the assignment.
    Kafka(Omitted),
}

/// The fields that a heartbeat leaves out because they are unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Omitted {
    /// The subscription's topic names.
    pub names: bool,
    /// The subscription's regular expression.
    pub regex: bool,
    /// The owned partitions.
    pub owned: bool,
}

/// Fills in the fields that a Kafka client left out.
pub(super) fn complete(group: &ConsumerGroup, heartbeat: &mut Heartbeat) -> Result<(), Error> {
    let Dialect::Kafka(omitted) = heartbeat.dialect else {
        return Ok(());
    };
    if heartbeat.presence == HeartbeatKind::Join {
        return Ok(());
    }
    let instance = heartbeat.instance.as_ref();
    let holder = instance.and_then(|instance| group.instances.get(instance));
    if holder.is_some_and(|holder| *holder != heartbeat.member) {
        return Err(Error::FencedInstance);
    }
    let record = group
        .record(&heartbeat.member)
        .ok_or(Error::UnknownMember)?;
    let (member, held) = (&record.member, &record.held);
    heartbeat.instance = instance.or(member.instance.as_ref()).cloned();
    heartbeat.assignor = heartbeat.assignor.or(member.assignor);
    if let Some(subscription) = &mut heartbeat.subscription {
        if omitted.names {
            subscription.names.clone_from(&member.subscription.names);
        }
        if omitted.regex {
            subscription.regex.clone_from(&member.subscription.regex);
        }
    }
    if omitted.owned {
        heartbeat.owned = held.partitions().collect_tree();
    } else if heartbeat.presence == HeartbeatKind::Stay(held.epoch) {
        // It may acknowledge an assignment that a later one has replaced.
        heartbeat.owned.retain(|owned| held.since(*owned).is_some());
    }
    Ok(())
}
