//! What the plan of a restore says of the records that were uploaded after its point.

use std::collections::BTreeMap;
use std::time::Instant;

use highwater_backup::{Error, Objects, later};
use highwater_proto::ApiError;

use super::restore_plan::Chosen;
use super::{CALL_TIME, of_bucket, refused};

/// Topics that get a note each.
const MOST_NOTED: usize = 20;

impl Chosen {
    /// Changes the plan of one topic to the records that were uploaded after the point.
    pub(super) fn take_later_records(&mut self, objects: &dyn Objects) -> Result<(), ApiError> {
        let (Some(topic), Some(planned)) = (&self.topic, self.topics.first_mut()) else {
            return Ok(());
        };
        let point = self.root.id;
        let entries = self
            .root
            .entries(objects, |it| it.partition.topic == topic.id);
        self.later = vec![0..0; topic.partitions.len()];
        planned.records = 0;
        planned.bytes = 0;
        for entry in entries.map_err(of_bucket)?.values() {
            let found = later::find(objects, point.cluster, entry).map_err(of_bucket)?;
            planned.records += found.records;
            planned.bytes += found.bytes;
            if let Some(offsets) = self.later.get_mut(entry.partition.index.0 as usize) {
                *offsets = found.offsets;
            }
        }
        if planned.records == 0 {
            return Err(refused(format!(
                "the bucket has no records of that topic from after {point}"
            )));
        }
        planned.groups.clear();
        planned.queues.clear();
        self.notes.push(
            "these are only the records that were uploaded after the restore point. Each partition \
             ends at another moment, so a transaction may be incomplete"
                .to_owned(),
        );
        Ok(())
    }

    /// Says which topics have uploaded records that the point lacks. Looks at as many partitions as
    /// a few seconds allow.
    pub(super) fn note_later_records(&mut self, objects: &dyn Objects) {
        let mut counts = BTreeMap::new();
        let is_complete = self.count_later_records(objects, &mut counts);
        let number = self.root.id.number;
        let notes = &mut self.notes;
        let when = if self.topic.is_none() {
            "after this restore and before highwater remote release, "
        } else {
            ""
        };
        for (name, records) in counts.iter().take(MOST_NOTED) {
            notes.push(format!(
                "{records} records of topic {name} were uploaded after the restore point, and are \
                 not restored. To get them as another topic, {when}run: highwater remote restore \
                 --topic {name} --point {number} --after-point --as {name}-later"
            ));
        }
        if counts.len() > MOST_NOTED || !is_complete.unwrap_or(false) {
            notes.push(format!(
                "more records may have been uploaded after the restore point. To see those of a \
                 topic, {when}run: highwater remote restore --topic TOPIC --point {number} \
                 --after-point --as NAME --dry-run"
            ));
        }
    }

    /// Returns whether it has looked at all partitions.
    fn count_later_records(
        &self,
        objects: &dyn Objects,
        counts: &mut BTreeMap<String, u64>,
    ) -> Result<bool, Error> {
        let root = &self.root;
        let began = Instant::now();
        let entries = root.entries(objects, |entry| {
            let is_wanted = self
                .topic
                .as_ref()
                .is_none_or(|it| it.id == entry.partition.topic);
            is_wanted && entry.records().is_some()
        })?;
        for entry in entries.values() {
            if began.elapsed() >= CALL_TIME {
                return Ok(false);
            }
            let found = later::find(objects, root.id.cluster, entry)?;
            if let Some(topic) = self.image.topic(entry.partition.topic)
                && found.records > 0
            {
                *counts.entry(topic.name.clone()).or_default() += found.records;
            }
        }
        Ok(true)
    }
}
