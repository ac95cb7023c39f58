//! Machine-readable diagnoses.

use serde::Serialize;

use crate::cause::{Cause, Diagnosis, Progress};

/// One diagnosis, as JSON.
#[derive(Debug, Serialize)]
pub struct Line {
    /// Absent if the line is about the group as a whole, or about a member.
    pub topic: Option<String>,
    /// Also absent if the line is about the whole topic.
    pub partition: Option<u32>,
    /// Present if the line is about a member without partitions.
    pub member: Option<String>,
    /// Whether it moves.
    pub progress: Progress,
    /// The cause, by its stable name.
    pub cause: &'static str,
    /// The same as a sentence, with what can be done.
    pub explanation: String,
}

impl Line {
    fn new(topic: Option<&str>, partition: Option<u32>, diagnosis: Diagnosis) -> Self {
        Self {
            topic: topic.map(str::to_owned),
            partition,
            member: None,
            progress: diagnosis.progress,
            cause: diagnosis.cause.name(),
            explanation: diagnosis.explanation,
        }
    }

    /// About a partition.
    pub(crate) fn of_partition(topic: &str, partition: u32, diagnosis: Diagnosis) -> Self {
        Self::new(Some(topic), Some(partition), diagnosis)
    }

    /// About a share group in a partition. A queue passes over lost records by itself.
    pub(crate) fn of_queue(topic: &str, partition: u32, diagnosis: Diagnosis) -> Self {
        let progress = match diagnosis.cause {
            Cause::RecordsLost => Progress::Moving,
            _ => diagnosis.progress,
        };
        Self {
            progress,
            ..Self::of_partition(topic, partition, diagnosis)
        }
    }

    /// About a topic.
    pub(crate) fn of_topic(topic: &str, diagnosis: Diagnosis) -> Self {
        Self::new(Some(topic), None, diagnosis)
    }

    /// About the group.
    pub(crate) fn of_group(diagnosis: Diagnosis) -> Self {
        Self::new(None, None, diagnosis)
    }

    /// About a member.
    pub(crate) fn of_member(member: &str, diagnosis: Diagnosis) -> Self {
        Self {
            member: Some(member.to_owned()),
            ..Self::of_group(diagnosis)
        }
    }
}
