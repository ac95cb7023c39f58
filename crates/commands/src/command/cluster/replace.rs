//! `highwater cluster replace`

use clap::Args;
use highwater_client::BrokerState;
use highwater_client::election::{Election, Outlook, Remedy, Standing};
use highwater_terminal::counted;
use serde::Serialize;

use super::survey::elections;
use crate::confirm::Consent;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

/// Options of `highwater cluster replace`.
#[derive(Debug, Args)]
#[command(after_help = "\
Use this command for a broker that is down and whose data directory is permanently lost. Then \
start the broker with the same id and an empty data directory, and it receives new replicas. \
Records that existed only on this broker are lost. If you find the old directory before that \
start, use it instead, and nothing is lost.

Examples:
  highwater cluster replace 2")]
pub(crate) struct Options {
    /// Id of the broker
    #[arg(value_name = "BROKER")]
    broker: u32,

    /// Check whether the broker could be replaced without changing anything
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    consent: Consent,
}

/// A broker that may be replaced, as JSON.
#[derive(Debug, Serialize)]
struct Replaceable {
    broker: u32,
    /// The partitions that get no leader without the broker's data.
    needs_recovery: Vec<Stranded>,
}

/// A partition that needs a recovery after the replacement, as JSON.
#[derive(Debug, Serialize)]
struct Stranded {
    topic: String,
    partition: u32,
    /// Why it then gets no leader.
    cause: String,
}

/// Lets a broker be replaced.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let broker = options.broker;
    let what = format!("cannot replace broker {broker}");
    let admin = context.connect(&what).await?.admin();
    let checked = admin.replace_broker(broker, true).await;
    checked.map_err(|error| explain(&what, &error))?;
    let topology = admin.topology(&[]).await.unwrap_or_default();
    if (topology.brokers.iter()).any(|it| it.id == broker && it.state == BrokerState::Draining) {
        context.note(&format!(
            "warning: the replacement ends the decommissioning of broker {broker}, and it stays in \
             the cluster. To remove it after all: highwater cluster decommission {broker}"
        ));
    }
    let brokers = topology.brokers.iter();
    let given_up = brokers.filter(|other| other.state == BrokerState::Replaceable);
    let given_up: Vec<_> = given_up.map(|other| other.id).collect();
    let leaderless = elections(&admin).await.into_iter();
    let stranded = leaderless.filter_map(|(place, election)| {
        Some(Stranded {
            cause: cause_without(broker, &given_up, election)?,
            topic: place.topic.to_string(),
            partition: place.partition,
        })
    });
    let needs_recovery: Vec<_> = stranded.collect();
    if let Some(first) = needs_recovery.first() {
        context.note(&format!(
            "warning: the replacement leaves {} without a majority, such as {}-{}: {}. If the data \
             directory of broker {broker} can still be used, start the broker with it. Otherwise \
             `highwater cluster recover` is needed afterwards, which may lose records",
            counted(needs_recovery.len() as u64, "partition"),
            first.topic,
            first.partition,
            first.cause
        ));
    }
    if options.dry_run {
        context.note("dry run: nothing was changed");
    } else {
        let deed = format!(
            "discard the data of broker {broker} and replace it with an empty data directory"
        );
        options.consent.ask_of_cluster(context, &what, &deed)?;
        let replaced = admin.replace_broker(broker, false).await;
        replaced.map_err(|error| explain(&what, &error))?;
        context.note(&format!(
            "start broker {broker} with an empty data directory: it then gets new replicas"
        ));
    }
    let replaceable = Replaceable {
        broker,
        needs_recovery,
    };
    context.answer(String::new, || replaceable)
}

/// Why a partition never gets a leader once its replica on `broker` is lost; `None` if it can get
/// one, or has no replica to lose there. The brokers that are `given_up` wait for an empty data
/// directory, so their replicas do not return either.
fn cause_without(broker: u32, given_up: &[u32], mut election: Election) -> Option<String> {
    let was_down = election.standing(broker) == Standing::Down;
    for lost in given_up.iter().chain([&broker]) {
        election.standings.insert(*lost, Standing::Lost);
    }
    let Outlook::NoQuorum(lack) = election.outlook() else {
        return None;
    };
    let is_needed = was_down && lack.missing.contains_key(&broker);
    (is_needed && lack.remedy != Remedy::Restart).then(|| {
        let is_replaced = |other: u32| other == broker || given_up.contains(&other);
        lack.cause(|other, standing| match is_replaced(other) {
            true => format!("broker {other} is to be replaced"),
            false => standing.describe(other),
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_that_waits_for_an_empty_directory_completes_no_majority() {
        let election = || Election {
            replicas: vec![4, 5, 1],
            standings: [(1, Standing::Votes)].into(),
            ..Election::default()
        };
        assert_eq!(cause_without(4, &[], election()), None, "5 may return");
        let cause = cause_without(5, &[4], election()).unwrap();
        let both = "broker 4 is to be replaced, broker 5 is to be replaced";
        assert!(cause.ends_with(both), "{cause}");
    }
}
