//! Parses the command line and the environment, and gives hints if that fails.
//!
//! A word that the parser refuses is looked up among the [`foreign_words`]. So these never change
//! the meaning of a valid command line, and do not fill the help.

mod environment;
mod foreign_words;
mod global_options;

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, ArgMatches, Command, CommandFactory, Error};
use highwater_terminal::is_slip;

use self::foreign_words::Meaning;
use crate::arguments::Arguments;
use highwater_commands::context::tell;

/// Parses the arguments of this process, or ends it.
pub(crate) fn read() -> ArgMatches {
    let command = Arguments::command();
    let words: Vec<OsString> = std::env::args_os().collect();
    let notes = environment::misspelt(&command).chain(host_after_help(&command, &words));
    notes.for_each(|note| tell(&format!("{note}\n")));
    let command = environment::without_empty(command);
    let parsed = match parse(&command, words.clone()) {
        Err(error) if is_help(&error) => {
            parse(&global_options::hide_in_subcommands(command), words)
        }
        parsed => parsed,
    };
    parsed.unwrap_or_else(|error| error.exit())
}

fn is_help(error: &Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
    )
}

/// The note for `-h HOST`, as redis-cli and psql have it.
fn host_after_help(command: &Command, words: &[OsString]) -> Option<String> {
    let next = words
        .iter()
        .take_while(|word| *word != "--")
        .skip_while(|word| *word != "-h")
        .nth(1)?
        .to_str()?;
    let is_host = !next.starts_with('-') && command.find_subcommand(next).is_none();
    is_host.then(|| format!("-h prints this help; to name a broker: --brokers {next}:7410"))
}

fn parse(command: &Command, mut words: Vec<OsString>) -> Result<ArgMatches, Error> {
    loop {
        let error = match command.clone().try_get_matches_from(&words) {
            Err(error) if error.use_stderr() => error,
            parsed => return parsed,
        };
        let Some((at, unknown)) = locate(command, &words, &error) else {
            return Err(explain_invalid(error, command, &words));
        };
        let path = CommandPath::of(command, &words[..at]);
        // A value may be attached: `--topic=t`, `-c1`.
        let word = words[at].to_string_lossy().into_owned();
        let attached = word.strip_prefix(&unknown).filter(|rest| !rest.is_empty());
        let attached = attached.map(|rest| rest.strip_prefix('=').unwrap_or(rest));
        let value = attached.or_else(|| words.get(at + 1)?.to_str());
        let meaning = foreign_words::find(&path.names.join(" "), &unknown, value);
        match meaning {
            Some(Meaning::Same(ours)) => match replacement(ours, attached) {
                Some(ours) => drop(words.splice(at..=at, ours)),
                None => return Err(with_tip(error, &path, None)),
            },
            Some(Meaning::TopLevel) => drop(words.remove(path.last_at)),
            Some(Meaning::Tip(tip)) => return Err(with_tip(error, &path, Some(tip.to_owned()))),
            None => {
                let tip = path.similar(command, &unknown);
                return Err(with_tip(error, &path, tip));
            }
        }
    }
}

/// Our words with the value that was attached to theirs, unless it would turn into something else.
fn replacement(ours: &str, attached: Option<&str>) -> Option<Vec<OsString>> {
    let ours: Vec<&str> = ours.split_whitespace().collect();
    match (&ours[..], attached) {
        (_, None) => Some(ours.iter().map(OsString::from).collect()),
        ([], Some(name)) if !name.starts_with('-') => Some(vec![name.into()]),
        ([option], Some(value)) if option.starts_with("--") => {
            Some(vec![format!("{option}={value}").into()])
        }
        _ => None,
    }
}

/// The unknown word of `error` and its place. The same word may be a valid value before that.
fn locate(command: &Command, words: &[OsString], error: &Error) -> Option<(usize, String)> {
    let unknown_in = |error: &Error| match error.kind() {
        ErrorKind::UnknownArgument => context(error, ContextKind::InvalidArg),
        ErrorKind::InvalidSubcommand => context(error, ContextKind::InvalidSubcommand),
        _ => None,
    };
    let unknown = unknown_in(error)?;
    let fails_at = |at: &usize| {
        let parsed = command.clone().try_get_matches_from(&words[..=*at]);
        parsed.is_err_and(|error| unknown_in(&error).is_some())
    };
    // What follows `--` is a name, whatever it looks like.
    let words = words.split(|word| word == "--").next()?;
    let places: Vec<usize> = (0..words.len()).collect();
    let at = places.partition_point(|at| !fails_at(at));
    words
        .get(at)?
        .to_str()?
        .starts_with(&unknown)
        .then_some((at, unknown))
}

fn context(error: &Error, kind: ContextKind) -> Option<String> {
    error.get(kind).map(ToString::to_string)
}

/// Improves an error that is not about an unknown word.
fn explain_invalid(mut error: Error, command: &Command, words: &[OsString]) -> Error {
    if error.kind() == ErrorKind::InvalidUtf8
        && let Some(word) = words.iter().find(|word| word.to_str().is_none())
    {
        return Error::raw(
            error.kind(),
            format!("the argument {word:?} is not UTF-8\n"),
        );
    }
    let option = context(&error, ContextKind::InvalidArg).unwrap_or_default();
    let value = context(&error, ContextKind::InvalidValue).unwrap_or_default();
    let tip = if let Some(variable) = environment::source_of(command, &option, &value) {
        error.insert(
            ContextKind::InvalidArg,
            ContextValue::String(variable.clone()),
        );
        Some(format!(
            "correct {variable} in the environment, or unset it"
        ))
    } else {
        let is_template = option.starts_with("--format") && value.contains('%');
        is_template.then(|| format!("for a template: -f '{value}'"))
    };
    with_tip(error, &CommandPath::of(command, words), tip)
}

/// Replaces the parser's tips, which lead to unrelated commands or turn an option into a name, and
/// its usage line, which shows options from the environment as required.
fn with_tip(mut error: Error, path: &CommandPath<'_>, tip: Option<String>) -> Error {
    error.remove(ContextKind::Suggested);
    error.remove(ContextKind::SuggestedArg);
    error.remove(ContextKind::SuggestedSubcommand);
    if let Some(tip) = tip {
        error.insert(
            ContextKind::Suggested,
            ContextValue::StyledStrs(vec![tip.into()]),
        );
    }
    if error.get(ContextKind::Usage).is_some() {
        let name = format!("highwater {}", path.names.join(" "));
        let usage = path
            .command
            .clone()
            .bin_name(name.trim_end())
            .render_usage();
        error.insert(ContextKind::Usage, ContextValue::StyledStr(usage));
    }
    error
}

/// The subcommand that some words lead to.
struct CommandPath<'a> {
    command: &'a Command,
    names: Vec<&'a str>,
    /// The place of the last name among the words.
    last_at: usize,
}

impl<'a> CommandPath<'a> {
    fn of(root: &'a Command, words: &[OsString]) -> Self {
        let mut path = Self {
            command: root,
            names: Vec::new(),
            last_at: 0,
        };
        let valued = root
            .get_arguments()
            .filter(|option| option.get_action().takes_values());
        let valued: Vec<String> = valued.filter_map(long_name).collect();
        for (at, pair) in (1..).zip(words.windows(2)) {
            let is_value = valued.iter().any(|option| pair[0] == **option);
            if !is_value && let Some(inner) = path.command.find_subcommand(&pair[1]) {
                path.names.push(inner.get_name());
                (path.command, path.last_at) = (inner, at);
            }
        }
        path
    }

    /// The tip for a command or long option that is mistyped or cut short.
    fn similar(&self, root: &Command, unknown: &str) -> Option<String> {
        let options = self.command.get_arguments().chain(root.get_arguments());
        let commands = self
            .command
            .get_subcommands()
            .map(|inner| inner.get_name().to_owned());
        let typed = unknown.trim_start_matches('-');
        let similar = commands
            .chain(options.filter_map(long_name))
            .filter(|name| {
                let name = name.trim_start_matches('-');
                is_slip(typed, name) || (typed.len() >= 3 && name.starts_with(typed))
            });
        let nearest = similar.min_by_key(|name| strsim::damerau_levenshtein(unknown, name))?;
        Some(format!("did you mean '{nearest}'?"))
    }
}

fn long_name(option: &Arg) -> Option<String> {
    option.get_long().map(|name| format!("--{name}"))
}

#[cfg(test)]
mod tests;
