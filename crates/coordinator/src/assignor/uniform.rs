//! Balances partitions evenly across members, moving as few as possible.
//!
//! With identical subscriptions, partition counts differ by at most one, and no equally balanced
//! assignment moves fewer: the members with the most keep the larger shares. With different
//! subscriptions, moving a single partition to another subscriber cannot improve the balance.
//!
//! Racks decide which partitions move: a member first gives up those with no replica in its rack,
//! and free partitions go to members in a replica's rack that are below their share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_proto::{TopicId, TopicIdPartition};

use super::{AssignmentInput, MemberSubscription, Targets};

pub(super) fn assign(input: &AssignmentInput<'_>) -> Targets {
    let mut wanted = input
        .subscriptions
        .values()
        .map(|subscription| subscription.topics);
    let first = wanted.next();
    let is_alike = first.is_none_or(|first| wanted.all(|topics| topics == first));
    let kept = Kept::of(input);
    if is_alike {
        assign_alike(input, kept)
    } else {
        assign_different(input, kept)
    }
}

/// The partitions that members can keep, and the unassigned ones.
struct Kept {
    targets: Targets,
    free: BTreeSet<TopicIdPartition>,
}

impl Kept {
    fn of(input: &AssignmentInput<'_>) -> Self {
        let wanted: BTreeSet<TopicId> = input
            .subscriptions
            .values()
            .flat_map(|subscription| subscription.topics)
            .copied()
            .collect();
        let mut free: BTreeSet<_> = wanted
            .into_iter()
            .flat_map(|topic| input.partitions_of(topic))
            .collect();
        let mut targets = Targets::new();
        for (id, subscription) in &input.subscriptions {
            let kept = subscription.target.iter().filter(|partition| {
                subscription.topics.contains(&partition.topic) && free.remove(partition)
            });
            targets.insert(Arc::clone(id), kept.copied().collect());
        }
        Self { targets, free }
    }
}

/// Assigns when all subscriptions are identical.
fn assign_alike(input: &AssignmentInput<'_>, kept: Kept) -> Targets {
    let Kept {
        mut targets,
        mut free,
    } = kept;
    let members = targets.len();
    if members == 0 {
        return targets;
    }
    let partitions = free.len() + targets.values().map(BTreeSet::len).sum::<usize>();
    let (each, more) = (partitions / members, partitions % members);
    let mut by_size: Vec<_> = targets
        .iter()
        .map(|(id, has)| (has.len(), Arc::clone(id)))
        .collect();
    by_size.sort_by(|a, b| b.0.cmp(&a.0).then_with(|| a.1.cmp(&b.1)));
    let mut shares = BTreeMap::new();
    for (rank, (_, id)) in by_size.into_iter().enumerate() {
        let share = each + usize::from(rank < more);
        if let (Some(has), Some(subscription)) =
            (targets.get_mut(&id), input.subscriptions.get(&id))
        {
            for partition in surplus(input, subscription, has, share) {
                has.remove(&partition);
                free.insert(partition);
            }
        }
        shares.insert(id, share);
    }
    give_near(input, &mut targets, &mut free, &shares);
    let mut rest = free.into_iter();
    for (id, has) in &mut targets {
        let share = shares.get(id).copied().unwrap_or(0);
        let room = share.saturating_sub(has.len());
        has.extend(rest.by_ref().take(room));
    }
    targets
}

/// The partitions that a member gives up to fit its share, those in other racks first.
fn surplus(
    input: &AssignmentInput<'_>,
    subscription: &MemberSubscription<'_>,
    has: &BTreeSet<TopicIdPartition>,
    share: usize,
) -> Vec<TopicIdPartition> {
    let count = has.len().saturating_sub(share);
    if count == 0 {
        return Vec::new();
    }
    let mut ranked: Vec<_> = has
        .iter()
        .map(|partition| (input.is_near(subscription, *partition), *partition))
        .collect();
    // On a tie, the member keeps its lowest partitions.
    ranked.sort_by(|a, b| a.0.cmp(&b.0).then_with(|| b.1.cmp(&a.1)));
    ranked
        .into_iter()
        .take(count)
        .map(|(_, partition)| partition)
        .collect()
}

/// Assigns free partitions to members in the same rack that are below their share.
fn give_near(
    input: &AssignmentInput<'_>,
    targets: &mut Targets,
    free: &mut BTreeSet<TopicIdPartition>,
    shares: &BTreeMap<Arc<str>, usize>,
) {
    for (id, subscription) in &input.subscriptions {
        if subscription.rack.is_none() {
            continue;
        }
        let (Some(has), Some(share)) = (targets.get_mut(id), shares.get(id)) else {
            continue;
        };
        let room = share.saturating_sub(has.len());
        let near = free
            .iter()
            .filter(|partition| input.is_near(subscription, **partition));
        let given: Vec<_> = near.take(room).copied().collect();
        for partition in given {
            free.remove(&partition);
            has.insert(partition);
        }
    }
}

/// Assigns when subscriptions differ.
fn assign_different(input: &AssignmentInput<'_>, kept: Kept) -> Targets {
    let Kept { mut targets, free } = kept;
    let mut subscribers: BTreeMap<TopicId, Vec<&Arc<str>>> = BTreeMap::new();
    for (id, subscription) in &input.subscriptions {
        for topic in subscription.topics {
            subscribers.entry(*topic).or_default().push(id);
        }
    }
    // Topics with the fewest subscribers go first: they have the fewest options.
    let mut free: Vec<_> = free.into_iter().collect();
    free.sort_by_key(|partition| {
        (
            subscribers.get(&partition.topic).map_or(0, Vec::len),
            *partition,
        )
    });
    for partition in free {
        let candidates = subscribers.get(&partition.topic).into_iter().flatten();
        let best = candidates.min_by_key(|id| {
            let is_far = input
                .subscriptions
                .get(**id)
                .is_none_or(|subscription| !input.is_near(subscription, partition));
            (
                targets.get(**id).map_or(0, BTreeSet::len),
                is_far,
                Arc::clone(id),
            )
        });
        if let Some(has) = best.and_then(|id| targets.get_mut(*id)) {
            has.insert(partition);
        }
    }
    even_out(input, &mut targets, &subscribers);
    targets
}

/// Moves single partitions between members whose counts differ by two or more, while possible. It
/// terminates because each move lowers the sum of the squared counts.
fn even_out(
    input: &AssignmentInput<'_>,
    targets: &mut Targets,
    subscribers: &BTreeMap<TopicId, Vec<&Arc<str>>>,
) {
    let mut has_moved = true;
    while has_moved {
        has_moved = false;
        for (topic, subscribers) in subscribers {
            while let Some((from, to)) = uneven(targets, *topic, subscribers) {
                let moving = input.subscriptions.get(&from).and_then(|subscription| {
                    let of_topic = targets.get(&from)?.iter().filter(|has| has.topic == *topic);
                    of_topic.max_by_key(|partition| {
                        (!input.is_near(subscription, **partition), **partition)
                    })
                });
                let Some(moving) = moving.copied() else {
                    break;
                };
                if let Some(has) = targets.get_mut(&from) {
                    has.remove(&moving);
                }
                if let Some(has) = targets.get_mut(&to) {
                    has.insert(moving);
                }
                has_moved = true;
            }
        }
    }
}

/// The member with the most partitions among those that have one of the topic, and the subscriber
/// with the fewest, if the first has at least two more.
fn uneven(
    targets: &Targets,
    topic: TopicId,
    subscribers: &[&Arc<str>],
) -> Option<(Arc<str>, Arc<str>)> {
    let count = |id: &Arc<str>| targets.get(id).map_or(0, BTreeSet::len);
    let has_of_topic = |id: &Arc<str>| {
        let first = TopicIdPartition {
            topic,
            index: highwater_proto::PartitionIndex(0),
        };
        let mut from = targets
            .get(id)
            .into_iter()
            .flat_map(|has| has.range(first..));
        from.next()
            .is_some_and(|partition| partition.topic == topic)
    };
    let holders = subscribers.iter().filter(|id| has_of_topic(id));
    let most = holders.max_by_key(|id| (count(id), std::cmp::Reverse(Arc::clone(id))))?;
    let least = subscribers
        .iter()
        .min_by_key(|id| (count(id), Arc::clone(id)))?;
    (count(most) >= count(least) + 2).then(|| (Arc::clone(most), Arc::clone(least)))
}
