//! `highwater cluster info`

use highwater_client::{BrokerDescription, BrokerState};
use highwater_diagnosis::view::cluster::Info;
use highwater_terminal::{Summary, human_bytes};

use super::survey;
use crate::context::CommandContext;
use crate::failure::Failure;

/// Shows the cluster as its brokers see it.
pub(crate) async fn run(context: &CommandContext) -> Result<(), Failure> {
    let cluster = survey::health(context, "cannot describe the cluster").await?;
    survey::note_silent(context, &cluster);
    let info = Info::from(&cluster);
    let mut brokers = cluster.topology.brokers.iter();
    let obstacle = brokers.find_map(|broker| Some((broker.id, obstacle(broker)?)));
    context.answer(|| text(&info, obstacle), || &info)
}

/// Why balancing waits for a broker.
fn obstacle(broker: &BrokerDescription) -> Option<&'static str> {
    match broker.state {
        BrokerState::Draining => Some("is being decommissioned"),
        _ if broker.is_in_maintenance => Some("is in maintenance"),
        _ if !broker.is_up => Some("is down, unless that counts as dead"),
        _ => None,
    }
}

fn text(info: &Info, obstacle: Option<(u32, &str)>) -> String {
    let mut summary = Summary::default();
    let brokers = match info.brokers_up == info.brokers {
        true => info.brokers.to_string(),
        false => format!("{}, {} of them up", info.brokers, info.brokers_up),
    };
    let downgrade = match info.feature_level {
        0 => "unknown: no broker responded".to_owned(),
        _ if info.can_downgrade => "possible, to the previous release".to_owned(),
        level => format!("not to a version without feature level {level}"),
    };
    let balancing = match (info.balancing, obstacle) {
        (Some(true), None) => "on",
        (Some(true), Some((broker, why))) => &format!("on; it waits while broker {broker} {why}"),
        (Some(false), _) => "off; to switch it on: highwater cluster balance --resume",
        (None, _) => "unknown",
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
        .line("BALANCING", balancing)
        .line("TOPICS", info.topics)
        .line("PARTITIONS", info.partitions)
        .line("LOGS", human_bytes(info.log_bytes))
        .line("LEAST FREE SPACE", human_bytes(info.least_free_bytes));
    summary.to_string()
}
