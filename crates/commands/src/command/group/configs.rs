//! `highwater group configs`

use clap::Args;
use highwater_client::GroupConfig;
use highwater_terminal::Table;

use crate::config_value::with_meaning;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;
use crate::group_names;

/// Options of `highwater group configs`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater group configs mail")]
pub(crate) struct Options {
    /// Id of the group, which need not exist yet
    #[arg(value_name = "GROUP", add = group_names::completer())]
    group: String,
}

/// Shows all configs of the group.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let what = format!("cannot show the configs of group \"{}\"", options.group);
    let admin = context.connect(&what).await?.admin();
    let configs = admin.group_configs(&options.group).await;
    let configs = configs.map_err(|error| explain(&what, &error))?;
    context.answer(|| text(&configs), || &configs)
}

fn text(configs: &[GroupConfig]) -> String {
    let mut table = Table::new(["CONFIG", "VALUE", "SOURCE", "MEANING"]);
    for config in configs {
        table.row([
            &config.name,
            &shown(&config.name, &config.value),
            &config.source(),
            &config.help,
        ]);
    }
    table.to_string()
}

/// A value for a table.
pub(super) fn shown(name: &str, value: &str) -> String {
    match value {
        "" => "-".to_owned(),
        value => with_meaning(name, value),
    }
}
