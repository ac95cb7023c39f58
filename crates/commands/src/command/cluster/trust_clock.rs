//! `highwater cluster trust-clock`

use clap::Args;
use serde::Serialize;

use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

/// Options of `highwater cluster trust-clock`.
#[derive(Debug, Args)]
#[command(after_help = "\
A broker whose clock is in doubt (CLOCK_SKEW in `highwater cluster health`) removes nothing by its \
        age, and resumes automatically
after an hour at most once the clock is right. Use this if you cannot wait, such as on a full \
        disk. Look at the clock of
its machine first: records that are too old by that clock are deleted permanently.")]
pub(crate) struct Options {
    /// The broker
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
