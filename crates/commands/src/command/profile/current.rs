//! `highwater profile current`

use super::{Shown, variables_before, which};
use crate::context::CommandContext;
use crate::failure::Failure;
use crate::profile::{Given, file};

/// The error prefix.
const WHAT: &str = "cannot tell the profile";

/// Prints the name of the profile that commands use.
pub(super) fn run(given: &Given, context: &CommandContext) -> Result<(), Failure> {
    let profiles = file::read()?;
    let name = which(&profiles, None, given.profile.as_deref(), WHAT)?;
    let profile = profiles.get(&name, WHAT)?;
    let shown = Shown::new(&name, profile, profiles.current.as_deref());
    if !given.is_profile_typed {
        let overridden = variables_before(given, &name, profile);
        overridden.iter().for_each(|note| context.note(note));
    }
    context.answer(|| format!("{name}\n"), || shown)
}
