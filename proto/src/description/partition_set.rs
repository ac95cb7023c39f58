//! The partitions of a group member or a transaction.

use std::collections::{BTreeSet, btree_set};
use std::iter::Map;
use std::sync::Arc;

use crate::wire::Wire;
use crate::{TopicId, TopicPartition, v1};

type Entry = (TopicPartition, TopicId);

/// Partitions, sorted by topic name and number. The name of a deleted topic is empty, so the set
/// also keeps the topic id of each partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionSet(BTreeSet<Entry>);

impl PartitionSet {
    /// Adds partitions of the topic with this name and id.
    pub fn insert(&mut self, topic: &str, id: TopicId, partitions: &[u32]) {
        let name: Arc<str> = topic.into();
        for &partition in partitions {
            let topic = Arc::clone(&name);
            self.0.insert((TopicPartition { topic, partition }, id));
        }
    }

    /// Whether the set has a partition with this topic name and number.
    #[must_use]
    pub fn contains(&self, partition: &TopicPartition) -> bool {
        // The default id is the lowest.
        let lowest = (partition.clone(), TopicId::default());
        let next = self.0.range(lowest..).next();
        next.is_some_and(|(found, _)| found == partition)
    }

    /// The partitions in order.
    pub fn iter(&self) -> <&Self as IntoIterator>::IntoIter {
        self.into_iter()
    }

    /// Number of partitions.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether the set has no partition.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl<'a> IntoIterator for &'a PartitionSet {
    type Item = &'a TopicPartition;
    type IntoIter = Map<btree_set::Iter<'a, Entry>, fn(&Entry) -> &TopicPartition>;

    fn into_iter(self) -> Self::IntoIter {
        let without_id: fn(&Entry) -> &TopicPartition = |entry| &entry.0;
        self.0.iter().map(without_id)
    }
}

/// One message for each topic.
impl Wire<Vec<v1::TopicPartitions>> for PartitionSet {
    fn encode(&self) -> Vec<v1::TopicPartitions> {
        let mut messages: Vec<v1::TopicPartitions> = Vec::new();
        for (TopicPartition { topic, partition }, id) in &self.0 {
            // Deleted topics share the empty name, so their partitions alternate.
            let newest_first = messages.iter_mut().rev();
            let mut same_name = newest_first.take_while(|message| *message.topic == **topic);
            match same_name.find(|message| message.topic_id[..] == id.as_bytes()[..]) {
                Some(message) => message.partitions.push(*partition),
                None => messages.push(v1::TopicPartitions {
                    topic: topic.encode(),
                    topic_id: id.encode(),
                    partitions: vec![*partition],
                }),
            }
        }
        messages
    }

    fn decode(messages: Vec<v1::TopicPartitions>) -> Result<Self, String> {
        let mut set = Self::default();
        for message in messages {
            let id = TopicId::decode(message.topic_id)?;
            set.insert(&message.topic, id, &message.partitions);
        }
        Ok(set)
    }
}
