//! `highwater profile use`

use clap::Args;

use super::{Shown, completer, variables_before};
use crate::context::CommandContext;
use crate::failure::Failure;
use crate::profile::{Given, file};

/// Options of `highwater profile use`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater profile use prod")]
pub(crate) struct Options {
    /// Name of the profile
    #[arg(value_name = "NAME", add = completer())]
    name: String,
}

/// Makes a profile the current one.
pub(super) fn run(
    options: &Options,
    given: &Given,
    context: &CommandContext,
) -> Result<(), Failure> {
    let name = &options.name;
    let mut profiles = file::read()?;
    let profile = profiles.get(name, "cannot change the profile")?;
    let shown = Shown::new(name, profile, Some(name));
    let overridden = variables_before(given, name, profile);
    profiles.current = Some(name.clone());
    file::write(&profiles)?;
    context.note(&format!("profile \"{name}\" is used from now on"));
    overridden.iter().for_each(|note| context.note(note));
    context.answer(String::new, || shown)
}
