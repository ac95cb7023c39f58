//! Stores how far a backfill has come, in a compacted topic with one partition.
//!
//! ```text
//! key "plan":             the backfill's plan, in JSON
//! key TOPIC/PARTITION:    the offset, a space, and the offset's metadata
//! ```

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_client::{Offset, OffsetCommit, Record, TopicPartition, Transaction};
use highwater_streams_plan::{self as stored, PLAN_KEY};

use crate::error::Result;
use crate::runtime::deployment::catalog;
use crate::runtime::plan_topic::json;
use crate::runtime::written_topics::{DELETE_RETENTION, PLAN_SEGMENT_BYTES, compacted_topic};
use crate::runtime::{Instance, changelog, partition_of};
use crate::topology::Backfill;
use crate::{Time, task};

/// A backfill that has rested longer begins again, because its inputs may have dropped deletes.
const MAX_REST: Duration = Duration::from_secs(DELETE_RETENTION.as_secs() / 2);

pub(in crate::runtime) struct Offsets {
    topic: String,
    /// Where the run begins.
    pub(in crate::runtime) committed: Vec<OffsetCommit>,
}

impl Offsets {
    /// Goes on where an interrupted backfill with this plan has stopped. Deletes any other.
    pub(super) async fn open(
        instance: &Instance,
        plan: &stored::Plan,
        ends: &BTreeMap<TopicPartition, task::End>,
    ) -> Result<Self> {
        let app = &instance.settings.name;
        let topic = Backfill::offsets_topic(app);
        let admin = instance.client.admin();
        let plan = json(plan);
        if catalog(&admin).await?.contains_key(&topic)
            && let Some(committed) = read(instance, &topic, &plan).await?
        {
            let is_beyond_end = |commit: &OffsetCommit| {
                let end = ends.get(&commit.partition);
                end.is_some_and(|end| end.has_more && end.offset < commit.offset.0)
            };
            if !committed.iter().any(is_beyond_end) {
                return Ok(Self { topic, committed });
            }
        }
        delete_all_topics(instance).await?;
        let new = compacted_topic(app, &topic, PLAN_SEGMENT_BYTES);
        admin.ensure_topic(new.partitions(1)).await?;
        let producer = instance.producer().override_owner().build()?;
        let record = Record::to(&topic).key(PLAN_KEY).value(&plan);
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

/// `None` if the offsets are of another plan, or too old.
async fn read(instance: &Instance, topic: &str, plan: &str) -> Result<Option<Vec<OffsetCommit>>> {
    let mut consumer = changelog::read(instance, topic, 0).await?;
    let mut is_same = false;
    let mut written_at = Time::MIN;
    let mut commits = BTreeMap::new();
    while let Some(record) = consumer.next_until_end().await? {
        written_at = Time::from_millis(record.timestamp_ms);
        let key = record.key.unwrap_or_default();
        let value = record.value.unwrap_or_default();
        if key == PLAN_KEY {
            is_same = value == plan;
        } else if let Some(commit) = parse(&key, &value) {
            commits.insert(commit.partition.clone(), commit);
        }
    }
    let is_recent = written_at > instance.now().wall - MAX_REST;
    Ok((is_same && is_recent).then(|| commits.into_values().collect()))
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
    let prefix = Backfill::topic_prefix(app);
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
