//! The range assignor: each member gets a contiguous range of each topic's partitions.
//!
//! Members are sorted the same way for every topic, so members that subscribe to the same topics
//! with equal partition counts get the same partitions of each. Static members are sorted by
//! instance id, which survives a restart.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{AssignmentInput, Targets};

pub(super) fn assign(input: &AssignmentInput<'_>) -> Targets {
    let mut order: Vec<_> = input.subscriptions.iter().collect();
    order.sort_by_key(|(id, subscription)| {
        (
            subscription.instance.is_none(),
            subscription.instance,
            Arc::clone(id),
        )
    });
    let mut targets: Targets = input
        .subscriptions
        .keys()
        .map(|id| (Arc::clone(id), Default::default()))
        .collect();
    let mut subscribers: BTreeMap<_, Vec<&Arc<str>>> = BTreeMap::new();
    for (id, subscription) in order {
        for topic in subscription.topics {
            subscribers.entry(*topic).or_default().push(id);
        }
    }
    for (topic, subscribers) in subscribers {
        let partitions: Vec<_> = input.partitions_of(topic).collect();
        let (each, more) = (
            partitions.len() / subscribers.len(),
            partitions.len() % subscribers.len(),
        );
        let mut rest = partitions.into_iter();
        for (rank, id) in subscribers.into_iter().enumerate() {
            let share = each + usize::from(rank < more);
            if let Some(target) = targets.get_mut(id) {
                target.extend(rest.by_ref().take(share));
            }
        }
    }
    targets
}
