//! A sample of the cluster's state, as the brokers reported it.

use std::collections::{BTreeMap, BTreeSet};

use highwater_proto::CollectTree as _;

use crate::count::Held;

/// The cluster at one moment. All lists are by name or id.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Sample {
    pub(super) brokers: Vec<Broker>,
    pub(super) topics: Vec<Topic>,
    pub(super) groups: Vec<Group>,
}

/// A broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Broker {
    pub(super) id: u32,
    /// Whether the broker that was asked first hears it.
    pub(super) is_up: bool,
}

/// A topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Topic {
    pub(super) name: String,
    /// Changes if the topic is recreated.
    pub(super) id: Vec<u8>,
    pub(super) partitions: Vec<Partition>,
}

/// A partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Partition {
    pub(super) number: u32,
    pub(super) leader: Option<u32>,
    /// Brokers that hold it.
    pub(super) replicas: Vec<u32>,
    /// `None` if its leader did not answer.
    pub(super) log: Option<Log>,
}

/// What the leader of a partition says of its log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Log {
    pub(super) held: Held,
    pub(super) high_watermark: u64,
    pub(super) bytes: u64,
    /// None unless it is compacted.
    pub(super) dirty_bytes: Option<u64>,
}

/// A group. A share group has only queues, and another has none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Group {
    pub(super) id: String,
    pub(super) state: &'static str,
    pub(super) members: u32,
    /// The partitions that its members have.
    pub(super) assigned: BTreeSet<(String, u32)>,
    /// Committed offsets by topic and partition.
    pub(super) committed: BTreeMap<(String, u32), u64>,
    pub(super) queues: Queues,
}

/// The queues of a share group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Queues {
    /// Those whose leaders have answered, by topic and partition.
    pub(super) known: BTreeMap<(String, u32), Queue>,
    /// Whether it has others.
    pub(super) is_incomplete: bool,
}

/// A queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Queue {
    pub(super) lag: u64,
    /// Records that were accepted, rejected or exhausted.
    pub(super) finished: u64,
}

impl Sample {
    /// `None` if the partition is not known, or its leader did not answer.
    pub(super) fn held(&self, topic: &str, partition: u32) -> Option<&Held> {
        Some(&self.topic(topic)?.partition(partition)?.log.as_ref()?.held)
    }

    /// All partitions of the topics in which a group has a committed or assigned partition.
    pub(super) fn partitions_read_by(&self, group: &Group) -> BTreeSet<(String, u32)> {
        let known = group.committed.keys().chain(&group.assigned);
        let names: BTreeSet<&str> = known.clone().map(|(name, _)| name.as_str()).collect_tree();
        let mut places: BTreeSet<_> = known.cloned().collect_tree();
        for topic in names.into_iter().filter_map(|name| self.topic(name)) {
            for partition in &topic.partitions {
                places.insert((topic.name.clone(), partition.number));
            }
        }
        places
    }

    fn topic(&self, name: &str) -> Option<&Topic> {
        let by_name = |known: &Topic| known.name.as_str().cmp(name);
        self.topics.get(self.topics.binary_search_by(by_name).ok()?)
    }
}

impl Topic {
    pub(super) fn partition(&self, number: u32) -> Option<&Partition> {
        self.partitions.iter().find(|known| known.number == number)
    }
}
