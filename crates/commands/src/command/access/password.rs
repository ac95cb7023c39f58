//! Where a new password comes from. It is never an argument, which process lists would show.

use std::io::{self, IsTerminal as _};
use std::path::PathBuf;

use clap::Args;
use highwater_auth::Secret;

use crate::context::CommandContext;
use crate::failure::Failure;

/// The least that NIST SP 800-63B allows for a password that a person chooses.
const MIN_CHARACTERS: usize = 8;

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
    pub(super) fn chosen(&self, context: &CommandContext) -> Result<Option<Secret>, Failure> {
        // The terminal of a broker that runs this command is not the caller's.
        if context.embedded.is_some() {
            return Ok(None);
        }
        let password = self.read()?;
        context.note_open_secrets([&self.new_password_file]);
        if let Some(doubt) = password
            .as_ref()
            .and_then(|password| doubt(password.expose()))
        {
            context.note(doubt);
        }
        Ok(password)
    }

    fn read(&self) -> Result<Option<Secret>, Failure> {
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

/// Why a password is likely a mistake. It is set all the same.
fn doubt(password: &str) -> Option<&'static str> {
    if password.contains(['\n', '\r']) {
        Some(
            "the file has several lines, and the password is all of them with their line breaks; \
             if only one was meant, set it again with `user passwd`",
        )
    } else if password.chars().count() < MIN_CHARACTERS {
        Some("the password is short enough to be guessed; --generate makes a strong one")
    } else {
        None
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_of_several_lines_or_few_characters_gets_a_note() {
        assert!(
            doubt("long enough\nsecond")
                .unwrap()
                .contains("several lines")
        );
        assert!(doubt("ääääää7").unwrap().contains("guessed"));
        assert_eq!(doubt("12 chars"), None);
    }
}
