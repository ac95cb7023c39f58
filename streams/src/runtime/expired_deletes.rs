//! Halts an app that is so far behind in a table that deletes may expire before it reads them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_client::{
    GroupCommits, Offset, PartitionDescription, TopicDescription, TopicPartition,
};
use highwater_streams_plan::{Plan, expired_deletes_cause, first_read_key};

use super::deployment::Deployment;
use super::plan_topic::{PlanWriter, Reading};
use super::{Instance, halt, offsets, partition_of};
use crate::error::{Error, Result};
use crate::task::Progress;

const MIN_INTERVAL: Duration = Duration::from_secs(1);
const MAX_INTERVAL: Duration = Duration::from_mins(1);

type Offsets = BTreeMap<TopicPartition, u64>;

/// By topic and partition, how far each table was cleaned when the app had no row of it.
pub(super) type FirstReads = BTreeMap<String, Vec<u64>>;

/// Stores them, since a copy that starts during a long first read is not behind. `commits` are
/// older than what `stored` has read.
pub(super) async fn note_first_reads(
    instance: &Instance,
    plan: &Plan,
    stored: Reading,
    commits: &GroupCommits,
) -> Result<FirstReads> {
    let (read, mut all) = (committed_by_tasks(commits), FirstReads::new());
    for input in plan.row_inputs() {
        let key = first_read_key(&input.id);
        let mut offsets: Vec<u64> = stored.value(&key)?.unwrap_or_default();
        let name = Arc::from(input.topic.as_str());
        let has_rows = |partition| read.contains_key(&partition_of(&name, partition));
        if !(0..input.partitions).all(has_rows) {
            let first_read = |of: &PartitionDescription| match has_rows(of.partition) {
                true => offsets.get(of.partition as usize).copied().unwrap_or(0),
                false => clean_offset(of),
            };
            let topic = instance.client.admin().topic(&input.topic).await?;
            let new = Vec::from_iter(topic.partitions.iter().map(first_read));
            if new != offsets && new.iter().any(|offset| *offset > 0) {
                PlanWriter::new(instance)?.write(&key, &new).await?;
            }
            offsets = new;
        }
        all.insert(input.topic.clone(), offsets);
    }
    Ok(all)
}

pub(super) struct DeleteWatch<'a> {
    instance: &'a Instance,
    deployment: &'a Deployment,
    /// The offsets at the last check. The next one covers all that is read from there on.
    earlier: Offsets,
    /// The time until the next check.
    interval: Duration,
}

impl<'a> DeleteWatch<'a> {
    /// Makes the first check. No task of this copy may be running.
    pub(super) async fn start(instance: &'a Instance, deployment: &'a Deployment) -> Result<Self> {
        let mut watch = Self {
            instance,
            deployment,
            earlier: Offsets::new(),
            interval: MAX_INTERVAL,
        };
        watch.check_inputs().await?;
        Ok(watch)
    }

    /// Returns the error that the instance must end with.
    pub(super) async fn until_overtaken(&mut self) -> Error {
        loop {
            tokio::time::sleep(self.interval).await;
            match self.check().await {
                Ok(()) => {}
                // The next check covers the time of this one.
                Err(Error::Client(error)) => {
                    tracing::debug!(%error, "cannot look for expired deletes");
                }
                Err(error) => return error,
            }
        }
    }

    async fn check(&mut self) -> Result<()> {
        self.check_everywhere().await?;
        self.check_inputs().await
    }

    async fn check_everywhere(&self) -> Result<()> {
        let instance = self.instance;
        let held = instance.board().everywhere.clone();
        for topic in &self.deployment.stored.everywhere {
            let offset = |of: &TopicPartition| held.get(of).copied();
            let described = instance.client.admin().topic(topic).await?;
            if let Some(partition) = find_overtaken(&described, offset) {
                return Err(Error::Invalid(format!(
                    "this instance is behind in {topic}/{partition} by more than that topic's \
                     delete.retention.ms, so `table_everywhere` may keep rows that were deleted. \
                     Restart the instance, which loads the table again"
                )));
            }
        }
        Ok(())
    }

    async fn check_inputs(&mut self) -> Result<()> {
        if self.deployment.first_reads.is_empty() {
            return Ok(());
        }
        let now = committed_by_tasks(&offsets::fetch_commits(self.instance).await?);
        let mut interval = MAX_INTERVAL;
        for (topic, first_reads) in &self.deployment.first_reads {
            let described = self.instance.client.admin().topic(topic).await?;
            interval = interval.min(check_interval(&described));
            let offset = |of: &TopicPartition| {
                let read = self.earlier.get(of).or_else(|| now.get(of))?;
                Some(*read.max(first_reads.get(of.partition as usize).unwrap_or(&0)))
            };
            if let Some(partition) = find_overtaken(&described, offset) {
                let cause = expired_deletes_cause(topic, partition);
                let error = halt::store(self.instance, cause).await?;
                self.pass_expired_deletes(topic).await?;
                return Err(error);
            }
        }
        self.earlier = now;
        self.interval = interval;
        Ok(())
    }

    /// Keeps the deletes for which the app is halted from halting it again after a resume.
    async fn pass_expired_deletes(&self, topic: &str) -> Result<()> {
        let described = self.instance.client.admin().topic(topic).await?;
        let offsets: Vec<_> = described.partitions.iter().map(clean_offset).collect();
        let key = first_read_key(&described.id.to_string());
        PlanWriter::new(self.instance)?.write(&key, &offsets).await
    }
}

/// A partition in which deletes may have expired at or behind its `offset`.
fn find_overtaken(
    topic: &TopicDescription,
    offset: impl Fn(&TopicPartition) -> Option<u64>,
) -> Option<u32> {
    let name = Arc::from(topic.name.as_str());
    let is_overtaken = |of: &&PartitionDescription| {
        let offset = offset(&partition_of(&name, of.partition));
        offset.is_some_and(|offset| of.may_miss_deletes(Offset(offset)))
    };
    topic
        .partitions
        .iter()
        .find(is_overtaken)
        .map(|of| of.partition)
}

/// A check uses the offsets of the previous one. If a delete could be written and expire in
/// between, the check would halt an app that has read it.
fn check_interval(topic: &TopicDescription) -> Duration {
    let retention = topic.configs.get("delete.retention.ms");
    let retention = retention.and_then(|ms| ms.parse().ok().map(Duration::from_millis));
    retention.map_or(MAX_INTERVAL, |span| (span / 2).max(MIN_INTERVAL))
}

/// After an offset that a command has set, the app has no rows from before it.
fn committed_by_tasks(commits: &GroupCommits) -> Offsets {
    let all = commits.offsets.iter();
    all.filter(|(_, commit)| Progress::parse(0, &commit.metadata).is_some())
        .map(|(at, commit)| (at.clone(), commit.offset.0))
        .collect()
}

/// A broker that has just started knows only which deletes have expired.
fn clean_offset(of: &PartitionDescription) -> u64 {
    let expired = of.replica.as_ref().map(|it| it.deletes_expired_below);
    let cleaned = of.compaction().map(|it| it.clean_offset);
    cleaned.max(expired).map_or(0, |offset| offset.0)
}

#[cfg(test)]
mod tests {
    use highwater_broker::Broker;
    use highwater_client::{Client, ConfigChanges, NewTopic, OffsetCommit, Record};
    use highwater_kit::in_time;
    use highwater_streams_plan::progress::Metadata;

    use super::*;
    use crate::runtime::{Settings, Until};
    use crate::{App, Topic};

    /// An app that does not run, on a table with one row whose deletes expire at once.
    struct Rig {
        _broker: Broker,
        instance: Arc<Instance>,
        deployment: Deployment,
    }

    impl Rig {
        async fn new(program: impl FnOnce(&App, &Topic<String, String>)) -> Self {
            let broker = Broker::builder().in_memory().configure(|config| {
                config.compaction.check_ms = 50;
                config.compaction.active_segment_ms = 1;
            });
            let broker = broker.start().await.unwrap();
            let client = Client::connect(broker.address()).await.unwrap();
            let rows = NewTopic::new("rows").partitions(1);
            let rows = rows.config("cleanup.policy", "compact");
            let rows = rows.config("min.cleanable.dirty.ratio", 0);
            let rows = rows.config("delete.retention.ms", 0);
            client.admin().create_topic(rows).await.unwrap();
            append(&client, Record::to("rows").key("first").value("row")).await;
            let app = App::new("app");
            program(&app, &Topic::text("rows"));
            let (settings, graph) = (Settings::new("app"), app.take_graph());
            let instance = Instance::new(&client, settings, graph, Until::Stopped);
            let deployment = crate::runtime::deploying::deploy_for_test(&instance)
                .await
                .unwrap();
            Self {
                _broker: broker,
                instance,
                deployment,
            }
        }

        async fn restart(&mut self) {
            self.deployment = crate::runtime::deploying::deploy_for_test(&self.instance)
                .await
                .unwrap();
        }

        async fn watch(&self) -> DeleteWatch<'_> {
            DeleteWatch::start(&self.instance, &self.deployment)
                .await
                .unwrap()
        }

        /// Appends two records, and waits until the delete among them has expired.
        async fn write_and_delete(&self) {
            let client = &self.instance.client;
            append(client, Record::to("rows").key("a").value("row")).await;
            let delete = append(client, Record::to("rows").key("a")).await;
            let has_expired = async || {
                let topic = client.admin().topic("rows").await.unwrap();
                topic.partitions[0].may_miss_deletes(delete)
            };
            in_time(async { while !has_expired().await {} }).await;
        }

        async fn commit(&self, offset: u64) {
            let commit = OffsetCommit {
                partition: partition_of(&"rows".into(), 0),
                offset: Offset(offset),
                metadata: Metadata::NOTHING.to_string(),
            };
            let admin = self.instance.client.admin();
            admin.set_group_commits("app", &[commit]).await.unwrap();
        }
    }

    async fn append(client: &Client, record: Record<'_>) -> Offset {
        let producer = client.producer().build().unwrap();
        Offset(producer.send(record).await.unwrap().await.unwrap().offset)
    }

    #[track_caller]
    fn assert_fails<T>(result: Result<T>, expected: &str) {
        let error = result.err().expect("an error").to_string();
        assert!(error.contains(expected), "{error}");
    }

    const HALTED: &str = "halted because it is behind in rows/0";

    fn table(app: &App, rows: &Topic<String, String>) {
        app.table(rows).to(&Topic::text("out"));
    }

    fn latest(app: &App, rows: &Topic<String, String>) {
        let events = app.stream(rows).key_by(String::clone).map(Some);
        events.latest_with_deletes().to(&Topic::text("out"));
    }

    #[tokio::test]
    async fn a_running_app_that_falls_behind_the_expired_deletes_halts() {
        for program in [table, latest] {
            let rig = Rig::new(program).await;
            rig.commit(1).await;
            let mut watch = rig.watch().await;

            // It has caught up again when the check comes.
            rig.write_and_delete().await;
            rig.commit(3).await;
            assert_fails(watch.check().await, HALTED);
            assert_fails(
                crate::runtime::deploying::deploy_for_test(&rig.instance).await,
                HALTED,
            );
        }
    }

    #[tokio::test]
    async fn checks_come_twice_within_the_retention_of_deletes() {
        let rig = Rig::new(table).await;
        let mut watch = rig.watch().await;
        assert_eq!(watch.interval, MIN_INTERVAL);
        for (retention_ms, seconds) in [(20_000, 10), (600_000, 60)] {
            let changes = ConfigChanges::new().set("delete.retention.ms", retention_ms);
            let admin = rig.instance.client.admin();
            admin.alter_topic("rows", changes).await.unwrap();
            watch.check().await.unwrap();
            assert_eq!(watch.interval, Duration::from_secs(seconds));
        }
    }

    #[tokio::test]
    async fn a_first_read_halts_only_for_deletes_that_expire_meanwhile() {
        let mut rig = Rig::new(table).await;
        rig.write_and_delete().await;
        rig.restart().await;
        rig.commit(1).await;
        rig.restart().await;
        let mut restarted = rig.watch().await;

        rig.write_and_delete().await;
        assert_fails(restarted.check().await, HALTED);
    }

    #[tokio::test]
    async fn an_instance_that_falls_behind_in_a_whole_table_ends() {
        let rig = Rig::new(|app, rows| {
            app.table_everywhere(rows);
            app.stream(rows).to(&Topic::text("out"));
        });
        let rig = rig.await;
        let mut watch = rig.watch().await;
        rig.write_and_delete().await;
        let partition = partition_of(&"rows".into(), 0);
        rig.instance.board().everywhere.insert(partition.clone(), 1);
        assert_fails(watch.check().await, "Restart the instance");
        rig.instance.board().everywhere.insert(partition, 3);
        watch.check().await.unwrap();
    }
}
