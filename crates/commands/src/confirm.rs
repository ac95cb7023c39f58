//! Asking before something is lost.

use std::io::{self, BufRead, IsTerminal, Write};

use clap::Args;
use highwater_terminal::visible;

use crate::context::CommandContext;
use crate::failure::Failure;

/// The option of every command that cannot be undone.
#[derive(Debug, Args)]
pub(crate) struct Consent {
    /// Do not ask for confirmation before data is lost
    #[arg(short, long)]
    yes: bool,
}

impl Consent {
    /// The same for dangerous actions: without a terminal, `--yes` is required.
    pub(crate) fn insist(&self, what: &str, question: &str) -> Result<(), Failure> {
        if self.yes || is_anybody_there() {
            return self.ask(what, question);
        }
        Err(Failure::new(
            what,
            "cannot ask for confirmation without a terminal; nothing was done",
        )
        .remedy("to skip the question: --yes"))
    }

    /// The same for an irreversible `deed`, such as `delete flights`. The cluster is named in the
    /// question or, if none is asked, next to the action.
    pub(crate) fn ask_of_cluster(
        &self,
        context: &CommandContext,
        what: &str,
        deed: &str,
    ) -> Result<(), Failure> {
        if context.embedded.is_some() {
            context.note(deed);
            return Ok(());
        }
        let cluster = context.cluster();
        if !self.is_awaited(context) {
            context.note(&format!("at {cluster}: {deed}"));
            return Ok(());
        }
        self.ask(what, &format!("At {cluster}: {deed}?"))
    }

    /// Shows the `effects` of a `deed`, and then asks as [`Self::ask_of_cluster`] does.
    pub(crate) fn ask_with_effects(
        &self,
        context: &CommandContext,
        what: &str,
        deed: &str,
        effects: &str,
    ) -> Result<(), Failure> {
        context.note(effects.trim_end());
        self.ask_of_cluster(context, what, deed)
    }

    /// Whether [`Self::ask_of_cluster`] waits for an answer, during which the cluster may change.
    pub(crate) fn is_awaited(&self, context: &CommandContext) -> bool {
        context.embedded.is_none() && !self.yes && is_anybody_there()
    }

    /// Succeeds if `--yes` was given, if there is no terminal, or if the answer to `question` is
    /// yes.
    pub(crate) fn ask(&self, what: &str, question: &str) -> Result<(), Failure> {
        if self.yes || !is_anybody_there() {
            return Ok(());
        }
        match is_yes(question, io::stdin().lock(), io::stderr()) {
            Ok(true) => Ok(()),
            Ok(false) => Err(Failure::new(
                what,
                "you did not answer yes; nothing was done",
            )),
            Err(error) => Err(Failure::new(what, error).remedy("to skip the question: --yes")),
        }
    }
}

fn is_anybody_there() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Asks, and takes only `y` and `yes` as a yes.
fn is_yes(question: &str, mut answers: impl BufRead, mut to: impl Write) -> io::Result<bool> {
    write!(to, "{} [y/N] ", visible(question.as_bytes()))?;
    to.flush()?;
    let mut answer = String::new();
    if answers.read_line(&mut answer)? == 0 {
        // The end of the input has no line end of its own.
        writeln!(to)?;
    }
    let answer = answer.trim().to_lowercase();
    Ok(answer == "y" || answer == "yes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_yes_means_yes() {
        for (answer, expected) in [
            ("y\n", true),
            ("Yes\n", true),
            (" yes \r\n", true),
            ("\n", false),
            ("", false),
            ("n\n", false),
            ("yess\n", false),
        ] {
            let mut asked = Vec::new();
            assert_eq!(
                is_yes("sure?", answer.as_bytes(), &mut asked).unwrap(),
                expected
            );
            assert!(asked.starts_with(b"sure? [y/N] "));
        }
    }
}
