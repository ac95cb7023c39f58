//! Renders the help texts as docs/reference/commands.md.

use clap::builder::PossibleValue;
use clap::{Arg, Command};

use super::tree;

const INTRODUCTION: &str = "\
# Commands and options

<!-- Generated from the help texts. After changing one, run:
HIGHWATER_UPDATE_DOCS=1 cargo test --workspace --test cli help -->

This page lists every command and option of [`highwater`](#highwater) and of \
[`highwater-broker`](#highwater-broker), with the same text as `--help`. \
[The command line](cli.md) describes conventions, exit statuses, record formats, profiles and \
times. [Configuration](configuration.md) lists the settings of a broker.";

/// The whole page.
pub(super) fn page(programs: &[Command]) -> String {
    let mut blocks = vec![INTRODUCTION.to_owned()];
    for (path, command) in programs.iter().flat_map(tree) {
        blocks.extend(section(&path, &command));
    }
    blocks.join("\n\n") + "\n"
}

/// The blocks of Markdown about one command.
fn section(path: &str, command: &Command) -> Vec<String> {
    let level = "#".repeat(path.split(' ').count() + 1);
    let about = command.get_long_about().or(command.get_about()).unwrap();
    let mut blocks = vec![format!("{level} `{path}`")];
    blocks.extend(about.to_string().split("\n\n").map(sentence));

    // Rendering completes the definition, for example with the number of values of each option.
    let mut built = command.clone().bin_name(path).disable_help_flag(true);
    let usage = built.render_usage().to_string();
    let usage = usage.trim_start_matches("Usage:").lines().map(str::trim);
    blocks.push(format!(
        "```text\n{}\n```",
        Vec::from_iter(usage).join("\n")
    ));

    let inner = command.get_subcommands().filter(|it| !it.is_hide_set());
    let rows = inner.map(|inner| command_row(path, inner));
    blocks.extend(table("Command", rows.collect()));
    let mut options = Vec::from_iter(built.get_arguments().filter(|it| !it.is_hide_set()));
    options.sort_by_key(|option| !option.is_positional());
    let rows = options.into_iter().map(option_row);
    blocks.extend(table("Argument or option", rows.collect()));

    if let Some(text) = command.get_after_help() {
        blocks.extend(text.to_string().split("\n\n").map(paragraph));
    }
    blocks
}

fn table(title: &str, rows: Vec<String>) -> Option<String> {
    if rows.is_empty() {
        return None;
    }
    let rows = rows.join("\n");
    Some(format!("| {title} | Description |\n|---|---|\n{rows}"))
}

fn row(name: &str, description: &str) -> String {
    let cells = [name, description].map(|cell| cell.replace('|', "\\|"));
    format!("| {} |", cells.join(" | "))
}

fn command_row(path: &str, command: &Command) -> String {
    let name = command.get_name();
    let anchor = format!("{path} {name}").replace(' ', "-");
    let mut description = vec![sentence(&command.get_about().unwrap().to_string())];
    let aliases = command.get_visible_aliases();
    description.extend(aliases.map(|alias| format!("Alias: `{alias}`.")));
    row(&format!("[`{name}`](#{anchor})"), &description.join(" "))
}

fn option_row(option: &Arg) -> String {
    let name = match option.get_short().filter(|_| option.get_long().is_some()) {
        Some(short) => format!("`-{short}`, `{option}`"),
        None => format!("`{option}`"),
    };
    let Some(help) = option.get_long_help().or(option.get_help()) else {
        panic!("{name} has no help text");
    };
    let mut description = vec![sentence(&help.to_string())];
    if option.get_action().takes_values() {
        let values = option.get_possible_values();
        let values = Vec::from_iter(values.iter().filter(|it| !it.is_hide_set()).map(value));
        if !values.is_empty() {
            description.push(format!("Values: {}.", values.join(", ")));
        }
        let defaults = option.get_default_values().iter();
        description.extend(defaults.map(|value| format!("Default: `{}`.", value.display())));
    }
    let aliases = option.get_visible_aliases().into_iter().flatten();
    description.extend(aliases.map(|alias| format!("Alias: `--{alias}`.")));
    if let Some(variable) = option.get_env() {
        description.push(format!("Variable: `{}`.", variable.display()));
    }
    row(&name, &description.join(" "))
}

fn value(value: &PossibleValue) -> String {
    let name = value.get_name();
    match value.get_help() {
        Some(help) => format!("`{name}` ({})", escaped(&help.to_string())),
        None => format!("`{name}`"),
    }
}

/// A paragraph of the text below the options. Indented lines are code.
fn paragraph(text: &str) -> String {
    let code = |language: &str, lines: &str| {
        let lines = lines.lines().map(|line| line.strip_prefix("  ").unwrap());
        format!("```{language}\n{}\n```", Vec::from_iter(lines).join("\n"))
    };
    if let Some(examples) = text.strip_prefix("Examples:\n") {
        format!("Examples:\n\n{}", code("sh", examples))
    } else if text.starts_with("  ") {
        code("text", text)
    } else {
        escaped(text)
    }
}

/// Help texts have no final period.
fn sentence(text: &str) -> String {
    format!("{}.", escaped(text.trim_end_matches('.')))
}

/// Keeps Markdown from interpreting anything but spans of code.
fn escaped(text: &str) -> String {
    let mut escaped = String::new();
    let mut is_code = false;
    for character in text.chars() {
        is_code ^= character == '`';
        if !is_code && matches!(character, '\\' | '*' | '<' | '$') {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}
