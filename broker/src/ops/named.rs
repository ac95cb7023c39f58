//! What a request names: it is looked up for those only who may use it, so that nobody else learns
//! whether it exists.

use std::sync::Arc;

use highwater_proto::{ApiError, TopicIdPartition};

use crate::access::{Caller, Permission, Resource};
use crate::cluster::Partitions;
use crate::replica::{HostedPartition, PartitionName, unknown_topic_id};

/// A partition that a request names, if it names one.
pub(crate) type Named<'a> = Result<PartitionName<'a>, ApiError>;

/// A partition that is on this broker.
///
/// # Errors
/// What the caller may not do; those of [`Partitions::find`].
pub(crate) fn partition(
    partitions: &Partitions,
    caller: &Caller,
    permission: Permission,
    named: PartitionName<'_>,
) -> Result<Arc<HostedPartition>, ApiError> {
    check(partitions, caller, permission, named)?;
    let partition = partitions.find(named)?;
    match (caller.client(), permission) {
        (Some(client), Permission::Write) => client.inbound.add_topic(&partition.topic.name),
        (Some(client), Permission::Read) => client.outbound.add_topic(&partition.topic.name),
        _ => {}
    }
    Ok(partition)
}

/// The identity of a partition, wherever it is.
///
/// # Errors
/// What the caller may not do; those of [`Partitions::identify`].
pub(super) fn identity(
    partitions: &Partitions,
    caller: &Caller,
    permission: Permission,
    named: PartitionName<'_>,
) -> Result<TopicIdPartition, ApiError> {
    check(partitions, caller, permission, named)?;
    partitions.identify(named)
}

fn check(
    partitions: &Partitions,
    caller: &Caller,
    permission: Permission,
    named: PartitionName<'_>,
) -> Result<(), ApiError> {
    match (named.topic, named.topic_id) {
        ("", Some(id)) => {
            let image = partitions.cluster.image();
            let topic = image.topic(id);
            let may = topic.is_none_or(|topic| {
                let topic = Resource::Topic(&topic.name);
                caller.may(permission, topic).is_ok()
            });
            may.then_some(()).ok_or_else(|| unknown_topic_id(id))
        }
        (name, _) => caller.may(permission, Resource::Topic(name)),
    }
}
