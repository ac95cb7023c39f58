//! Tells the program why a member reads nothing: its heartbeats fail, or its topics do not exist.

use std::convert::Infallible;
use std::time::Duration;

use futures::FutureExt as _;

use super::task::Shared;
use crate::cluster::Cluster;
use crate::monitor::{self, Alarm, PATIENCE};
use crate::{Problem, ProblemKind, Reason};

/// How often brokers are asked for a topic that is missing.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(1);

/// Runs until it is dropped.
pub(super) async fn watch(shared: &Shared, cluster: &Cluster) -> Infallible {
    let subject = format!("group {}", shared.membership().group());
    let heartbeats = watch_heartbeats(shared, cluster, &subject);
    let names = Vec::from_iter(shared.membership().settings().topics.clone());
    let topics = watch_topics(&names, cluster, &subject);
    let expression = check_expression(shared, cluster, &subject);
    futures::future::join3(heartbeats, topics, expression)
        .map(|(never, ..)| never)
        .await
}

async fn watch_heartbeats(shared: &Shared, cluster: &Cluster, subject: &str) -> Infallible {
    let (mut alarm, mut checks) = (Alarm::new(&cluster.monitor), monitor::checks());
    loop {
        checks.tick().await;
        let failure = shared.last_failure().clone();
        alarm.observe(failure.map(|error| {
            let (kind, what) = match error.reason {
                Reason::UnreleasedInstanceId => (
                    ProblemKind::InstanceIdInUse,
                    "the member waits to join; give each process its own `instance_id`",
                ),
                _ => (
                    ProblemKind::GroupUnavailable,
                    "the member's heartbeats fail",
                ),
            };
            Problem::new(kind, subject, error.reason, format!("{what}: {error}"))
        }));
    }
}

/// Reports those of `topics` that do not exist, until it is dropped.
pub(crate) async fn watch_topics(
    topics: &[String],
    cluster: &Cluster,
    subject: &str,
) -> Infallible {
    let missing = || {
        let metadata = cluster.metadata();
        let missing = topics.iter().filter(|name| metadata.topic(name).is_none());
        missing.cloned().collect::<Vec<_>>()
    };
    let mut alarm = Alarm::new(&cluster.monitor);
    loop {
        tokio::time::sleep(LOOKUP_INTERVAL).await;
        let unknown = missing();
        if !unknown.is_empty() && cluster.refresh(&unknown).await.is_err() {
            continue;
        }
        let names = missing().join(", ");
        alarm.set((!names.is_empty()).then(|| {
            let message = format!("waiting for topics that do not exist: {names}; check the names");
            Problem::new(
                ProblemKind::TopicMissing,
                subject,
                Reason::UnknownTopicOrPartition,
                message,
            )
        }));
    }
}

/// Only brokers evaluate the regular expression. The client sees only that it gets no partitions.
async fn check_expression(shared: &Shared, cluster: &Cluster, subject: &str) {
    let expression = shared.membership().settings().topic_regex.clone();
    if expression.is_empty() {
        return;
    }
    let mut checks = monitor::checks();
    while !shared.membership().has_joined() {
        checks.tick().await;
    }
    tokio::time::sleep(PATIENCE).await;
    if shared.membership().owns_nothing() {
        let message = format!(
            "the member has no partitions yet: no whole topic name matches {expression:?}, or \
             other members have them all"
        );
        let (kind, reason) = (
            ProblemKind::NothingAssigned,
            Reason::UnknownTopicOrPartition,
        );
        cluster
            .monitor
            .report(Problem::new(kind, subject, reason, message));
    }
}
