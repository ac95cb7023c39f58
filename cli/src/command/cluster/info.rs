//! `highwater cluster info`

use std::collections::BTreeSet;

use highwater_broker::controller::FIRST_FEATURE_LEVEL;
use highwater_terminal::{Summary, human_bytes};
use serde::Serialize;
use uuid::Uuid;

use super::{Cluster, health};
use crate::context::CommandContext;
use crate::failure::Failure;

/// The cluster, as JSON.
#[derive(Debug, Serialize)]
struct Info {
    cluster_id: String,
    version: String,
    feature_level: u32,
    can_downgrade: bool,
    health: &'static str,
    controller: Option<u32>,
    brokers: usize,
    brokers_up: usize,
    topics: usize,
    partitions: usize,
    log_bytes: u64,
    least_free_bytes: u64,
}

/// Shows the cluster as its brokers see it.
pub(crate) async fn run(context: &CommandContext) -> Result<(), Failure> {
    let cluster = Cluster::describe(context, "cannot describe the cluster").await?;
    let metadata = &cluster.metadata;
    let versions: BTreeSet<&str> = cluster.answers().map(|one| one.version.as_str()).collect();
    let partitions = metadata.topics.iter().map(|topic| topic.partitions.len());
    let levels = cluster.answers().map(|one| one.feature_level);
    let feature_level = levels.max().unwrap_or(0);
    let info = Info {
        cluster_id: Uuid::from_slice(&metadata.cluster_id)
            .unwrap_or_default()
            .to_string(),
        version: versions.into_iter().collect::<Vec<_>>().join(", "),
        feature_level,
        can_downgrade: feature_level == FIRST_FEATURE_LEVEL,
        health: health::state_name(health::state(&cluster)),
        controller: cluster.controller(),
        brokers: cluster.brokers.len(),
        brokers_up: metadata
            .brokers
            .iter()
            .filter(|broker| broker.alive)
            .count(),
        topics: metadata.topics.len(),
        partitions: partitions.sum(),
        log_bytes: cluster.answers().map(|one| one.log_bytes).sum(),
        least_free_bytes: cluster
            .answers()
            .map(|one| one.free_bytes)
            .min()
            .unwrap_or(0),
    };
    cluster.note_silent(context);
    context.answer(|| text(&info), || &info)
}

fn text(info: &Info) -> String {
    let mut summary = Summary::default();
    let brokers = match info.brokers_up == info.brokers {
        true => info.brokers.to_string(),
        false => format!("{}, {} of them up", info.brokers, info.brokers_up),
    };
    let downgrade = match info.feature_level {
        0 => "unknown: no broker answered".to_owned(),
        FIRST_FEATURE_LEVEL => "possible, to any earlier version".to_owned(),
        level => format!("not to a version without feature level {level}"),
    };
    summary
        .line("CLUSTER", &info.cluster_id)
        .line("HEALTH", info.health)
        .line("VERSION", &info.version)
        .line("FEATURE LEVEL", info.feature_level)
        .line("DOWNGRADE", downgrade)
        .line(
            "CONTROLLER",
            info.controller
                .map_or("none".into(), |broker| broker.to_string()),
        )
        .line("BROKERS", brokers)
        .line("TOPICS", info.topics)
        .line("PARTITIONS", info.partitions)
        .line("LOGS", human_bytes(info.log_bytes))
        .line("LEAST FREE SPACE", human_bytes(info.least_free_bytes));
    summary.to_string()
}
