//! Reads and writes the topic `<app>-plan`.

use std::collections::BTreeMap;

use highwater_client::{BatchEvent, Producer, Record};
use highwater_streams_plan::{PLAN_KEY, Plan, TaskReport, task_key, topics};
use serde::Serialize;
use serde_json::Value;

use super::Instance;
use crate::error::{Error, Result};
use crate::state::Store;

/// The stored plan, which has no stages if the topic has none.
pub(super) async fn read(instance: &Instance) -> Result<Plan> {
    let topic = topics::plan(&instance.settings.name);
    let consumer =
        instance
            .client
            .consumer()
            .assign(&topic, 0, highwater_client::StartOffset::Earliest);
    let mut consumer = consumer.build_batches().await?;
    let mut records = Store::default();
    while let BatchEvent::Batch { bytes, .. } = consumer.recv_batch().await? {
        records.restore(&topic, bytes)?;
    }
    let unreadable = |error: serde_json::Error| {
        Error::Incompatible(format!("the plan in {topic} is unreadable: {error}"))
    };
    let mut values = BTreeMap::<String, Value>::new();
    for &key in Plan::KEYS {
        if let Some(json) = records.get(key.as_bytes())? {
            let value = serde_json::from_slice(&json).map_err(unreadable)?;
            values.insert(key.to_owned(), value);
        }
    }
    Plan::from_records(|key| values.get(key)).map_err(unreadable)
}

pub(super) struct PlanWriter {
    topic: String,
    producer: Producer,
}

impl PlanWriter {
    pub(super) fn new(instance: &Instance) -> Result<Self> {
        Ok(Self {
            topic: topics::plan(&instance.settings.name),
            producer: instance.producer().override_owner().build()?,
        })
    }

    pub(super) async fn write_plan(&self, plan: &Plan) -> Result<()> {
        self.send(PLAN_KEY, plan).await?;
        Ok(self.producer.flush().await?)
    }

    pub(super) async fn write_tasks(&self, tasks: &[TaskReport]) -> Result<()> {
        for task in tasks {
            self.send(&task_key(&task.status.stage, task.status.partition), task)
                .await?;
        }
        Ok(self.producer.flush().await?)
    }

    async fn send(&self, key: &str, value: &impl Serialize) -> Result<()> {
        let json = serde_json::to_string(value).expect("maps in these records have text keys");
        drop(
            self.producer
                .send(Record::to(&self.topic).key(key).value(&json))
                .await?,
        );
        Ok(())
    }
}
