//! Machine-readable verdicts.

use serde::Serialize;

use crate::cause::{Cause, Progress, Verdict};

/// One verdict, as JSON.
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
    fn new(topic: Option<&str>, partition: Option<u32>, verdict: Verdict) -> Self {
        Self {
            topic: topic.map(str::to_owned),
            partition,
            member: None,
            progress: verdict.progress,
            cause: verdict.cause.name(),
            explanation: verdict.explanation,
        }
    }

    /// About a partition.
    pub(crate) fn of_partition(topic: &str, partition: u32, verdict: Verdict) -> Self {
        Self::new(Some(topic), Some(partition), verdict)
    }

    /// About a share group in a partition. A queue passes over lost records by itself.
    pub(crate) fn of_queue(topic: &str, partition: u32, verdict: Verdict) -> Self {
        let progress = match verdict.cause {
            Cause::RecordsLost => Progress::Moving,
            _ => verdict.progress,
        };
        Self {
            progress,
            ..Self::of_partition(topic, partition, verdict)
        }
    }

    /// About a topic.
    pub(crate) fn of_topic(topic: &str, verdict: Verdict) -> Self {
        Self::new(Some(topic), None, verdict)
    }

    /// About the group.
    pub(crate) fn of_group(verdict: Verdict) -> Self {
        Self::new(None, None, verdict)
    }

    /// About a member.
    pub(crate) fn of_member(member: &str, verdict: Verdict) -> Self {
        Self {
            member: Some(member.to_owned()),
            ..Self::of_group(verdict)
        }
    }
}
