//! Resolves the resources that a request names. Authorization comes first, so that unauthorized
//! callers cannot learn whether a resource exists.

use std::sync::Arc;

use highwater_cluster::Partitions;
use highwater_machines::{HostedPartition, PartitionName, unknown_topic_id};
use highwater_net::access::{Caller, Permission, Resource};
use highwater_proto::{ApiError, TopicIdPartition};

/// A partition that a request names, if it names one.
pub type Named<'a> = Result<PartitionName<'a>, ApiError>;

/// A partition that is on this broker.
///
/// # Errors
/// Missing permission; those of [`Partitions::find`].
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
/// Missing permission; those of [`Partitions::identify`].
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
    let ("", Some(id)) = (named.topic, named.topic_id) else {
        return caller.may(permission, Resource::Topic(named.topic));
    };
    let image = partitions.cluster.image();
    // A deleted topic leaves the image before its partitions stop, so it must be refused here.
    let topic = Resource::Topic(&image.topic(id).ok_or_else(|| unknown_topic_id(id))?.name);
    caller.may(permission, topic).map_err(|error| {
        if error.is_retriable() || caller.can(Permission::Describe, topic) {
            return error;
        }
        let who = &caller.login().principal;
        let message = format!("{who} has no {permission} permission on the topic with the id {id}");
        ApiError::new(error.reason, message)
    })
}
