//! `highwater profile clear`

use crate::context::CommandContext;
use crate::failure::Failure;
use crate::profile::file;

/// Deselects the current profile. No profile is deleted.
pub(super) fn run(context: &CommandContext) -> Result<(), Failure> {
    let mut profiles = file::read()?;
    if profiles.current.take().is_some() {
        file::write(&profiles)?;
    }
    context.note("no profile is in use any more");
    Ok(())
}
