//! `highwater cluster may-stop`

use clap::Args;
use highwater_client::StopCheck;
use serde_json::json;

use super::waiting::Waiting;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

/// Options of `highwater cluster may-stop`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Before each step of a rolling restart
  highwater cluster may-stop 2 --wait
  # Check two brokers together, such as those of one rack
  highwater cluster may-stop 1 4")]
pub(crate) struct Options {
    /// Ids of the brokers that would be down at the same time
    #[arg(value_name = "BROKER", value_delimiter = ',', required = true)]
    stopping: Vec<u32>,

    #[command(flatten)]
    waiting: Waiting,
}

/// Says whether the brokers may stop. The command fails if they may not.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let ids = Vec::from_iter(options.stopping.iter().map(u32::to_string));
    let named = match &ids[..] {
        [one] => format!("broker {one}"),
        several => format!("brokers {}", several.join(", ")),
    };
    let what = format!("cannot tell whether {named} may stop");
    let ask = async || {
        let admin = context.connect_soon(&what).await?.admin();
        let check = admin.check_stop(&options.stopping).await;
        check.map_err(|error| explain(&what, &error))
    };
    let lack = |check: &StopCheck| (!check.may_stop).then(|| check.obstacles.join("; "));
    let check = options.waiting.until(context, ask, lack).await?;
    for warning in &check.warnings {
        context.note(warning);
    }
    let text = || format!("{}\n", if check.may_stop { "yes" } else { "no" });
    context.answer(text, || {
        json!({
            "may_stop": check.may_stop,
            "obstacles": check.obstacles,
            "warnings": check.warnings,
        })
    })?;
    lack(&check).map_or(Ok(()), |why| {
        Err(Failure::new(format!("{named} may not stop now"), why)
            .remedy("stop fewer at once, or start those that are down and use --wait"))
    })
}
