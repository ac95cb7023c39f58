//! The help texts: their examples, the global options, and the reference that is made from them.

mod reference;

use clap::Command;

use crate::support::highwater;

fn programs() -> [Command; 2] {
    [
        highwater_cli::definition(),
        highwater_broker::command_line::definition(),
    ]
}

/// The command and all visible commands below it, each with the words that lead to it.
fn tree(command: &Command) -> Vec<(String, Command)> {
    let name = command.get_name();
    let mut commands = vec![(name.to_owned(), command.clone())];
    for inner in command.get_subcommands() {
        if !inner.is_hide_set() {
            let below = tree(inner).into_iter();
            commands.extend(below.map(|(path, command)| (format!("{name} {path}"), command)));
        }
    }
    commands
}

/// The simple commands in a line of shell, as words without their quotes. The file of a
/// redirection counts as a command of its own.
fn simple_commands(line: &str) -> Vec<Vec<String>> {
    let mut commands = Vec::new();
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut characters = line.chars();
    while let Some(character) = characters.next() {
        match character {
            '\'' | '"' => {
                let quoted = characters.by_ref().take_while(|next| *next != character);
                word.get_or_insert_default().extend(quoted);
            }
            ' ' => words.extend(word.take()),
            '|' | '<' | '>' | '(' | ')' => {
                words.extend(word.take());
                commands.push(std::mem::take(&mut words));
            }
            _ => word.get_or_insert_default().push(character),
        }
    }
    words.extend(word);
    commands.push(words);
    commands.retain(|words| !words.is_empty());
    commands
}

/// The calls of our programs in the examples of a command.
fn examples(command: &Command) -> Vec<Vec<String>> {
    let text = command.get_after_help().cloned().unwrap_or_default();
    let text = text.to_string();
    let lines = text.lines().skip_while(|line| *line != "Examples:");
    lines
        .filter(|line| !line.trim_start().starts_with('#'))
        .flat_map(simple_commands)
        .filter(|words| ["highwater", "highwater-broker"].contains(&words[0].as_str()))
        .collect()
}

fn printed(arguments: &[&str]) -> String {
    let output = highwater().args(arguments).output().unwrap();
    assert!(output.status.success(), "{arguments:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn a_line_is_divided_as_the_shell_divides_it() {
    let commands = simple_commands("a 'b | c'd '' | e \"f\" < g");
    assert_eq!(commands, [&["a", "b | cd", ""][..], &["e", "f"], &["g"]]);
}

#[test]
fn every_command_has_an_example_of_itself() {
    let commands = Vec::from_iter(programs().iter().flat_map(tree));
    assert!(commands.len() > 100, "the walk misses commands");
    let mut missing = Vec::new();
    for (path, command) in commands {
        let words: Vec<String> = path.split(' ').map(str::to_owned).collect();
        let has_example = examples(&command).iter().any(|it| it.starts_with(&words));
        if !command.is_subcommand_required_set() && !has_example {
            missing.push(path);
        }
    }
    assert!(missing.is_empty(), "add `Examples:` to {missing:#?}");
}

#[test]
fn every_example_parses() {
    let mut parsers = programs().map(|program| program.mut_args(|option| option.env(None)));
    let mut errors = Vec::new();
    for (_, command) in programs().iter().flat_map(tree) {
        for words in examples(&command) {
            let parser = parsers.iter_mut().find(|it| it.get_name() == words[0]);
            if let Err(error) = parser.unwrap().try_get_matches_from_mut(&words) {
                errors.push(format!("{}\n{error}", words.join(" ")));
            }
        }
    }
    assert!(errors.is_empty(), "{}", errors.join("\n"));
}

#[test]
fn only_the_main_help_lists_the_global_options() {
    assert!(printed(&["--help"]).contains("--tls-certificate <FILE>"));
    for line in [
        "whoami --help",
        "topic -h",
        "cluster config set --help",
        "help topic create",
        "topic ls --json --help",
        "topic",
        "cluster config",
    ] {
        // Without the subcommand that it requires, a command prints its help on stderr, unless a
        // variable sets an option.
        let mut command = highwater();
        let output = command.env_clear().args(line.split(' ')).output().unwrap();
        let help = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(!help.contains("--tls-certificate"), "{help}");
        assert_eq!(help.matches("`highwater --help`").count(), 1, "{help}");
    }
}

#[test]
fn man_pages_and_completions_keep_the_global_options() {
    let directory = tempfile::tempdir().unwrap();
    printed(&["man", directory.path().to_str().unwrap()]);
    let page = std::fs::read_to_string(directory.path().join("highwater-topic-list.1")).unwrap();
    assert!(page.contains(r"\-\-tls\-certificate"), "{page}");

    let completed = highwater()
        .env("HIGHWATER_COMPLETE", "fish")
        .args(["--", "highwater", "topic", "list", "--tls-ce"])
        .output()
        .unwrap();
    let completed = String::from_utf8(completed.stdout).unwrap();
    assert!(completed.starts_with("--tls-certificate"), "{completed}");
}

/// Run with `HIGHWATER_UPDATE_DOCS=1` to rewrite the page.
#[test]
fn the_reference_of_commands_is_current() {
    let page = reference::page(&programs());
    highwater_testscript::pages::assert_page("docs/reference/commands.md", &page);
}
