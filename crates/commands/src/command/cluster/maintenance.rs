//! `highwater cluster maintenance`

use clap::Subcommand;
use highwater_client::{Admin, Leaderships};
use highwater_terminal::{Time, counted};
use serde_json::json;

use super::waiting::Waiting;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

/// The commands about maintenance.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Move all leadership off a broker, and wait for the handover
    #[command(after_help = "\
The broker's replicas stay in sync. Maintenance mode lasts across restarts, and `cluster brokers` \
shows it.

Examples:
  # Move leadership off broker 2, then wait until it can be stopped
  highwater cluster maintenance on 2
  highwater cluster may-stop 2 --wait")]
    On {
        /// Id of the broker
        #[arg(value_name = "BROKER")]
        broker: u32,

        /// How long to wait for the handover, such as 30s or 1h
        #[arg(long, value_name = "TIME", default_value = "5m")]
        timeout: Time,
    },
    /// Allow a broker to lead again; leadership returns to it automatically
    #[command(after_help = "\
Examples:
  highwater cluster maintenance off 2")]
    Off {
        /// Id of the broker
        #[arg(value_name = "BROKER")]
        broker: u32,
    },
}

/// Begins or ends a maintenance.
pub(crate) async fn run(command: Command, context: &CommandContext) -> Result<(), Failure> {
    let (verb, broker, timeout) = match command {
        Command::On { broker, timeout } => ("begin", broker, Some(timeout)),
        Command::Off { broker } => ("end", broker, None),
    };
    let what = format!("cannot {verb} the maintenance of broker {broker}");
    let admin = context.connect(&what).await?.admin();
    let enabled = timeout.is_some();
    let set = admin.set_maintenance(broker, enabled).await;
    set.map_err(|error| explain(&what, &error))?;
    if let Some(timeout) = timeout {
        await_handover(&admin, broker, timeout, context).await?;
    }
    context.answer(
        String::new,
        || json!({"broker": broker, "maintenance": enabled}),
    )
}

async fn await_handover(
    admin: &Admin,
    broker: u32,
    timeout: Time,
    context: &CommandContext,
) -> Result<(), Failure> {
    let what = format!("broker {broker} is in maintenance, and has not handed everything over");
    let ask = async || {
        let led = admin.leaderships(broker).await;
        led.map_err(|error| explain(&what, &error))
    };
    let lack = |led: &Leaderships| {
        (led.movable > 0).then(|| format!("it has {}", counted(led.movable.into(), "leadership")))
    };
    let led = Waiting::at_most(timeout).until(context, ask, lack).await?;
    if let Some(why) = lack(&led) {
        return Err(Failure::new(&what, why).remedy(
            "other replicas take over when they are in sync and their brokers have free space: see \
             highwater cluster health",
        ));
    }
    if led.immovable > 0 {
        context.note(&format!(
            "broker {broker} keeps {} without another replica on a broker that is up and not in \
             maintenance",
            counted(led.immovable.into(), "leadership")
        ));
    }
    Ok(())
}
