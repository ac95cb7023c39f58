//! Reads and writes the topic `<app>-plan`.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_client::{
    BatchBuilder, BatchEvent, NewRecord, Offset, Producer, RawClient, Record, StartOffset,
};
use highwater_streams_plan::{HALT_KEY, PLAN_KEY, Plan, TaskReport, task_key, topics};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{Instance, wall_clock};
use crate::error::{Error, Result};
use crate::state::Store;

/// The time that a record which is appended may need to become readable.
const COMMIT_PAUSE: Duration = Duration::from_millis(20);

/// The stored plan, which has no stages if the topic has none.
pub(super) async fn read(instance: &Instance) -> Result<Plan> {
    let mut reading = Reading::new(instance);
    reading.read_on().await?;
    Ok(reading.plan)
}

/// The topic as far as it is read.
pub(super) struct Reading<'a> {
    instance: &'a Instance,
    topic: String,
    /// The last value of each key.
    records: Store,
    /// The plan that these make up.
    pub(super) plan: Plan,
    /// `None` until it is read.
    end: Option<Offset>,
}

impl<'a> Reading<'a> {
    pub(super) fn new(instance: &'a Instance) -> Self {
        Self {
            instance,
            topic: topics::plan(&instance.settings.name),
            records: Store::default(),
            plan: Plan::default(),
            end: None,
        }
    }

    /// Stores `new` if the stored plan is still the one that was read. False if another copy has
    /// stored a third one.
    pub(super) async fn replace(&mut self, new: &Plan) -> Result<bool> {
        let (instance, old) = (self.instance, self.plan.clone());
        let raw = RawClient::new(&instance.client);
        let to = highwater_proto::v1::TopicPartition {
            topic: self.topic.clone(),
            ..Default::default()
        };
        let mut builder = BatchBuilder::new();
        let appended = builder.append(&NewRecord {
            timestamp_ms: wall_clock().as_millis(),
            key: Some(PLAN_KEY.as_bytes()),
            value: Some(json(new).as_bytes()),
            headers: &[],
        });
        let batch = appended.and_then(|_| builder.finish(instance.settings.compression, None));
        let batch = batch.map_err(|error| highwater_client::Error::Record(error.into()))?;
        // Reports of tasks come between too.
        while self.plan == old {
            let end = self.end.unwrap_or(Offset(0));
            if raw.produce_at(&to, batch.clone(), end).await? {
                return Ok(true);
            }
            self.read_on().await?;
            if self.end == Some(end) {
                tokio::time::sleep(COMMIT_PAUSE).await;
            }
        }
        Ok(self.plan == *new)
    }

    /// Reads to the topic's end.
    pub(super) async fn read_on(&mut self) -> Result<()> {
        let topic = &self.topic;
        let next = self.end.map_or(StartOffset::Earliest, StartOffset::Offset);
        let consumer = self
            .instance
            .client
            .consumer()
            .skip_deleted()
            .assign(topic, 0, next);
        let mut consumer = consumer.build_batches().await?;
        let end = loop {
            match consumer.recv_batch().await? {
                BatchEvent::Batch { bytes, .. } => self.records.restore(topic, bytes)?,
                BatchEvent::AtEnd { offset, .. } => break offset,
            };
        };
        self.end = Some(end);
        let mut values = BTreeMap::<&str, Value>::new();
        for &key in Plan::KEYS {
            values.extend(self.value(key)?.map(|value| (key, value)));
        }
        let plan = Plan::from_records(|key| values.get(key));
        self.plan = plan.map_err(|error| self.unreadable(&error))?;
        Ok(())
    }

    /// Whether the app is halted, or another instance has found misplaced keys that `own` ignores.
    pub(super) fn outdates(&self, own: &Plan) -> Result<bool> {
        let is_halted = self.value::<String>(HALT_KEY)?.is_some();
        Ok(is_halted || !self.plan.repartitioned.is_subset(&own.repartitioned))
    }

    /// The last value of a key.
    pub(super) fn value<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>> {
        let json = self.records.get(key.as_bytes())?;
        let value = json.map(|json| serde_json::from_slice(&json)).transpose();
        value.map_err(|error| self.unreadable(&error))
    }

    fn unreadable(&self, error: &serde_json::Error) -> Error {
        Error::Incompatible(format!("the plan in {} is unreadable: {error}", self.topic))
    }
}

fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("maps in these records have text keys")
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

    pub(super) async fn write(&self, key: &str, value: &impl Serialize) -> Result<()> {
        let value = json(value);
        let record = Record::to(&self.topic).key(key).value(&value);
        self.producer.send(record).await?.await?;
        Ok(())
    }

    pub(super) async fn write_tasks(&self, tasks: &[TaskReport]) -> Result<()> {
        for task in tasks {
            let key = task_key(&task.status.stage, task.status.partition);
            let value = json(task);
            let record = Record::to(&self.topic).key(&key).value(&value);
            drop(self.producer.send(record).await?);
        }
        Ok(self.producer.flush().await?)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use highwater_broker::Broker;
    use highwater_client::{Client, NewTopic};

    use super::*;
    use crate::runtime::{Settings, Until};
    use crate::topology::Graph;

    #[tokio::test]
    async fn of_copies_that_have_read_the_same_plan_only_the_first_replaces_it() {
        let broker = Broker::builder().in_memory().start().await.unwrap();
        let instance = Instance {
            client: Client::connect(broker.address()).await.unwrap(),
            settings: Settings::new("app"),
            graph: Graph::default(),
            until: Until::Stopped,
            started: Instant::now(),
            stop: Default::default(),
            board: Default::default(),
        };
        let (admin, topic) = (instance.client.admin(), NewTopic::new("app-plan"));
        admin.create_topic(topic.partitions(1)).await.unwrap();
        let plan = |topic: &str| Plan {
            everywhere: [topic.to_owned()].into(),
            ..Plan::default()
        };
        let reading = async || {
            let mut reading = Reading::new(&instance);
            reading.read_on().await.unwrap();
            reading
        };
        let (mut first, mut other, mut same) = (reading().await, reading().await, reading().await);

        let report = TaskReport {
            status: Default::default(),
            notes: Vec::new(),
        };
        let writer = PlanWriter::new(&instance).unwrap();
        writer.write_tasks(&[report]).await.unwrap();
        assert!(first.replace(&plan("a")).await.unwrap());
        assert!(!other.replace(&plan("b")).await.unwrap());
        assert!(same.replace(&plan("a")).await.unwrap());
        assert_eq!(read(&instance).await.unwrap(), plan("a"));
    }
}
