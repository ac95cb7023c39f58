//! The topic that a dead record came from, and whether it can take the record back.

use std::collections::BTreeSet;

use highwater_client::{
    Admin, BatchBuilder, Compression, Error, NewRecord, Reason, TopicDescription,
};
use highwater_diagnosis::now_ms;
use highwater_proto::CollectTree as _;
use highwater_streams_plan::{Plan, moved_format, pattern};

use super::reach::{Overwrites, Reach};
use super::rows::Place;
use super::skip::{Obstacle, Skip};

/// In the order of preference. Every reader knows gzip.
const CODECS: [Compression; 5] = [
    Compression::None,
    Compression::Gzip,
    Compression::Zstd,
    Compression::Lz4,
    Compression::Snappy,
];

/// A topic that dead records can go back to.
pub(super) struct Target {
    topic: TopicDescription,
    pub(super) kind: Kind,
    /// See [`Reach::is_timed`].
    pub(super) is_timed: bool,
}

/// What the records of a topic are.
pub(super) enum Kind {
    Events,
    /// A record overwrites the earlier ones of its key in these partitions.
    Rows(BTreeSet<Place>),
    /// Events after a `key_by`, which must have this format.
    Moved(u32),
}

impl Target {
    /// The topic, or why none of its records can go back. `compacted` is [`compacted_outputs`].
    pub(super) async fn find(
        admin: &Admin,
        app: &str,
        plan: &Plan,
        compacted: &BTreeSet<String>,
        name: &str,
    ) -> Result<Result<Self, Skip>, Error> {
        if is_moved(app, plan, name) && plan.input(name).is_none() {
            return Ok(Err(Skip::Closed));
        }
        let reach = Reach::of(plan, name, compacted);
        match reach.overwrites {
            Overwrites::Nothing | Overwrites::OwnKey => {}
            Overwrites::ComputedKey => return Ok(Err(Skip::ComputedKey)),
            Overwrites::TimedResult => return Ok(Err(Skip::TimedResult)),
        }
        let Some(topic) = describe(admin, name).await? else {
            return Ok(Err(Obstacle::NoPartition.into()));
        };
        let Some(input) = plan.input(name) else {
            return Ok(Err(Obstacle::NotRead.into()));
        };
        // The plan can call any topic a moved one, but the owner shows whether it is the app's.
        let expected_owner = if input.moved_format.is_some() {
            app
        } else {
            ""
        };
        if config(&topic, "owner") != expected_owner {
            return Ok(Err(Skip::Closed));
        }
        let kind = if let Some(format) = input.moved_format {
            Kind::Moved(format)
        } else if reach.overwrites == Overwrites::OwnKey || is_compacted(&topic) {
            let mut places: BTreeSet<_> = places_of(&topic).collect_tree();
            for rival in &reach.rivals {
                places.extend(describe(admin, rival).await?.iter().flat_map(places_of));
            }
            Kind::Rows(places)
        } else {
            Kind::Events
        };
        Ok(Ok(Self {
            topic,
            kind,
            is_timed: reach.is_timed,
        }))
    }

    /// The codec with which the topic takes a record: `preferred` if that will do.
    pub(super) fn codec_for(
        &self,
        record: &NewRecord<'_>,
        partition: Option<u32>,
        preferred: Compression,
    ) -> Result<Compression, Skip> {
        if let Kind::Moved(format) = self.kind
            && record.value.and_then(moved_format) != Some(format)
        {
            return Err(Skip::Closed);
        }
        let topic = &self.topic;
        let limit = |name| config(topic, name).parse().unwrap_or(u64::MAX);
        if partition.is_some_and(|partition| partition as usize >= topic.partitions.len()) {
            return Err(Obstacle::NoPartition.into());
        }
        if record.key.is_none() && is_compacted(topic) {
            return Err(Obstacle::NoKey.into());
        }
        let age_ms = u64::try_from(now_ms().saturating_sub(record.timestamp_ms)).unwrap_or(0);
        if age_ms > limit("message.timestamp.before.max.ms")
            && config(topic, "message.timestamp.type") != "LogAppendTime"
        {
            return Err(Obstacle::TooOld.into());
        }
        let max_bytes = limit("max.message.bytes");
        let fits = |codec: &Compression| {
            let mut batch = BatchBuilder::new();
            let batch = batch
                .append(record)
                .and_then(|_| batch.finish(*codec, None));
            batch.is_ok_and(|batch| batch.len() as u64 <= max_bytes)
        };
        let codec = [preferred].into_iter().chain(CODECS).find(fits);
        codec.ok_or(Obstacle::TooLarge.into())
    }
}

/// The outputs in which a record overwrites the earlier ones of its key: the compacted ones, and
/// those that each copy holds as a table.
pub(super) async fn compacted_outputs(
    admin: &Admin,
    app: &str,
    plan: &Plan,
) -> Result<BTreeSet<String>, Error> {
    let outputs = plan.stages.iter().flat_map(|stage| &stage.outputs);
    let mut compacted = plan.everywhere.clone();
    for output in outputs.filter(|output| !is_moved(app, plan, output)) {
        let mut names = vec![output.clone()];
        if pattern::is_pattern(output) {
            let all = admin.topics().await?.into_iter().map(|topic| topic.name);
            names = all.filter(|name| pattern::matches(output, name)).collect();
        }
        for name in names {
            let topic = describe(admin, &name).await?;
            compacted.extend(topic.filter(is_compacted).map(|_| output.clone()));
        }
    }
    Ok(compacted)
}

/// Whether the app moves events through this topic, or did so before a reset or an upgrade.
pub(super) fn is_moved(app: &str, plan: &Plan, topic: &str) -> bool {
    match plan.input(topic) {
        Some(input) => input.moved_format.is_some(),
        None => topic.starts_with(&format!("{app}-")) && topic.ends_with("-moved"),
    }
}

async fn describe(admin: &Admin, topic: &str) -> Result<Option<TopicDescription>, Error> {
    match admin.topic_with_configs(topic).await {
        Err(error) if error.reason() == Reason::UnknownTopicOrPartition => Ok(None),
        described => described.map(Some),
    }
}

fn config<'a>(topic: &'a TopicDescription, name: &str) -> &'a str {
    topic.configs.get(name).map_or("", String::as_str)
}

fn is_compacted(topic: &TopicDescription) -> bool {
    config(topic, "cleanup.policy").contains("compact")
}

fn places_of(topic: &TopicDescription) -> impl Iterator<Item = Place> {
    let partitions = topic.partitions.iter();
    partitions.map(|held| (topic.name.clone(), held.partition))
}
