//! `highwater topic explain`

use clap::Args;
use highwater_diagnosis::Brokers;

use super::selection::Selection;
use crate::command::cluster::slowlog::recent_stall;
use crate::context::{CommandContext, no_such_topic};
use crate::diagnosis_table::diagnosis_table;
use crate::explain::explain;
use crate::failure::Failure;

/// Options of `highwater topic explain`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater topic explain orders")]
pub(crate) struct Options {
    #[command(flatten)]
    selection: Selection,
}

/// Explains the topics, each independently.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    const WHAT: &str = "cannot explain topics";
    let admin = context.connect_soon(WHAT).await?.admin();
    let names = options.selection.names_seen(&admin, context).await?;
    let (brokers, stall) = tokio::join!(Brokers::ask(&admin), recent_stall(&admin));
    let brokers = brokers.map_err(|error| explain(WHAT, &error))?;
    let mut lines = Vec::new();
    for (name, explained) in names
        .iter()
        .zip(brokers.explain_topics(&admin, &names).await)
    {
        match explained {
            Some(explained) => lines.extend(explained),
            None => {
                let what = format!("cannot explain topic \"{name}\"");
                context.report(&no_such_topic(&admin, what, name, "describe").await);
            }
        }
    }
    context.answer(|| diagnosis_table(&lines).to_string(), || &lines)?;
    if let Some(stall) = stall {
        context.note(&stall);
    }
    Ok(())
}
