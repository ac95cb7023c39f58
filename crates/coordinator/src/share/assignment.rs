//! Which members of a share group take records from which partitions.
//!
//! A Kafka client fetches from all its partitions at once, or polls their leaders in turn, and the
//! locks run while records wait in its buffer. So such a member is *spread*: it gets an equal share
//! of each topic's partitions, and one at least.
//!
//! Any other member gets all confirmed partitions of its topics while that makes at most
//! [`MAX_PAIRS`] pairs of a member and a partition. Beyond that, the subscribers of a topic get
//! slices of equal length that begin at equal distances. Each partition has a member, and each
//! member a partition of each of its topics, even where that takes more pairs.

use std::sync::Arc;

use highwater_proto::TopicIdPartition;

use super::group::ShareGroup;

/// Pairs of a member and a partition in one group. Each is a request that waits at a leader.
const MAX_PAIRS: usize = 10_000;

/// The assignments of all members at one epoch.
pub(crate) struct Assignment<'a> {
    group: &'a ShareGroup,
    /// For each topic that has both, its subscribers and its confirmed partitions, in order.
    topics: Vec<(&'a [Arc<str>], Vec<TopicIdPartition>)>,
    /// The pairs if each subscriber got all.
    pairs: usize,
}

impl<'a> Assignment<'a> {
    pub(crate) fn new(group: &'a ShareGroup) -> Self {
        let (mut topics, mut pairs) = (Vec::new(), 0);
        for (id, topic) in &group.topics {
            let Some(subscribers) = group.subscribers.get(&topic.name) else {
                continue;
            };
            let confirmed = group.queues_of(*id).filter(|(_, it)| it.is_confirmed);
            let partitions = Vec::from_iter(confirmed.map(|(partition, _)| *partition));
            if !partitions.is_empty() {
                pairs += subscribers.len() * partitions.len();
                topics.push((subscribers.as_slice(), partitions));
            }
        }
        Self {
            group,
            topics,
            pairs,
        }
    }

    /// The partitions of one member, in order.
    pub(crate) fn of(&self, member: &Arc<str>) -> Vec<TopicIdPartition> {
        let is_spread = (self.group.members.get(member)).is_some_and(|it| it.is_spread);
        let mut assigned = Vec::new();
        for (subscribers, partitions) in &self.topics {
            let Ok(rank) = subscribers.binary_search(member) else {
                continue;
            };
            let (members, count) = (subscribers.len(), partitions.len());
            let first = rank * count / members;
            let length = if is_spread {
                ((rank + 1) * count / members - first).max(1)
            } else {
                (count * MAX_PAIRS / self.pairs).clamp(count.div_ceil(members), count)
            };
            assigned.extend((first..first + length).map(|at| partitions[at % count]));
        }
        assigned.sort_unstable();
        assigned
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use highwater_proto::queue::{Action, Start};
    use highwater_proto::{PartitionIndex, TopicId};

    use super::*;
    use crate::share::group::{Change, Member, Queue, QueuedTopic};

    /// A group in which all members subscribe to one topic. The first `spread` are Kafka clients.
    fn group(members: usize, spread: usize, partitions: u32) -> ShareGroup {
        let (topic, name) = (TopicId::default(), "t".to_owned());
        let member = |number: usize| {
            Change::MemberSet(Arc::new(Member {
                id: number.to_string().into(),
                client_id: String::new(),
                client_host: String::new(),
                rack: None,
                session_timeout_ms: 1,
                topics: [name.clone()].into(),
                is_spread: number < spread,
            }))
        };
        let mut changes = Vec::from_iter((0..members).map(member));
        changes.push(QueuedTopic { name, partitions }.into_change(topic));
        let queue = Queue {
            generation: 1,
            action: Action::Open(Start::Latest),
            log: 0,
            is_confirmed: true,
            confirmed: None,
        };
        let indexes = (0..partitions).map(PartitionIndex);
        let queues = indexes.map(|index| (TopicIdPartition { topic, index }, Some(queue)));
        changes.push(Change::QueuesSet(queues.collect()));
        let mut group = ShareGroup::default();
        for change in &changes {
            group.apply(change).unwrap();
        }
        group
    }

    #[test]
    fn kafka_clients_divide_the_partitions_and_native_workers_get_all() {
        for (members, spread, partitions, expected) in [
            (3, 3, 3, "0 1 2"),
            (2, 2, 5, "01 234"),
            (5, 5, 2, "0 0 0 1 1"),
            (1, 1, 3, "012"),
            (3, 2, 3, "0 1 012"),
        ] {
            let group = group(members, spread, partitions);
            let assignment = Assignment::new(&group);
            let show = |member| -> String {
                let assigned = assignment.of(member);
                assigned.iter().map(|it| it.index.to_string()).collect()
            };
            let shown: Vec<_> = group.members.keys().map(show).collect();
            assert_eq!(shown.join(" "), expected);
        }
    }

    #[test]
    fn a_spread_member_keeps_its_bytes() {
        use highwater_proto::internal::v1 as wire;
        use highwater_proto::wire::Wire as _;
        use prost::Message as _;

        let member = Arc::clone(&group(1, 1, 1).members["0"]);
        let event = wire::ShareEvent {
            at_ms: 0,
            change: Change::MemberSet(member).encode(),
        };
        assert_eq!(
            event.encode_to_vec(),
            b"\x1a\x0a\x0a\x010\x28\x01\x32\x01t\x38\x01"
        );
    }

    #[test]
    fn members_get_all_partitions_up_to_the_limit_and_equal_slices_beyond_it() {
        for (members, partitions, each) in [
            (1, 1, 1),
            (6, 3, 3),
            (100, 100, 100),
            (101, 100, 99),
            (3, 5_000, 3_333),
            (7, 20_000, 2_858),
            (5_000, 3, 2),
            (12_000, 3, 1),
        ] {
            let group = group(members, 0, partitions);
            let assignment = Assignment::new(&group);
            let mut takers: BTreeMap<_, usize> = BTreeMap::new();
            for member in group.members.keys() {
                let assigned = assignment.of(member);
                assert_eq!(assigned.len(), each, "{members} x {partitions}");
                assert!(assigned.is_sorted_by(|a, b| a < b));
                for partition in assigned {
                    *takers.entry(partition).or_default() += 1;
                }
            }
            assert_eq!(takers.len(), partitions as usize);
            let (least, most) = (takers.values().min(), takers.values().max());
            assert!(most.unwrap() - least.unwrap() <= 1);
        }
    }
}
