//! The controls of queues that a coordinator has committed and partitions have not confirmed, as
//! other threads see them.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_proto::queue::Control;
use highwater_proto::{ApiError, TopicIdPartition};
use tokio::sync::watch;

use crate::share::Confirmed;

/// Only groups with a pending control have an entry.
type ByGroup = BTreeMap<Arc<str>, BTreeMap<TopicIdPartition, PendingControl>>;

/// A control on its way to a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingControl {
    /// The partition.
    pub partition: TopicIdPartition,
    /// The control.
    pub control: Control,
    /// Set if it opens a queue again.
    pub confirmed: Option<Confirmed>,
    /// Why this broker's last attempt to deliver it has failed.
    pub failure: Option<ApiError>,
}

impl PendingControl {
    /// The failure, if waiting does not mend it.
    fn refusal(&self) -> Option<&ApiError> {
        self.failure.as_ref().filter(|error| !error.is_retriable())
    }
}

/// The pending controls of all share groups of one coordinator.
#[derive(Debug, Default)]
pub struct PendingControls(watch::Sender<ByGroup>);

/// Tells when the pending controls of a coordinator have changed.
#[derive(Debug)]
pub struct ControlsWatch(watch::Receiver<ByGroup>);

impl ControlsWatch {
    /// All pending controls: at once the first time, and then after each change.
    pub async fn next(&mut self) -> Vec<PendingControl> {
        if self.0.changed().await.is_err() {
            return std::future::pending().await;
        }
        all_of(&self.0.borrow_and_update())
    }
}

impl PendingControls {
    /// All of them, by group and partition.
    pub fn all(&self) -> Vec<PendingControl> {
        all_of(&self.0.borrow())
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.0.borrow().is_empty()
    }

    /// A watch of all of them.
    pub fn watch(&self) -> ControlsWatch {
        let mut changes = self.0.subscribe();
        changes.mark_changed();
        ControlsWatch(changes)
    }

    /// The pending control of a group for one partition.
    pub fn get(&self, group: &str, partition: TopicIdPartition) -> Option<PendingControl> {
        self.0.borrow().get(group)?.get(&partition).cloned()
    }

    /// Waits until none of the awaited controls of a group is pending.
    ///
    /// # Errors
    /// A partition's refusal, once only refused ones are left.
    pub async fn confirmed(
        &self,
        group: &str,
        is_awaited: impl Fn(&PendingControl) -> bool,
    ) -> Result<(), ApiError> {
        let mut changes = self.0.subscribe();
        loop {
            let outcome = outcome_of(&changes.borrow_and_update(), group, &is_awaited);
            if let Some(outcome) = outcome {
                return outcome;
            }
            changes.changed().await.expect("`self` holds the sender");
        }
    }

    /// Notes why a control could not be delivered, if it is still pending.
    pub fn note_failure(&self, partition: TopicIdPartition, control: &Control, error: ApiError) {
        self.0.send_if_modified(|groups| {
            let of_group = groups.get_mut(&control.group);
            let pending = of_group.and_then(|all| all.get_mut(&partition));
            let Some(pending) = pending.filter(|it| it.control.generation == control.generation)
            else {
                return false;
            };
            let was_refused = pending.refusal().is_some();
            pending.failure = Some(error);
            // No other failure ends a wait.
            !was_refused && pending.refusal().is_some()
        });
    }

    /// Replaces the controls of a group. One whose generation stays keeps its failure.
    pub(crate) fn publish(&self, group: &Arc<str>, controls: Vec<PendingControl>) {
        self.0.send_if_modified(|groups| {
            let before = groups.remove(group).unwrap_or_default();
            let mut after = BTreeMap::new();
            for mut pending in controls {
                let known = before.get(&pending.partition);
                let known = known.filter(|it| it.control.generation == pending.control.generation);
                pending.failure = known.and_then(|it| it.failure.clone());
                after.insert(pending.partition, pending);
            }
            let has_changed = after != before;
            if !after.is_empty() {
                groups.insert(Arc::clone(group), after);
            }
            has_changed
        });
    }

    /// The ids of the groups that have any.
    pub(crate) fn groups(&self) -> Vec<Arc<str>> {
        self.0.borrow().keys().cloned().collect()
    }
}

fn all_of(groups: &ByGroup) -> Vec<PendingControl> {
    let all = groups.values().flat_map(BTreeMap::values);
    all.cloned().collect()
}

/// How a wait for controls ends; `None` while one of them is on its way.
fn outcome_of(
    groups: &ByGroup,
    group: &str,
    is_awaited: impl Fn(&PendingControl) -> bool,
) -> Option<Result<(), ApiError>> {
    let of_group = groups.get(group).into_iter().flat_map(BTreeMap::values);
    let mut refusal = None;
    for pending in of_group.filter(|it| is_awaited(it)) {
        refusal = Some(pending.refusal()?);
    }
    Some(refusal.cloned().map_or(Ok(()), Err))
}

#[cfg(test)]
mod tests {
    use highwater_proto::queue::Action;
    use highwater_proto::{PartitionIndex, Reason, TopicId};

    use super::*;

    fn control(index: u32, generation: u64) -> PendingControl {
        let partition = TopicIdPartition {
            topic: TopicId::default(),
            index: PartitionIndex(index),
        };
        let control = Control {
            group: "g".into(),
            generation,
            is_native: false,
            action: Action::Drop,
        };
        PendingControl {
            partition,
            control,
            confirmed: None,
            failure: None,
        }
    }

    #[test]
    fn a_wait_ends_when_each_control_is_confirmed_or_refused() {
        let (controls, group) = (PendingControls::default(), Arc::<str>::from("g"));
        let outcome = || {
            let outcome = outcome_of(&controls.0.borrow(), "g", |_| true);
            outcome.map(|it| it.map_err(|error| error.reason))
        };
        let fail = |index, reason| {
            let failed = control(index, 1);
            controls.note_failure(failed.partition, &failed.control, ApiError::new(reason, ""));
        };
        controls.publish(&group, vec![control(0, 1), control(1, 1)]);
        fail(0, Reason::LimitExceeded);
        fail(1, Reason::LeaderNotAvailable);
        assert_eq!(outcome(), None);
        controls.publish(&group, vec![control(0, 1)]);
        assert_eq!(outcome(), Some(Err(Reason::LimitExceeded)));
        controls.publish(&group, vec![control(0, 2)]);
        fail(0, Reason::LimitExceeded);
        assert_eq!(outcome(), None, "that failure is of an earlier control");
        controls.publish(&group, Vec::new());
        assert_eq!(outcome(), Some(Ok(())));
        assert!(controls.is_empty());
    }
}
