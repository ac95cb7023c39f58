//! The inputs in which an app must not miss a delete.
//!
//! A compacted topic drops a delete `delete.retention.ms` after it has cleaned past it. No offset
//! goes out of range then, and the broker does not say whether there was one. So an app that is
//! too far behind halts, and its operator resumes it if the table had no deletes.

use crate::{Input, Plan};

/// The key of a list with an offset for each partition of a table: how far it is cleaned at the
/// app's first read. A delete below that offset has no earlier record that the app could have.
pub fn first_read_key(topic_id: &str) -> String {
    format!("first-read/{topic_id}")
}

/// Why an app halts that is behind the deletes which have expired.
pub fn expired_deletes_cause(topic: &str, partition: u32) -> String {
    format!(
        "it is behind in {topic}/{partition} by more than that topic's delete.retention.ms, so it \
         may keep rows that were deleted. The state is correct if the topic has had no deletes. \
         Raise that config above the app's pauses and lag"
    )
}

impl Plan {
    /// The inputs of which a stage may keep rows, without the moved topics.
    pub fn row_inputs(&self) -> impl Iterator<Item = &Input> {
        let inputs = self.stages.iter().flat_map(|stage| &stage.inputs);
        inputs.filter(|input| {
            input.moved_format.is_none()
                && (input.is_table
                    || self.readers(&input.topic).any(|it| self.has_latest(it.0))
                    || self.feeds_last_value(&input.topic))
        })
    }
}
