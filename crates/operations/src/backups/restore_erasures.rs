//! Lets pending erasures include the restored topics that were deleted before the request.

use std::collections::BTreeMap;

use highwater_backup::{Contents, Error, Objects};
use highwater_controller::erasure::{ErasedTopic, Erasure};
use highwater_proto::loss::UNKNOWN_END_DISTANCE;

use super::restore_plan::Chosen;

impl Chosen {
    /// The topics that are restored, each with end offsets that lie above the restored records and
    /// below those that are written afterwards.
    pub(super) fn erasable(&self, objects: &dyn Objects) -> Result<Vec<ErasedTopic>, Error> {
        let mut topics = BTreeMap::new();
        for topic in self.image.client_topics() {
            if self.topic.as_ref().is_none_or(|only| only.id == topic.id) {
                let erasable = ErasedTopic {
                    id: topic.id,
                    name: topic.name.clone(),
                    end_offsets: vec![UNKNOWN_END_DISTANCE; topic.partitions.len()],
                };
                topics.insert(topic.id, erasable);
            }
        }
        self.root.for_each_entry(objects, |entry| {
            let index = entry.partition.index.0 as usize;
            if let Contents::Records(records) = &entry.contents
                && let Some(topic) = topics.get_mut(&entry.partition.topic)
                && let Some(end) = topic.end_offsets.get_mut(index)
            {
                // A restored partition skips at least this many offsets.
                *end = records.end().0.saturating_add(UNKNOWN_END_DISTANCE);
            }
        })?;
        Ok(topics.into_values().collect())
    }

    /// Has a restored cluster take over these erasures, with the topics that they have missed.
    pub(super) fn take_erasures(
        &mut self,
        objects: &dyn Objects,
        mut erasures: Vec<Erasure>,
    ) -> Result<(), Error> {
        if erasures.is_empty() {
            return Ok(());
        }
        let point_ms = self.root.kept().time_ms;
        for topic in self.erasable(objects)? {
            for erasure in &mut erasures {
                if erasure.has_missed(&topic, point_ms) {
                    erasure.include(topic.clone());
                }
            }
        }
        self.erasures = erasures;
        Ok(())
    }
}
