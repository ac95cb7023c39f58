//! `highwater cluster trust-clock`

use clap::Args;
use serde::Serialize;

use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

/// Options of `highwater cluster trust-clock`.
#[derive(Debug, Args)]
#[command(after_help = "\
A broker with an untrusted clock (CLOCK_SKEW in `highwater cluster health`) deletes nothing by \
age. It resumes automatically within an hour once the clock is correct. Use this command if you \
cannot wait, for example because the disk is full. Check the machine's clock first, because \
records that are too old by that clock are deleted permanently.

Examples:
  highwater cluster trust-clock 2")]
pub(crate) struct Options {
    /// Id of the broker
    #[arg(value_name = "BROKER")]
    broker: u32,
}

/// A clock that is trusted, as JSON.
#[derive(Debug, Serialize)]
struct Trusted {
    broker: u32,
    /// Milliseconds since 1970.
    time: i64,
}

/// Has a broker trust its clock.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let broker = options.broker;
    let what = format!("cannot make broker {broker} trust its clock");
    let admin = context.connect(&what).await?.admin();
    let time = admin.trust_clock(broker).await;
    let time = time.map_err(|error| explain(&what, &error))?;
    context.answer(String::new, || Trusted { broker, time })
}
