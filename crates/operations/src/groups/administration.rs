//! Describes, lists and deletes groups, and deletes their offsets.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_cluster::api_error;
use highwater_coordinator::{self as coordinator, Command, DeleteOffsets, GroupSummary, GroupView};
use highwater_net::access::{Caller, Permission, Resource};
use highwater_net::audit::{Change, audited};
use highwater_proto::{
    ApiError, CollectTree as _, PartitionIndex, SortIndirect as _, TopicIdPartition, boxed,
};

use super::{Asker, Groups, allowed, intake, results_of};
use crate::confirmation::confirm_by;
use crate::coordinators::{LocalCoordinator, hint_of, unexpected};
use crate::named::Named;

/// The groups that this broker coordinates, and the coordinators of the others.
#[derive(Debug, Default)]
pub struct GroupList {
    /// By id.
    pub groups: Vec<GroupSummary>,
    /// Coordinators that are led elsewhere, each with its broker if known.
    pub elsewhere: Vec<(PartitionIndex, Option<u32>)>,
}

impl Groups {
    /// A group with all of its members.
    ///
    /// # Errors
    /// What the coordinator refuses.
    #[boxed]
    pub async fn describe(&self, caller: &Caller, group: &str) -> Result<GroupView, ApiError> {
        let group = allowed(caller, group, Permission::Describe)?;
        let place = self.place_to_describe(&group).await?;
        let bytes = group.len();
        let (at, catalog) = (self.coordination.now(), self.coordination.catalog());
        let command = Command::Describe { group, at, catalog };
        match self.coordinators.ask(&place, command, bytes).await? {
            coordinator::Response::Group(group) => Ok(*group),
            _ => Err(unexpected()),
        }
    }

    /// As [`confirmed_place_of`](Self::confirmed_place_of), but it creates no coordinators.
    pub(super) async fn place_to_describe(
        &self,
        group: &str,
    ) -> Result<LocalCoordinator, ApiError> {
        if !self.coordinators.exist().await? {
            return Err(api_error::of_coordinator(&coordinator::Error::UnknownGroup));
        }
        self.confirmed_place_of(group).await
    }

    /// A group's coordinator, once a majority has confirmed it. One that has been replaced would
    /// miss the newest groups and members.
    pub(super) async fn confirmed_place_of(
        &self,
        group: &str,
    ) -> Result<LocalCoordinator, ApiError> {
        let place = self.coordinators.place_of(group).await?;
        self.coordinators.confirm_leadership(&place).await?;
        Ok(place)
    }

    /// The groups that this broker coordinates, as far as the caller may describe them.
    ///
    /// # Errors
    /// The controller's error, if this broker cannot tell whether there are coordinators.
    #[boxed]
    pub async fn list(&self, caller: &Caller) -> Result<GroupList, ApiError> {
        let mut list = GroupList::default();
        for (index, place) in self.coordinators.places().await? {
            let listed = match place {
                Ok(place) => self.groups_at(&place).await,
                Err(error) => Err(error),
            };
            match listed {
                Ok(groups) => list.groups.extend(groups),
                Err(error) => list.elsewhere.push((index, hint_of(&error))),
            }
        }
        let may_list = caller.can(Permission::Describe, Resource::Cluster);
        list.groups.retain(|group| {
            let group = Resource::Group(&group.id);
            may_list || caller.can(Permission::Describe, group)
        });
        list.groups.sort_indirect_by(|a, b| a.id.cmp(&b.id));
        Ok(list)
    }

    pub(super) async fn groups_at(
        &self,
        place: &LocalCoordinator,
    ) -> Result<Vec<GroupSummary>, ApiError> {
        self.coordinators.confirm_leadership(place).await?;
        match self.coordinators.ask(place, Command::List, 0).await? {
            coordinator::Response::Groups(groups) => Ok(groups),
            _ => Err(unexpected()),
        }
    }

    /// Deletes a group without members, and its offsets or queues.
    ///
    /// # Errors
    /// What the coordinator refuses; `REQUEST_TIMED_OUT` if a queue is not dropped in time.
    #[boxed]
    pub async fn delete(&self, caller: &Caller, group: &str) -> Result<(), ApiError> {
        let may = || allowed(caller, group, Permission::Delete);
        let group = confirm_by(&self.coordinators.controller, caller, may).await?;
        let place = self.confirmed_place_of(&group).await?;
        let bytes = group.len();
        let audit = caller.change("group_deleted", |event| event.with("group", &group));
        let command = Command::DeleteGroup {
            group: Arc::clone(&group),
        };
        match audited([audit], self.coordinators.ask(&place, command, bytes)).await? {
            coordinator::Response::Done => self.await_drops(caller, &place, &group, None).await,
            _ => Err(unexpected()),
        }
    }

    /// Deletes committed offsets. Returns one result per partition, in order.
    ///
    /// # Errors
    /// For the request as a whole: what the coordinator refuses.
    #[boxed]
    pub async fn delete_offsets<'a>(
        &'a self,
        caller: &Caller,
        asker: Asker<'a>,
        partitions: &[Named<'_>],
    ) -> Result<Vec<Result<(), ApiError>>, ApiError> {
        let coordinators = &self.coordinators;
        intake::check_items(partitions.len(), &coordinators.config.groups)?;
        let may = || allowed(caller, asker.group, Permission::Delete);
        let group = confirm_by(&coordinators.controller, caller, may).await?;
        let place = self.confirmed_place_of(&group).await?;
        let identified = self.identities(caller, Permission::Read, partitions);
        let partitions = Vec::from_iter(identified.iter().flatten().copied());
        let audits = self.audit_deletion(caller, asker.group, partitions.iter());
        let command = Command::DeleteOffsets(DeleteOffsets {
            group,
            partitions,
            catalog: self.coordination.catalog(),
        });
        let results = match coordinators.ask(&place, command, asker.bytes).await {
            Ok(coordinator::Response::Items(refusals)) => results_of(&refusals),
            outcome => {
                let error = outcome.err().unwrap_or_else(unexpected);
                for audit in audits {
                    audit.end(Some(&error));
                }
                return Err(error);
            }
        };
        // The lines name only the partitions that the coordinator did not refuse.
        audits.into_iter().for_each(Change::cancel);
        let asked = identified.iter().flatten().zip(&results);
        let deleted = asked.filter_map(|(partition, result)| result.is_ok().then_some(partition));
        for audit in self.audit_deletion(caller, asker.group, deleted) {
            audit.end(None);
        }
        let mut results = results.into_iter();
        let result = |partition: Result<TopicIdPartition, ApiError>| {
            partition.and_then(|_| results.next().unwrap_or(Ok(())))
        };
        Ok(identified.into_iter().map(result).collect())
    }

    /// Begins an audit for each topic. Deleting an offset that is not there succeeds, so a client
    /// can repeat this at any rate.
    fn audit_deletion<'a>(
        &self,
        caller: &Caller,
        group: &str,
        partitions: impl Iterator<Item = &'a TopicIdPartition>,
    ) -> Vec<Change> {
        let distinct: BTreeSet<_> = partitions.collect_tree();
        let distinct: Vec<_> = distinct.into_iter().collect();
        let topics = distinct.chunk_by(|a, b| a.topic == b.topic);
        Vec::from_iter(topics.map(|of_topic| {
            let audit = caller.change("offset_deleted", |event| {
                event
                    .with("group", group)
                    .with("topic", self.topic_name(of_topic[0].topic))
                    .with_all("partition", of_topic.iter().map(|one| one.index))
            });
            audit.routine()
        }))
    }
}
