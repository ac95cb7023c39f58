//! Stores how far a backfill has come, in a compacted topic with one partition.
//!
//! ```text
//! key "plan":             the backfill's plan, in JSON
//! key TOPIC/PARTITION:    the offset, a space, and the offset's metadata
//! ```

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use highwater_client::{Offset, OffsetCommit, Record, TopicPartition, Transaction};
use highwater_streams_plan::{self as stored, PLAN_KEY, topics};

use crate::error::{Error, Result};
use crate::runtime::deployment::catalog;
use crate::runtime::plan_topic::json;
use crate::runtime::written_topics::{DELETE_RETENTION, PLAN_SEGMENT_BYTES, compacted_topic};
use crate::runtime::{Instance, changelog, partition_of};
use crate::topology::{Backfill, Plan};
use crate::{Time, task};

/// A backfill that has rested longer cannot go on, because its inputs may have dropped deletes.
const MAX_REST: Duration = Duration::from_secs(DELETE_RETENTION.as_secs() / 2);

pub(in crate::runtime) struct Offsets {
    topic: String,
    /// Where the run begins.
    pub(in crate::runtime) committed: Vec<OffsetCommit>,
}

impl Offsets {
    /// Goes on where an interrupted backfill with this plan has stopped. Deletes any other, unless
    /// this one would repeat its results.
    pub(super) async fn open(
        instance: &Instance,
        plan: &Plan,
        stored: &stored::Plan,
        ends: &BTreeMap<TopicPartition, task::End>,
    ) -> Result<Self> {
        let app = &instance.settings.name;
        let topic = Backfill::offsets_topic(app);
        let admin = instance.client.admin();
        let plan_json = json(stored);
        if catalog(&admin).await?.contains_key(&topic) {
            let earlier = Interrupted::read(instance, &topic).await?;
            let Some(obstacle) = earlier.obstacle(&plan_json, ends, instance.now().wall) else {
                let committed = earlier.commits.into_values().collect();
                return Ok(Self { topic, committed });
            };
            if let Some(output) = earlier.shared_output(plan) {
                return Err(Error::Invalid(format!(
                    "an interrupted backfill cannot go on, because {obstacle}. A new one would \
                     write the results so far to {output} a second time. If its readers can cope \
                     with that, run `highwater topic delete --override-owner {topic}` and start \
                     the app again. Otherwise let the program write to another topic"
                )));
            }
        }
        delete_all_topics(instance).await?;
        let new = compacted_topic(app, &topic, PLAN_SEGMENT_BYTES);
        admin.ensure_topic(new.partitions(1)).await?;
        let producer = instance.producer().override_owner().build()?;
        let record = Record::to(&topic).key(PLAN_KEY).value(&plan_json);
        producer.send(record).await?.await?;
        Ok(Self {
            topic,
            committed: Vec::new(),
        })
    }

    pub(in crate::runtime) async fn send(
        &self,
        transaction: &Transaction,
        offsets: Vec<OffsetCommit>,
    ) -> Result<()> {
        for commit in offsets {
            let TopicPartition { topic, partition } = commit.partition;
            let key = format!("{topic}/{partition}");
            let value = format!("{} {}", commit.offset, commit.metadata);
            let record = Record::to(&self.topic).key(&key).value(&value);
            drop(transaction.send(record).await?);
        }
        Ok(())
    }
}

/// What an earlier backfill has stored.
struct Interrupted {
    plan_json: Bytes,
    written_at: Time,
    commits: BTreeMap<TopicPartition, OffsetCommit>,
}

impl Interrupted {
    async fn read(instance: &Instance, topic: &str) -> Result<Self> {
        let mut consumer = changelog::read(instance, topic, 0).await?;
        let mut found = Self {
            plan_json: Bytes::new(),
            written_at: Time::MIN,
            commits: BTreeMap::new(),
        };
        while let Some(record) = consumer.next_until_end().await? {
            found.written_at = Time::from_millis(record.timestamp_ms);
            let key = record.key.unwrap_or_default();
            let value = record.value.unwrap_or_default();
            if key == PLAN_KEY {
                found.plan_json = value;
            } else if let Some(commit) = parse(&key, &value) {
                found.commits.insert(commit.partition.clone(), commit);
            }
        }
        Ok(found)
    }

    /// Why a backfill with this plan and these ends cannot continue it.
    fn obstacle(
        &self,
        plan_json: &str,
        ends: &BTreeMap<TopicPartition, task::End>,
        now: Time,
    ) -> Option<&'static str> {
        let is_beyond_end = |commit: &OffsetCommit| {
            let end = ends.get(&commit.partition);
            end.is_some_and(|end| end.has_more && end.offset < commit.offset.0)
        };
        if self.plan_json != plan_json {
            Some("the topology or the number of partitions has changed since")
        } else if self.written_at <= now - MAX_REST {
            Some("it has rested for over 12 hours")
        } else if self.commits.values().any(is_beyond_end) {
            Some("the app's offsets were set back since")
        } else {
            None
        }
    }

    /// An output to which it may have written events, and which `plan` writes too. The rows of a
    /// table can be written twice without harm.
    fn shared_output(&self, plan: &Plan) -> Option<String> {
        if self.commits.values().all(|commit| commit.offset.0 == 0) {
            return None;
        }
        let earlier: stored::Plan = serde_json::from_slice(&self.plan_json).ok()?;
        let mut outputs = earlier.stages.into_iter().flat_map(|stage| stage.outputs);
        outputs.find(|output| {
            plan.outputs.contains_key(output.as_str())
                && !plan.is_moved(output)
                && !plan.is_compacted(output)
        })
    }
}

fn parse(key: &[u8], value: &[u8]) -> Option<OffsetCommit> {
    let (topic, partition) = str::from_utf8(key).ok()?.split_once('/')?;
    let (offset, metadata) = str::from_utf8(value).ok()?.split_once(' ')?;
    Some(OffsetCommit {
        partition: partition_of(&topic.into(), partition.parse().ok()?),
        offset: Offset(offset.parse().ok()?),
        metadata: metadata.to_owned(),
    })
}

/// Deletes the topics of a backfill. The offsets go first, since the others count only with them.
pub(super) async fn delete_all_topics(instance: &Instance) -> Result<()> {
    let app = &instance.settings.name;
    let admin = instance.client.admin().override_owner();
    let prefix = topics::backfill_prefix(app);
    let mut topics = catalog(&admin).await?;
    topics.retain(|name, _| name.starts_with(&prefix));
    let offsets = topics.remove_entry(&Backfill::offsets_topic(app));
    for (name, (id, _)) in offsets.into_iter().chain(topics) {
        let configs = admin.topic_with_configs(&name).await?.configs;
        if configs.get("owner") == Some(app) {
            admin.delete_topic(&name, Some(id)).await?;
        }
    }
    Ok(())
}
