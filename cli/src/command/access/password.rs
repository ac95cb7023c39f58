//! Where a new password comes from. It is never an argument, which process lists would show.

use std::io::{self, IsTerminal as _};
use std::path::PathBuf;

use clap::Args;
use highwater_auth::Secret;

use crate::failure::Failure;

/// The options of commands that set a password.
#[derive(Debug, Args)]
#[group(id = "new_password", multiple = false)]
pub(crate) struct Source {
    /// File with the new password [default: ask on a terminal, otherwise generate one]
    #[arg(long, value_name = "FILE")]
    new_password_file: Option<PathBuf>,
    /// Generate the password and print it
    #[arg(long)]
    generate: bool,
}

impl Source {
    /// The password that the user chooses; `None` if one is to be generated.
    pub(super) fn chosen(&self) -> Result<Option<Secret>, Failure> {
        if let Some(path) = &self.new_password_file {
            let what = format!("cannot read the new password from {}", path.display());
            return Secret::read(path)
                .map(Some)
                .map_err(|error| Failure::new(what, error));
        }
        if self.generate || !(io::stdin().is_terminal() && io::stderr().is_terminal()) {
            return Ok(None);
        }
        prompt().map_err(|error| Failure::new("cannot read the new password", error))
    }
}

fn prompt() -> io::Result<Option<Secret>> {
    let ask = |question| rpassword::prompt_password(question).map(Secret::from);
    let password = ask("New password (empty to generate one): ")?;
    if password.expose().is_empty() {
        return Ok(None);
    }
    if ask("The same again: ")?.expose() != password.expose() {
        return Err(io::Error::other(
            "the two entries differ; nothing was changed",
        ));
    }
    Ok(Some(password))
}
