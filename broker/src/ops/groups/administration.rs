//! Describes, lists and deletes consumer groups.

use highwater_proto::ApiError;

use super::{GroupList, Groups, allowed};
use crate::access::{Caller, Permission, Resource};
use crate::coordinator::{self, Command, GroupSummary, GroupView};
use crate::ops::coordinators::{LocalCoordinator, hint_of, unexpected};

impl Groups {
    /// A group with all of its members.
    ///
    /// # Errors
    /// What the coordinator refuses.
    pub(crate) async fn describe(
        &self,
        caller: &Caller,
        group: &str,
    ) -> Result<GroupView, ApiError> {
        let group = allowed(caller, group, Permission::Describe)?;
        let place = self.coordinators.place_of(&group).await?;
        self.coordinators.confirm_leadership(&place).await?;
        let bytes = group.len();
        let (at, catalog) = (self.coordination.now(), self.coordination.catalog());
        let command = Command::Describe { group, at, catalog };
        match self.coordinators.ask(&place, command, bytes).await? {
            coordinator::Response::Group(group) => Ok(*group),
            _ => Err(unexpected()),
        }
    }

    /// The groups that this broker coordinates, as far as the caller may describe them.
    ///
    /// # Errors
    /// The controller's error, if the coordinators had to be created first.
    pub(crate) async fn list(&self, caller: &Caller) -> Result<GroupList, ApiError> {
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
        list.groups.sort_by(|a, b| a.id.cmp(&b.id));
        Ok(list)
    }

    async fn groups_at(&self, place: &LocalCoordinator) -> Result<Vec<GroupSummary>, ApiError> {
        self.coordinators.confirm_leadership(place).await?;
        match self.coordinators.ask(place, Command::List, 0).await? {
            coordinator::Response::Groups(groups) => Ok(groups),
            _ => Err(unexpected()),
        }
    }

    /// Deletes a group without members, and its offsets.
    ///
    /// # Errors
    /// What the coordinator refuses.
    pub(crate) async fn delete(&self, caller: &Caller, group: &str) -> Result<(), ApiError> {
        let group = allowed(caller, group, Permission::Delete)?;
        let place = self.coordinators.place_of(&group).await?;
        let bytes = group.len();
        let command = Command::DeleteGroup { group };
        match self.coordinators.ask(&place, command, bytes).await? {
            coordinator::Response::Done => Ok(()),
            _ => Err(unexpected()),
        }
    }
}
