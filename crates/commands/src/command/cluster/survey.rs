//! The combined reports of all brokers.

use std::collections::BTreeMap;

use highwater_client::election::Election;
use highwater_client::{Admin, ClusterHealth, FindingReason, TopicPartition, question};
use highwater_terminal::counted;

use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

/// Asks each broker, in order to do `what`.
pub(super) async fn health(context: &CommandContext, what: &str) -> Result<ClusterHealth, Failure> {
    let admin = context.connect_soon(what).await?.admin();
    let health = admin.health_of(context.overview(&admin, what).await?).await;
    health.map_err(|error| explain(what, &error))
}

/// Prints a note about silent brokers, for output that has no field for them.
pub(super) fn note_silent(context: &CommandContext, cluster: &ClusterHealth) {
    for finding in &cluster.findings {
        if let Some(broker) = finding.broker
            && finding.is(FindingReason::BrokerUnreachable)
        {
            context.note(&format!("broker {broker} at {}", finding.message));
        }
    }
}

/// The partitions without a leader, as far as brokers answer. It serves commands that have another
/// job, which they do even if this is not known.
pub(super) async fn elections(admin: &Admin) -> BTreeMap<TopicPartition, Election> {
    let topology = admin.topology(&[]).await.unwrap_or_default();
    question::elections(admin, &topology.brokers).await
}

/// Counts those of them that are meant and get none, and explains the first.
pub(super) async fn stuck_partitions(
    admin: &Admin,
    is_meant: impl Fn(&TopicPartition, &Election) -> bool,
) -> Option<String> {
    let mut elections = elections(admin).await;
    elections.retain(|place, election| is_meant(place, election));
    let stuck = question::stuck(&elections);
    let (place, why) = stuck.first()?;
    Some(format!(
        "{} without a leader, such as {}-{}: {why}",
        counted(stuck.len() as u64, "partition"),
        place.topic,
        place.partition
    ))
}
