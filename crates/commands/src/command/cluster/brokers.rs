//! `highwater cluster brokers`

use highwater_diagnosis::view::cluster::{self, Broker};
use highwater_terminal::{Table, human_bytes};

use super::survey;
use crate::context::CommandContext;
use crate::failure::Failure;

/// Lists the brokers.
pub(crate) async fn run(context: &CommandContext) -> Result<(), Failure> {
    let health = survey::health(context, "cannot list the brokers").await?;
    survey::note_silent(context, &health);
    let brokers = cluster::brokers(health);
    context.answer(|| text(&brokers), || &brokers)
}

fn state_text(broker: &Broker) -> String {
    let up = if broker.alive { "up" } else { "down" };
    match broker.state {
        "draining" | "replaceable" => format!("{up}, {}", broker.state),
        _ if broker.maintenance => format!("{up}, maintenance"),
        _ => up.to_owned(),
    }
}

fn text(brokers: &[Broker]) -> String {
    let mut table = Table::new([
        "BROKER",
        "ADDRESS",
        "RACK",
        "STATE",
        "HEALTH",
        "LOGS",
        "FREE",
        "CONTROLLER",
    ]);
    let bytes = |bytes: Option<u64>| bytes.map(human_bytes).unwrap_or_default();
    for broker in brokers {
        table.row([
            &broker.broker,
            &broker.address,
            &broker.rack.as_deref().unwrap_or_default(),
            &state_text(broker),
            &broker.health.unwrap_or("no response"),
            &bytes(broker.log_bytes),
            &bytes(broker.free_bytes),
            &match broker.voter {
                _ if broker.controller => "leader",
                Some(true) => "voter",
                _ => "",
            },
        ]);
    }
    table.to_string()
}
