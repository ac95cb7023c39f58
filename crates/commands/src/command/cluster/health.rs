//! `highwater cluster health`

use highwater_client::HealthState;
use highwater_diagnosis::view::cluster::Health;
use highwater_terminal::Table;

use super::survey;
use crate::context::CommandContext;
use crate::failure::Failure;

/// Shows the health findings. The command fails if something does not work.
pub(crate) async fn run(context: &CommandContext) -> Result<(), Failure> {
    let cluster = survey::health(context, "cannot ask for the cluster's health").await?;
    let health = Health::from(&cluster);
    context.answer(|| text(&health), || &health)?;
    if cluster.state() < HealthState::Critical {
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
            &finding.state,
            &finding
                .broker
                .map_or(String::new(), |broker| broker.to_string()),
            &finding.reason,
            &finding.message,
        ]);
    }
    format!("{}\n\n{table}", health.health)
}
