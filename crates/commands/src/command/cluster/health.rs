//! `highwater cluster health`

use std::collections::BTreeSet;

use highwater_client::{ClusterHealth, HealthState};
use highwater_diagnosis::view::cluster::Health;
use highwater_proto::CollectTree as _;
use highwater_terminal::Table;

use super::survey;
use super::waiting::Waiting;
use crate::context::CommandContext;
use crate::failure::Failure;

/// Shows the health findings. The command fails if something does not work, or if it has waited
/// in vain for `ok`.
pub(crate) async fn run(waiting: &Waiting, context: &CommandContext) -> Result<(), Failure> {
    let ask = async || survey::health(context, "cannot ask for the cluster's health").await;
    let lack = |cluster: &ClusterHealth| {
        let reasons: BTreeSet<_> = cluster
            .findings
            .iter()
            .map(|it| it.reason.as_str())
            .collect_tree();
        (!reasons.is_empty()).then(|| Vec::from_iter(reasons).join(", "))
    };
    let cluster = waiting.until(context, ask, lack).await?;
    let health = Health::from(&cluster);
    context.answer(|| text(&health), || &health)?;
    let tolerated = match waiting.wait {
        true => HealthState::Ok,
        false => HealthState::Warning,
    };
    if cluster.state() <= tolerated {
        return Ok(());
    }
    let why = format!("its state is {}", health.health);
    Err(Failure::new("the cluster is not healthy", why).remedy("see the findings above"))
}

fn text(health: &Health) -> String {
    if health.findings.is_empty() {
        return format!("{}\n", health.health);
    }
    let mut table = Table::new(["STATE", "BROKER", "REASON", "WHAT"]);
    for finding in &health.findings {
        table.row([
            &finding.state().name(),
            &finding
                .broker
                .map_or(String::new(), |broker| broker.to_string()),
            &finding.reason,
            &finding.message,
        ]);
    }
    format!("{}\n\n{table}", health.health)
}
