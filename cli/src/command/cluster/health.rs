//! `highwater cluster health`

use highwater_client::protocol::{DescribeClusterResponse, HealthState};
use highwater_terminal::{Table, counted};
use serde::{Serialize, Serializer};

use super::Cluster;
use crate::context::CommandContext;
use crate::explain::GROUPS_TOPIC;
use crate::failure::Failure;

/// The health, as JSON.
#[derive(Debug, Serialize)]
struct Health {
    health: &'static str,
    answered_by: Vec<u32>,
    findings: Vec<Finding>,
}

#[derive(Debug, Serialize)]
struct Finding {
    /// The broker concerned; `None` for a finding about the whole cluster.
    broker: Option<u32>,
    #[serde(serialize_with = "serialize_state")]
    state: HealthState,
    reason: String,
    message: String,
}

fn serialize_state<S: Serializer>(state: &HealthState, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str(state_name(*state))
}

/// Shows the health findings. The command fails if something does not work.
pub(crate) async fn run(context: &CommandContext) -> Result<(), Failure> {
    let cluster = Cluster::describe(context, "cannot ask for the cluster's health").await?;
    let state = state(&cluster);
    let health = Health {
        health: state_name(state),
        answered_by: cluster.answers().map(|answer| answer.broker_id).collect(),
        findings: findings(&cluster),
    };
    context.answer(|| text(&health), || &health)?;
    match state {
        HealthState::Ok | HealthState::Warning => Ok(()),
        HealthState::Critical | HealthState::Unspecified => Err(Failure::new(
            "the cluster is not healthy",
            format!("its state is {}", health.health),
        )
        .remedy("see the findings above")),
    }
}

/// The worst of all findings.
pub(super) fn state(cluster: &Cluster) -> HealthState {
    let found = findings(cluster).into_iter().map(|finding| finding.state);
    let said = cluster.answers().map(DescribeClusterResponse::health);
    found.chain(said).max().unwrap_or(HealthState::Ok)
}

/// The brokers' own findings, and those that come from comparing their responses.
fn findings(cluster: &Cluster) -> Vec<Finding> {
    let of_cluster = |reason: &str, message: &str| Finding {
        broker: None,
        state: HealthState::Critical,
        reason: reason.to_owned(),
        message: message.to_owned(),
    };
    let mut findings = Vec::new();
    if cluster.controller().is_none() {
        let message = "no broker leads the controller: topics cannot be changed until a majority \
            of its voters is up";
        findings.push(of_cluster("NO_CONTROLLER", message));
    }
    let (coordinators, stuck): (Vec<_>, Vec<_>) = cluster
        .stuck()
        .into_iter()
        .partition(|(place, _)| &*place.topic == GROUPS_TOPIC);
    let leaderless = cluster.leaderless();
    if let Some(first) = leaderless.first() {
        let count = counted(leaderless.len() as u64, "partition");
        let example = match stuck.first() {
            Some((place, why)) => format!("{}-{}: {why}", place.topic, place.partition),
            None => format!("{first}: neither written nor read"),
        };
        let message = format!("{count} without a leader, such as {example}");
        findings.push(of_cluster("NO_LEADER", &message));
    }
    let mut told = cluster.answers().flat_map(|answer| &answer.findings);
    if let Some((_, why)) = coordinators.first()
        && !told.any(|finding| finding.reason == "NO_COORDINATOR")
    {
        let count = counted(coordinators.len() as u64, "coordinator");
        let message = format!("{count} of consumer groups without a leader. Of the first: {why}");
        findings.push(of_cluster("NO_COORDINATOR", &message));
    }
    findings.extend(cluster.silent().map(|(broker, message)| Finding {
        broker: Some(broker),
        state: HealthState::Warning,
        reason: "BROKER_UNREACHABLE".to_owned(),
        message,
    }));
    for described in cluster.answers() {
        findings.extend(described.findings.iter().map(|finding| Finding {
            broker: Some(described.broker_id),
            state: finding.state(),
            reason: finding.reason.clone(),
            message: finding.message.clone(),
        }));
    }
    findings
}

/// How a state is called in output.
pub(super) fn state_name(state: HealthState) -> &'static str {
    match state {
        HealthState::Ok => "ok",
        HealthState::Warning => "warning",
        HealthState::Critical => "critical",
        HealthState::Unspecified => "unknown",
    }
}

fn text(health: &Health) -> String {
    if health.findings.is_empty() {
        return format!("{}\n", health.health);
    }
    let mut table = Table::new(["STATE", "BROKER", "REASON", "WHAT"]);
    for finding in &health.findings {
        table.row([
            &state_name(finding.state),
            &finding
                .broker
                .map_or(String::new(), |broker| broker.to_string()),
            &finding.reason,
            &finding.message,
        ]);
    }
    format!("{}\n\n{table}", health.health)
}
