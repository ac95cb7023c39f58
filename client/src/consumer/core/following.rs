//! Starts reading partitions that are added to a topic.

use std::sync::Arc;

use highwater_proto::TopicId;

use super::Core;
use crate::StartOffset;
use crate::metadata::Metadata;

impl Core {
    /// Reads all partitions of a topic that are not read yet from their first record, now and
    /// whenever the metadata names a new one.
    pub(crate) fn follow(&mut self, topic: Arc<str>, topic_id: TopicId) {
        self.followed.push((topic, topic_id));
        self.topics_changed = true;
    }

    /// Topic and partition of each place from `place` on.
    pub(crate) fn partitions_from(
        &self,
        place: usize,
    ) -> impl Iterator<Item = (Arc<str>, u32)> + '_ {
        let partitions = self.partitions.iter().skip(place);
        partitions.map(|partition| (Arc::clone(&partition.topic), partition.partition))
    }

    pub(super) fn read_new_partitions(&mut self, metadata: &Metadata) {
        for (topic, topic_id) in self.followed.clone() {
            let known = metadata.topic(&topic).filter(|known| known.id == topic_id);
            let partitions = known.map_or(0, |known| known.partitions());
            for partition in 0..partitions {
                if !self.places.contains_key(&(topic_id, partition)) {
                    self.add(
                        Arc::clone(&topic),
                        topic_id,
                        partition,
                        StartOffset::Earliest,
                    );
                }
            }
        }
    }
}
