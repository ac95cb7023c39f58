//! The losses in an app's topics and offsets, whether or not an instance has found them yet.

use highwater_client::{Admin, Error, Reason, TopicDescription};
use highwater_streams_plan::Plan;
use highwater_streams_plan::losses::{ACCEPTED_OFFSETS_KEY, accepted_key, epochs, halt_cause};
use serde::Deserialize;
use serde_json::{Value, json};

use super::stored::{StoredApp, or_no_group};

/// What an app depends on.
#[derive(Debug)]
pub(super) struct Dependencies {
    /// Its topics, as far as the user may describe them.
    topics: Vec<TopicDescription>,
    /// The loss epoch of the coordinator that has its offsets.
    offsets_epoch: u64,
}

impl Dependencies {
    pub(super) async fn read(admin: &Admin, app: &str, plan: &Plan) -> Result<Self, Error> {
        let mut topics = Vec::new();
        for topic in admin.topics().await? {
            if !plan.depends_on(app, &topic.name) {
                continue;
            }
            match admin.topic(&topic.name).await {
                // A running app deletes the topics of its finished backfill.
                Err(error) if error.reason() == Reason::UnknownTopicOrPartition => {}
                described => topics.push(described?),
            }
        }
        let commits = or_no_group(admin.commits(app).await)?;
        Ok(Self {
            topics,
            offsets_epoch: commits.loss_epoch,
        })
    }

    /// Why the app is halted, or will be when it starts.
    pub(super) fn halt(&self, app: &StoredApp, plan: &Plan) -> Option<String> {
        if let Some(cause) = app.stored_halt() {
            return Some(cause.to_owned());
        }
        for topic in &self.topics {
            let accepted = app.records.get(&accepted_key(topic));
            let accepted = accepted.and_then(|json| Vec::<u64>::deserialize(json).ok());
            if let Some(cause) = halt_cause(topic, &accepted.unwrap_or_default()) {
                return Some(cause);
            }
        }
        let accepted = app.records.get(ACCEPTED_OFFSETS_KEY);
        plan.offsets_halt_cause(self.offsets_epoch, accepted.and_then(Value::as_u64))
    }

    /// The records of the plan topic that accept all these losses.
    pub(super) fn acceptance(&self) -> Vec<(String, Value)> {
        let record = |topic| Some((accepted_key(topic), json!(epochs(topic)?)));
        let mut records: Vec<_> = self.topics.iter().filter_map(record).collect();
        if self.offsets_epoch != 0 {
            records.push((ACCEPTED_OFFSETS_KEY.to_owned(), json!(self.offsets_epoch)));
        }
        records
    }
}
