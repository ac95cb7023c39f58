//! Runs commands for another program, such as the HTTP API, and collects what they would print.
//!
//! Such a command asks no question, draws nothing and listens for no signal. The caller chooses the
//! words, and must leave out commands and options that use files or do not end.

use std::cell::{RefCell, RefMut};
use std::fmt;

use clap::{FromArgMatches as _, Subcommand as _};
use highwater_client::Client;
use highwater_formats::Format;

use crate::Command;
use crate::context::CommandContext;
use crate::failure::Failure;
use crate::profile::Given;

/// What a command has said.
#[derive(Debug, Default)]
pub struct Outcome {
    /// What it prints with `--format json`.
    pub json: Option<String>,
    /// What it tells the user beside that.
    pub notes: Vec<String>,
    /// The parts of it that failed.
    pub failures: Vec<Failure>,
}

/// The surroundings of such a command.
pub(crate) struct Embedded {
    pub(crate) client: Client,
    outcome: RefCell<Outcome>,
}

impl Embedded {
    pub(crate) fn outcome(&self) -> RefMut<'_, Outcome> {
        self.outcome.borrow_mut()
    }
}

impl fmt::Debug for Embedded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Embedded").finish_non_exhaustive()
    }
}

/// Reads command lines. Making one takes milliseconds, so keep it.
#[derive(Debug)]
pub struct Parser(clap::Command);

impl Default for Parser {
    fn default() -> Self {
        let root = clap::Command::new("highwater").no_binary_name(true);
        Self(Command::augment_subcommands(root))
    }
}

impl Parser {
    /// The command that `words` stand for, without the program's name.
    ///
    /// # Errors
    /// What is wrong with them, in one line.
    pub fn parse(&mut self, words: &[String]) -> Result<Command, String> {
        let matches = self.0.try_get_matches_from_mut(words);
        let command = matches.and_then(|matches| Command::from_arg_matches(&matches));
        command.map_err(|error| {
            let text = error.to_string();
            let first = text.split("\n\n").next().unwrap_or_default();
            let lines = first.trim_start_matches("error: ").lines().map(str::trim);
            Vec::from_iter(lines).join(" ")
        })
    }
}

/// Runs a command with `client`, which is connected to the broker at `address`.
pub async fn run(command: Command, client: Client, address: String) -> Outcome {
    let mut context = CommandContext::new(Format::Json);
    context.brokers = vec![address];
    let outcome = RefCell::default();
    context.embedded = Some(Embedded { client, outcome });
    if let Err(failure) = command.run(Given::default(), &context).await {
        context.report(&failure);
    }
    let outcome = context.embedded.map(|embedded| embedded.outcome.take());
    outcome.unwrap_or_default()
}
