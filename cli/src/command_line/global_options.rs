//! Lists the global options only in the help of `highwater` itself.
//!
//! They would otherwise take more lines than most commands' own options. Errors, completions and
//! man pages are made from the unchanged definition, so they know the global options everywhere.

use clap::{Arg, Command};

const POINTER: &str = "Run `highwater --help` for global options such as --brokers and --format.";

/// Replaces the global options in the help of each subcommand by one line that points to them.
pub(super) fn hide_in_subcommands(root: Command) -> Command {
    // `hide` would also remove `[OPTIONS]` from usage lines.
    let hidden: Vec<Arg> = root
        .get_arguments()
        .filter(|option| option.is_global_set())
        .map(|option| option.clone().hide_short_help(true).hide_long_help(true))
        .collect();
    // The parser passes a global option down unless the subcommand has one with the same id. So
    // these copies take the place of the originals, at every level below the root.
    root.mut_subcommands(|command| with_pointer(command.args(&hidden)))
}

fn with_pointer(command: Command) -> Command {
    let text = match command.get_after_help() {
        Some(text) => format!("{text}\n\n{POINTER}"),
        None => POINTER.to_owned(),
    };
    command.after_help(text).mut_subcommands(with_pointer)
}
