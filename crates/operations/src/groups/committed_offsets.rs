//! Reads a group's committed offsets.

use std::collections::BTreeSet;

use highwater_cluster::api_error;
use highwater_coordinator::{self as coordinator, Command, CommittedOffset, FetchOffsets};
use highwater_net::access::{Caller, Permission, Resource};
use highwater_proto::{ApiError, TopicIdPartition, boxed};

use super::{Asker, Groups, Stability, allowed, intake};
use crate::coordinators::unexpected;
use crate::named::Named;

/// A partition and its committed offset.
type Committed = (TopicIdPartition, Option<CommittedOffset>);

/// A group's committed offsets.
pub struct FetchedOffsets {
    pub offsets: Vec<Result<Committed, ApiError>>,
    /// Partitions whose offsets an unfinished transaction may replace. A consumer that starts there
    /// might process records twice.
    pub unstable: BTreeSet<TopicIdPartition>,
    /// Changes whenever the group's coordinator may have lost commits; 0 if it never has.
    pub loss_epoch: u64,
}

impl Groups {
    /// Returns a group's committed offsets for `partitions`, in order, or all of them for `None`.
    ///
    /// # Errors
    /// For the request as a whole: what the coordinator refuses.
    #[boxed]
    pub async fn committed<'a>(
        &'a self,
        caller: &Caller,
        asker: Asker<'a>,
        partitions: Option<&[Named<'_>]>,
        stability: Stability,
    ) -> Result<FetchedOffsets, ApiError> {
        let coordinators = &self.coordinators;
        let count = partitions.map_or(0, <[_]>::len);
        intake::check_items(count, &coordinators.config.groups)?;
        let member = intake::member(asker.member, asker.epoch)?;
        let group = allowed(caller, asker.group, Permission::Describe)?;
        let place = match coordinators.exist().await? {
            true => Some(coordinators.place_of(&group).await?),
            false => None,
        };
        let identified =
            partitions.map(|named| self.identities(caller, Permission::Describe, named));
        let wanted: Option<Vec<_>> = identified
            .as_ref()
            .map(|identified| identified.iter().flatten().copied().collect());
        let mut loss_epoch = 0;
        let (found, mut unstable) = match place {
            Some(place) => {
                // The read must include every commit acknowledged before this call.
                coordinators.confirm_leadership(&place).await?;
                let waiting = stability.wait(&place.coordinator, &group, wanted.as_deref());
                let unstable = waiting.await;
                let command = Command::FetchOffsets(FetchOffsets {
                    group,
                    member,
                    partitions: wanted,
                });
                let response = coordinators.ask(&place, command, asker.bytes).await?;
                let coordinator::Response::Offsets(found) = response else {
                    return Err(unexpected());
                };
                loss_epoch = coordinators.loss_epoch(&place);
                (found, unstable)
            }
            None if member.is_some() => {
                let unknown = coordinator::Error::UnknownMember;
                return Err(api_error::of_coordinator(&unknown));
            }
            None => (Vec::new(), BTreeSet::new()),
        };
        let mut found = found.into_iter();
        let Some(identified) = identified else {
            let may_see = |partition: &TopicIdPartition| {
                let topic = self.topic_name(partition.topic);
                let topic = Resource::Topic(&topic);
                caller.can(Permission::Describe, topic)
            };
            unstable.retain(may_see);
            let offsets = found.filter(|one| may_see(&one.0)).map(Ok).collect();
            return Ok(FetchedOffsets {
                offsets,
                unstable,
                loss_epoch,
            });
        };
        let answer = |partition: Result<TopicIdPartition, ApiError>| {
            let partition = partition?;
            Ok((partition, found.next().and_then(|(_, offset)| offset)))
        };
        let offsets = identified.into_iter().map(answer).collect();
        Ok(FetchedOffsets {
            offsets,
            unstable,
            loss_epoch,
        })
    }
}
