//! The losses in an app's topics, and which of them its operator has accepted.
//!
//! An app commits its state, its offsets and its results together. When one partition loses
//! records, these no longer fit, so the app halts. The plan topic has the loss epochs up to which
//! it goes on nevertheless.

use highwater_proto::description::TopicDescription;
use highwater_proto::loss::LossCause;

use crate::{Plan, VERSION, pattern, topics};

/// The key of the accepted loss epoch of the coordinator that has the app's offsets.
pub const ACCEPTED_OFFSETS_KEY: &str = "loss-epochs/offsets";

/// The key of the [`epochs`] of a topic that are accepted. Without it, no loss is.
pub fn accepted_key(topic: &TopicDescription) -> String {
    format!("loss-epochs/{}", topic.id)
}

/// The loss epoch of each partition. `None` if no partition has had a loss.
pub fn epochs(topic: &TopicDescription) -> Option<Vec<u64>> {
    let partitions = topic.partitions.iter();
    let epochs: Vec<u64> = partitions.map(|it| it.losses.epoch()).collect();
    epochs.iter().any(|epoch| *epoch > 0).then_some(epochs)
}

/// Why an app must halt, if a topic that it depends on has a loss after the `accepted` epochs. A
/// restore of the whole cluster is no cause, because all topics and offsets go back together.
pub fn halt_cause(topic: &TopicDescription, accepted: &[u64]) -> Option<String> {
    topic.partitions.iter().find_map(|partition| {
        let number = partition.partition;
        let epoch = accepted.get(number as usize).copied().unwrap_or(0);
        let mut losses = partition.losses.iter();
        losses.find(|loss| loss.cause == LossCause::Failure && loss.offsets.end > epoch)?;
        Some(format!(
            "{}/{number} may have lost records in a power loss, a repair or a recovery, so its \
             state, offsets and results may not fit together",
            topic.name
        ))
    })
}

impl Plan {
    /// Why the app of this stored plan must halt, if the coordinator of its offsets has had a loss
    /// since the `accepted` epoch. An app that has not run has no offsets to lose, and one of an
    /// earlier version has not stored the epoch at which it began.
    pub fn offsets_halt_cause(&self, epoch: u64, accepted: Option<u64>) -> Option<String> {
        let has_noted_epoch = !self.stages.is_empty() && self.version >= VERSION;
        if !has_noted_epoch || epoch == 0 || accepted == Some(epoch) {
            return None;
        }
        let cause = "a recovery or a repair may have set back its offsets, so it would process \
                     records twice";
        Some(cause.to_owned())
    }

    /// Whether the app has wrong results if this topic loses records: its plan topic, changelogs,
    /// repartition topics, retry topics and outputs, and the topics of a backfill.
    pub fn depends_on(&self, app: &str, topic: &str) -> bool {
        let is_written = |stage: &crate::Stage| {
            let mut outputs = stage.outputs.iter();
            stage.state_topic.as_deref() == Some(topic)
                || outputs.any(|output| pattern::matches(output, topic))
        };
        let mut states = self.state.values();
        self.stages.iter().any(is_written)
            || topics::parse_plan(topic) == Some(app)
            || topics::parse_retry(topic).is_some_and(|(of, _)| of == app)
            || topic.starts_with(&topics::backfill_prefix(app))
            || states.any(|state| topics::state(app, &state.stage) == topic)
    }
}
