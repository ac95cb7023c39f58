//! Reads and writes the topic `<app>-plan`.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use highwater_client::{
    BatchBuilder, BatchConsumer, BatchEvent, Client, Compression, NewRecord, Offset, Producer,
    RawClient, Record, StartOffset,
};
use highwater_streams_plan::takeover::{REQUEST_KEY, Request};
use highwater_streams_plan::{PLAN_KEY, Plan, TaskReport, task_key, topics};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{Instance, wall_clock};
use crate::error::{Error, Result};
use crate::task::read_records;

/// The time that a record which is appended may need to become readable.
const COMMIT_PAUSE: Duration = Duration::from_millis(20);

/// The topic as far as it is read.
pub(super) struct Reading {
    client: Client,
    topic: String,
    /// The last value of each key.
    records: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The plan that these make up. It has no stages if the topic has none.
    pub(super) plan: Plan,
    /// The takeover that is under way.
    pub(super) request: Option<Request>,
    /// `None` until it is read.
    end: Option<Offset>,
    /// Waits for the records from `end` on.
    follower: Option<BatchConsumer>,
}

impl Reading {
    pub(super) fn new(instance: &Instance) -> Self {
        Self {
            client: instance.client.clone(),
            topic: topics::plan(&instance.settings.name),
            records: BTreeMap::new(),
            plan: Plan::default(),
            request: None,
            end: None,
            follower: None,
        }
    }

    /// Stores a plan and a takeover request, if both are still those that were read. Returns false
    /// if another instance or a command has stored others.
    pub(super) async fn replace(&mut self, plan: &Plan, request: Option<&Request>) -> Result<bool> {
        let old_plan = self.plan.clone();
        let old_request = self.request.clone();
        let mut changes = Vec::new();
        if *plan != old_plan {
            changes.push((PLAN_KEY, Some(json(plan))));
        }
        if request != old_request.as_ref() {
            changes.push((REQUEST_KEY, request.map(json)));
        }
        if changes.is_empty() {
            return Ok(true);
        }
        let batch = batch_of(&changes)?;
        let raw = RawClient::new(&self.client);
        let to = highwater_proto::v1::TopicPartition {
            topic: self.topic.clone(),
            ..Default::default()
        };
        // Reports of tasks come between too.
        while self.plan == old_plan && self.request == old_request {
            let end = self.end.unwrap_or(Offset(0));
            if raw.produce_at(&to, batch.clone(), end).await? {
                self.apply(batch)?;
                self.end = Some(Offset(end.0 + changes.len() as u64));
                self.follower = None;
                self.parse()?;
                break;
            }
            self.read_on().await?;
            if self.end == Some(end) {
                tokio::time::sleep(COMMIT_PAUSE).await;
            }
        }
        Ok(self.plan == *plan && self.request.as_ref() == request)
    }

    /// Like [`Reading::replace`], and the plan stays.
    pub(super) async fn replace_request(&mut self, request: Option<&Request>) -> Result<bool> {
        self.replace(&self.plan.clone(), request).await
    }

    /// Reads to the topic's end.
    pub(super) async fn read_on(&mut self) -> Result<()> {
        self.follower = None;
        let mut consumer = self.consumer().await?;
        let end = loop {
            match consumer.recv_batch().await? {
                BatchEvent::Batch { bytes, .. } => self.apply(bytes)?,
                BatchEvent::AtEnd { offset, .. } => break offset,
            };
        };
        self.end = Some(end);
        self.parse()
    }

    /// Waits for further records, and reads them. Dropping the future loses none.
    pub(super) async fn read_next(&mut self) -> Result<()> {
        let follower = match self.follower.take() {
            Some(follower) => follower,
            None => self.consumer().await?,
        };
        let follower = self.follower.insert(follower);
        loop {
            if let BatchEvent::Batch { bytes, .. } = follower.recv_batch().await? {
                let next = self.apply(bytes)?;
                self.end = Some(Offset(next));
                return self.parse();
            }
        }
    }

    fn consumer(&self) -> impl Future<Output = Result<BatchConsumer>> + use<> {
        let next = self.end.map_or(StartOffset::Earliest, StartOffset::Offset);
        let consumer = self.client.consumer().skip_deleted();
        let consumer = consumer.assign(&self.topic, 0, next);
        async { Ok(consumer.build_batches().await?) }
    }

    /// Returns the offset after the batch.
    fn apply(&mut self, batch: Bytes) -> Result<u64> {
        read_records(&self.topic, batch, |record| {
            let key = record.key.unwrap_or_default().to_vec();
            match record.value {
                Some(value) => self.records.insert(key, value.to_vec()),
                None => self.records.remove(&key),
            };
            Ok(())
        })
    }

    fn parse(&mut self) -> Result<()> {
        let mut values = BTreeMap::<&str, Value>::new();
        for &key in Plan::KEYS {
            values.extend(self.value(key)?.map(|value| (key, value)));
        }
        let plan = Plan::from_records(|key| values.get(key));
        self.plan = plan.map_err(|error| self.unreadable(&error))?;
        self.request = self.value(REQUEST_KEY)?;
        Ok(())
    }

    /// The last value of a key.
    pub(super) fn value<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>> {
        let json = self.records.get(key.as_bytes());
        let value = json.map(|json| serde_json::from_slice(json)).transpose();
        value.map_err(|error| self.unreadable(&error))
    }

    fn unreadable(&self, error: &serde_json::Error) -> Error {
        Error::Incompatible(format!("the plan in {} is unreadable: {error}", self.topic))
    }
}

/// A batch that sets or deletes keys.
fn batch_of(changes: &[(&str, Option<String>)]) -> Result<Bytes> {
    let unwritable = |error| highwater_client::Error::Record(From::from(error));
    let mut builder = BatchBuilder::new();
    for (key, value) in changes {
        let record = NewRecord {
            timestamp_ms: wall_clock().as_millis(),
            key: Some(key.as_bytes()),
            value: value.as_deref().map(str::as_bytes),
            headers: &[],
        };
        builder.append(&record).map_err(unwritable)?;
    }
    Ok(builder
        .finish(Compression::None, None)
        .map_err(unwritable)?)
}

pub(super) fn json(value: &impl Serialize) -> String {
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
    use highwater_broker::Broker;
    use highwater_client::NewTopic;

    use super::*;
    use crate::runtime::{Settings, Until};
    use crate::topology::Graph;

    #[tokio::test]
    async fn of_copies_that_have_read_the_same_plan_only_the_first_replaces_it() {
        let broker = Broker::builder().in_memory().start().await.unwrap();
        let client = Client::connect(broker.address()).await.unwrap();
        let settings = Settings::new("app");
        let instance = Instance::new(&client, settings, Graph::default(), Until::Stopped);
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
        assert!(first.replace(&plan("a"), None).await.unwrap());
        assert!(!other.replace(&plan("b"), None).await.unwrap());
        assert!(same.replace(&plan("a"), None).await.unwrap());
        assert_eq!(reading().await.plan, plan("a"));
    }
}
