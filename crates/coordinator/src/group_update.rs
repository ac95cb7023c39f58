//! A working copy of a group, used while one command is decided.

use std::sync::Arc;

use super::event::{Change, Event};
use super::group::Group;

/// The events that a decision has produced so far, and the group with those events applied. The
/// group is copied on the first event.
pub(super) struct GroupUpdate {
    id: Arc<str>,
    group: Arc<Group>,
    events: Vec<Event>,
}

impl GroupUpdate {
    /// Starts from the group's state including pending proposals; `None` for a new group.
    pub(super) fn new(id: &Arc<str>, group: Option<&Arc<Group>>) -> Self {
        Self {
            id: Arc::clone(id),
            group: group.map_or_else(|| Arc::new(Group::new(0)), Arc::clone),
            events: Vec::new(),
        }
    }

    pub(super) fn id(&self) -> &str {
        &self.id
    }

    pub(super) fn group(&self) -> &Group {
        &self.group
    }

    /// The group as it is at this point, which further events leave unchanged.
    pub(super) fn shared(&self) -> Arc<Group> {
        Arc::clone(&self.group)
    }

    pub(super) fn has_events(&self) -> bool {
        !self.events.is_empty()
    }

    pub(super) fn into_events(self) -> Vec<Event> {
        self.events
    }

    /// Applies a change to the working copy and adds its event.
    pub(super) fn record(&mut self, change: impl Into<Change>) {
        let change = change.into();
        Arc::make_mut(&mut self.group)
            .apply(&change)
            .expect("a decision records valid changes");
        self.events.push(Event {
            group: Arc::clone(&self.id),
            change,
        });
    }
}
