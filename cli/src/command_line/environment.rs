//! The environment variables of the global options.

use std::env;

use clap::Command;
use highwater_terminal::is_slip;

use super::long_name;

const PREFIX: &str = "HIGHWATER_";

/// Empty, this one means that no profile is wanted.
const PROFILE: &str = "HIGHWATER_PROFILE";

/// Treats empty variables as unset, as Compose files and CI leave them.
pub(super) fn without_empty(command: Command) -> Command {
    command.mut_args(|option| {
        let variable = option.get_env().filter(|name| *name != PROFILE);
        match variable.and_then(env::var_os) {
            Some(value) if value.is_empty() => option.env(None),
            _ => option,
        }
    })
}

/// A note for each variable that is nearly one of ours. Others may be meant for a broker.
pub(super) fn misspelt(command: &Command) -> impl Iterator<Item = String> {
    let options = command.get_arguments();
    let known = options.filter_map(|option| option.get_env()?.to_str()?.strip_prefix(PREFIX));
    let known: Vec<&str> = known.collect();
    env::vars_os().filter_map(move |(name, _)| {
        let name = name.to_str()?.strip_prefix(PREFIX)?;
        let meant = known.iter().find(|known| is_slip(name, known))?;
        let note = format!("{PREFIX}{name} is ignored; did you mean {PREFIX}{meant}?");
        (!known.contains(&name)).then_some(note)
    })
}

/// The variable that holds `value` for the option that an error shows as `shown`.
pub(super) fn source_of(command: &Command, shown: &str, value: &str) -> Option<String> {
    let mut options = command.get_arguments();
    let option = options.find(|option| long_name(option).as_deref() == shown.split(' ').next())?;
    let name = option.get_env()?.to_str()?;
    (env::var_os(name)? == value).then(|| name.to_owned())
}
