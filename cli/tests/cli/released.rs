//! The JSON that released versions printed for programs: each field is still there, of the same
//! kind.
//!
//! What today's version prints stands in the transcripts, which their own test holds to the
//! program. For the commands that no transcript shows, the manual's word counts. With
//! `HIGHWATER_RELEASE=COMMIT` in the environment the fields are written down as those of a new
//! release.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use serde_json::{Deserializer, Value};

/// Commands that have commands of their own.
const FAMILIES: &[&str] = &[
    "topic",
    "group",
    "cluster",
    "profile",
    "bench",
    "user",
    "quota",
    "app",
    "transaction",
    "remote",
];

#[test]
fn every_released_field_is_still_printed() {
    let mut fields = fields();
    fields.extend(documented_fields());
    if let Some(release) = std::env::var_os("HIGHWATER_RELEASE") {
        let text: String = fields.iter().map(|line| format!("{line}\n")).collect();
        std::fs::create_dir_all(releases().join(&release)).unwrap();
        std::fs::write(releases().join(release).join("json.txt"), text).unwrap();
    }
    let mut missing = Vec::new();
    let mut compared = 0;
    for folder in std::fs::read_dir(releases()).unwrap() {
        let path = folder.unwrap().path().join("json.txt");
        let released = std::fs::read_to_string(&path).unwrap();
        compared += released.lines().count();
        let gone = released.lines().filter(|line| !fields.contains(*line));
        missing.extend(gone.map(|line| format!("{}: {line}", path.display())));
    }
    assert!(
        compared > 100,
        "only {compared} fields of releases were found"
    );
    assert!(
        missing.is_empty(),
        "no transcript or page shows these fields any more, which programs read:\n{}",
        missing.join("\n")
    );
}

fn releases() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released")
}

/// `COMMAND PATH KIND` of all that transcripts show as JSON.
fn fields() -> BTreeSet<String> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/transcripts");
    let mut fields = BTreeSet::new();
    for file in std::fs::read_dir(folder).unwrap() {
        let text = std::fs::read_to_string(file.unwrap().path()).unwrap();
        for step in text.split("\n$ ") {
            let (command, printed) = step.split_once('\n').unwrap_or((step, ""));
            let stdout = printed
                .lines()
                .filter(|line| !line.starts_with(['!', '=', '#']));
            let stdout: Vec<_> = stdout.map(unmasked).collect();
            if let Some(command) = json_command(command) {
                for value in Deserializer::from_str(&stdout.join("\n")).into_iter::<Value>() {
                    add(&mut fields, &command, &value.unwrap_or_default());
                }
            }
        }
    }
    fields
}

/// `COMMAND.FIELD documented` for each shape in the manual. A shape belongs to the last command
/// before it, which has a colon behind it.
fn documented_fields() -> BTreeSet<String> {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/json.md");
    let page = std::fs::read_to_string(page).unwrap();
    let (_, section) = page.split_once("\nEvery other command prints").unwrap();
    let pieces: Vec<_> = section.split('`').skip(1).collect();
    let mut fields = BTreeSet::new();
    let mut command = "";
    for [quoted, behind] in pieces.as_chunks().0 {
        if quoted.contains('{') {
            let names = quoted.split(|c: char| !c.is_alphanumeric() && c != '_');
            let names = names.filter(|name| !name.is_empty());
            fields.extend(names.map(|name| format!("{command}.{name} documented")));
        } else if behind.starts_with(':') {
            command = quoted;
        }
    }
    fields
}

/// The words that name a command which prints JSON for programs and for nobody behind it.
fn json_command(line: &str) -> Option<String> {
    let (_, arguments) = line.rsplit_once("highwater ")?;
    let is_json = arguments.contains("--format json") && !line.contains('|') && !line.contains('>');
    let mut words = arguments.split_whitespace();
    let first = words.next().filter(|_| is_json)?;
    let second = words.next().filter(|_| FAMILIES.contains(&first));
    Some(second.map_or(first.to_owned(), |second| format!("{first} {second}")))
}

/// A line whose changing parts, where they are no text, are null.
fn unmasked(line: &str) -> String {
    line.replace(": [..]", ": null").replace(":[..]", ":null")
}

fn add(fields: &mut BTreeSet<String>, path: &str, value: &Value) {
    let kind = match value {
        Value::Null => return,
        Value::Bool(_) => "bool",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(items) => {
            return items
                .iter()
                .for_each(|item| add(fields, &format!("{path}[]"), item));
        }
        Value::Object(members) => {
            for (name, member) in members {
                add(fields, &format!("{path}.{name}"), member);
            }
            return;
        }
    };
    fields.insert(format!("{path} {kind}"));
}
