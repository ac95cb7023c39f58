//! Rules of the workspace that no compiler checks: crate edges, layers, purity, names, lengths,
//! licences, links.
#![cfg(test)]

mod edges;
mod guides;
mod purity;
mod targets;

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

/// The folders at the top that hold Rust.
const SOURCE_FOLDERS: &[&str] = &[
    "broker", "cli", "client", "crates", "patches", "proto", "storage", "streams", "tests",
];

/// The folders with generated code, which the rules do not apply to.
const GENERATED: &[&str] = &["proto/generated", "patches/protobuf-build/generated"];

/// Names that say nothing about what is inside.
const EMPTY_NAMES: &[&str] = &[
    "util", "utils", "common", "helper", "helpers", "manager", "misc", "stuff",
];

/// Columns of a line at most. It holds for comments, strings and macros too, which rustfmt skips.
const MAX_COLUMNS: usize = 100;

/// The folders of the manual whose pages are read from top to bottom.
const GUIDES: &[&str] = &["docs/start", "docs/build", "docs/run"];

/// Where `Principal::` may stand: a caller is who the gate says, and nobody else.
const SAYS_WHO_CALLS: &[&str] = &[
    "crates/cluster/src/cluster/relay.rs",
    "crates/net/src/login/sessions.rs",
    "crates/net/src/login/tokens.rs",
    "broker/src/server/administrators.rs",
    "broker/src/server/rights.rs",
];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(2)
        .expect("this crate stands in the workspace's tests")
        .to_path_buf()
}

/// What cargo knows of all dependencies, those that only other platforms build among them. On a new
/// machine it loads these first.
fn metadata() -> Value {
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--format-version", "1", "--locked"])
        .current_dir(root())
        .output()
        .expect("cargo metadata runs");
    assert!(
        output.status.success(),
        "cargo metadata: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    serde_json::from_slice(&output.stdout).expect("cargo metadata prints JSON")
}

/// Every Rust source file of the workspace with its path from the root.
fn sources() -> Vec<(String, String)> {
    let mut found = Vec::new();
    for folder in SOURCE_FOLDERS {
        collect(&root().join(folder), &mut found);
    }
    assert!(found.len() > 20, "the search for source files is broken");
    found
}

fn collect(folder: &Path, found: &mut Vec<(String, String)>) {
    let mut entries: Vec<_> = std::fs::read_dir(folder)
        .expect("folder")
        .map(|entry| entry.expect("entry").path())
        .collect();
    entries.sort();
    for path in entries {
        if path.is_dir() && !GENERATED.iter().any(|folder| path.ends_with(folder)) {
            collect(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let name = path
                .strip_prefix(root())
                .expect("below the root")
                .to_string_lossy()
                .into_owned();
            found.push((name, std::fs::read_to_string(&path).expect("UTF-8")));
        }
    }
}

/// The lines of a file up to its test module.
fn before_tests(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let following = text.lines().skip(1).chain([""]);
    text.lines()
        .zip(following)
        .enumerate()
        .take_while(|(_, (line, next))| {
            !(line.starts_with("#[cfg(test)]") && next.starts_with("mod tests {"))
        })
        .map(|(at, (line, _))| (at + 1, line))
}

fn is_comment(line: &str) -> bool {
    line.trim_start().starts_with("//")
}

#[test]
fn unsafe_stands_only_at_the_operating_system() {
    const ALLOWED: &[&str] = &["storage/src/fs/mmap.rs", "storage/src/fs/write_back.rs"];
    let wrong: Vec<_> = sources()
        .into_iter()
        .filter(|(name, _)| !ALLOWED.contains(&&**name) && name != "tests/tidy/src/lib.rs")
        .filter(|(_, text)| {
            text.lines().any(|line| {
                !is_comment(line)
                    && (line.contains("unsafe {")
                        || line.contains("unsafe fn")
                        || line.contains("unsafe impl"))
            })
        })
        .map(|(name, _)| name)
        .collect();
    assert!(wrong.is_empty(), "unsafe outside {ALLOWED:?}: {wrong:?}");
}

#[test]
fn file_names_say_what_is_inside() {
    let wrong: Vec<_> = sources()
        .into_iter()
        .map(|(name, _)| name)
        .filter(|name| {
            Path::new(name)
                .iter()
                .filter_map(|part| Path::new(part).file_stem())
                .any(|stem| EMPTY_NAMES.contains(&stem.to_string_lossy().as_ref()))
        })
        .collect();
    assert!(wrong.is_empty(), "names without a noun: {wrong:?}");
}

#[test]
fn lines_stay_short() {
    let mut wrong = Vec::new();
    for (name, text) in sources() {
        let lines = (1..).zip(text.lines());
        let long = lines.filter(|(_, line)| line.chars().count() > MAX_COLUMNS);
        wrong.extend(long.map(|(number, _)| format!("{name}:{number}")));
    }
    assert!(wrong.is_empty(), "wrap them: {wrong:?}");
}

/// Stdout belongs to the program. The command line writes it through its context, which copes with
/// a closed pipe.
#[test]
fn libraries_do_not_print() {
    let prints = |line: &str| {
        let mut words = line.split(|c: char| !c.is_alphanumeric() && c != '!');
        !is_comment(line) && words.any(|word| matches!(word, "print!" | "println!"))
    };
    let wrong: Vec<_> = sources()
        .into_iter()
        .filter(|(name, _)| name.contains("/src/") && !name.contains("tests"))
        .filter(|(name, _)| !name.starts_with("broker/src/server/offline"))
        .filter(|(_, text)| before_tests(text).any(|(_, line)| prints(line)))
        .map(|(name, _)| name)
        .collect();
    assert!(wrong.is_empty(), "return or log it: {wrong:?}");
}

/// The harness hides what a passing test prints, so CI would not hear of the skip.
#[test]
fn no_test_skips_in_silence() {
    let hidden = ["println!(", "\"skipped"].concat();
    let sources = sources().into_iter();
    let wrong = sources.filter_map(|(name, text)| text.contains(&hidden).then_some(name));
    let wrong: Vec<_> = wrong.collect();
    assert!(wrong.is_empty(), "call `skip`: {wrong:?}");
}

fn is_of_the_broker(path: &str) -> bool {
    let mut inner = edges::BROKER_LAYERS.iter().copied().flatten();
    path.starts_with("broker/src/")
        || inner.any(|name| path.starts_with(&format!("crates/{name}/src/")))
}

#[test]
fn only_the_gate_says_who_calls() {
    let says = |text: &str| {
        let code = before_tests(text);
        let mut code = code.filter(|(_, line)| !is_comment(line));
        code.any(|(_, line)| line.contains("Principal::"))
    };
    let saying = sources().into_iter().filter(|(_, text)| says(text));
    let wrong: Vec<_> = saying
        .map(|(name, _)| name)
        .filter(|name| is_of_the_broker(name) && !SAYS_WHO_CALLS.contains(&&**name))
        .collect();
    assert!(
        wrong.is_empty(),
        "take the caller from the request: {wrong:?}"
    );
}

#[test]
fn dependencies_have_licences_that_we_accept() {
    let mut wrong = Vec::new();
    for package in metadata()["packages"].as_array().expect("packages") {
        let licence = package["license"].as_str().unwrap_or("none");
        if !is_acceptable(licence) {
            wrong.push(format!(
                "{} {}: {licence}",
                package["name"], package["version"]
            ));
        }
    }
    assert!(
        wrong.is_empty(),
        "licences outside the policy of deny.toml:\n{}",
        wrong.join("\n")
    );
}

/// An SPDX expression is acceptable when every `AND` part offers at least one licence that
/// `deny.toml` allows.
fn is_acceptable(expression: &str) -> bool {
    let policy = std::fs::read_to_string(root().join("deny.toml")).expect("deny.toml");
    let policy: toml::Table = policy.parse().expect("TOML");
    let allowed = policy["licenses"]["allow"].as_array().expect("a list");
    expression.replace('/', " OR ").split(" AND ").all(|part| {
        part.split(" OR ")
            .any(|licence| allowed.contains(&licence.trim().trim_matches(['(', ')']).into()))
    })
}

#[test]
fn licence_expressions_are_read_as_spdx() {
    assert!(is_acceptable("MIT OR GPL-3.0"));
    assert!(is_acceptable("(MIT OR Apache-2.0) AND Unicode-3.0"));
    assert!(!is_acceptable("MIT AND GPL-3.0"));
    assert!(!is_acceptable("none"));
}

/// The pages of the documentation with their texts.
fn pages() -> Vec<(PathBuf, String)> {
    let folders = ["", "docs", "examples", "examples/go", "examples/python"];
    let mut folders = folders.map(|folder| root().join(folder)).to_vec();
    let mut found = Vec::new();
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder).expect("folder") {
            let path = entry.expect("entry").path();
            if path.is_dir() && folder.starts_with(root().join("docs")) {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "md") {
                let text = std::fs::read_to_string(&path).expect("UTF-8");
                found.push((path, text));
            }
        }
    }
    assert!(found.len() > 60, "the search for pages is broken");
    found
}

/// The pages in these folders, with their paths from the root.
fn pages_in(folders: &[&str]) -> Vec<(String, String)> {
    let mut found = Vec::new();
    for (path, text) in pages() {
        let path = path.strip_prefix(root()).expect("in the workspace");
        if folders.iter().any(|folder| path.starts_with(folder)) {
            found.push((path.display().to_string(), text));
        }
    }
    assert!(!found.is_empty(), "no pages in {folders:?}");
    found
}

#[test]
fn the_index_links_every_page_of_the_manual() {
    let index = std::fs::read_to_string(root().join("docs/README.md")).expect("docs/README.md");
    let wrong: Vec<_> = pages_in(&[GUIDES, &["docs/reference", "docs/internals"]].concat())
        .into_iter()
        .map(|(name, _)| name)
        .filter(|name| !index.contains(&format!("]({})", name.trim_start_matches("docs/"))))
        .collect();
    assert!(wrong.is_empty(), "not in docs/README.md: {wrong:?}");
}

#[test]
fn the_figures_of_the_readme_are_those_of_the_benchmarks() {
    let read = |page: &str| std::fs::read_to_string(root().join(page)).expect(page);
    let readme = read("README.md");
    let benchmarks = read("docs/reference/benchmarks.md");
    let (_, section) = readme.split_once("## Performance").expect("the section");
    let (_, list) = section.split_once("\n- ").expect("a list of figures");
    let (list, _) = list.split_once("\n## ").expect("another section");
    let numbers = |text: &str| -> Vec<String> {
        text.split_whitespace()
            .filter(|word| word.starts_with(|c: char| c.is_ascii_digit()))
            .map(|word| word.trim_end_matches([',', '.']).to_owned())
            .collect()
    };
    let parts: Vec<_> = list.split(" against ").map(numbers).collect();
    assert!(parts.len() > 3, "the search for figures is broken");
    for pair in parts.windows(2) {
        let ours = format!("| {} (", pair[0].last().expect("Highwater's figure"));
        let kafkas = format!("| {} (", pair[1].first().expect("Kafka's figure"));
        let has_both = |row: &str| row.contains(&ours) && row.contains(&kafkas);
        assert!(
            benchmarks.lines().any(has_both),
            "no row of the benchmarks has `{ours}` and `{kafkas}`: update the README"
        );
    }
}

/// The name that a heading is linked by.
fn anchor(heading: &str) -> String {
    let words = heading.trim_start_matches('#').trim().to_lowercase();
    let kept = words
        .chars()
        .filter(|c| c.is_alphanumeric() || " -_".contains(*c));
    kept.map(|c| if c == ' ' { '-' } else { c }).collect()
}

#[test]
fn links_of_the_documentation_lead_somewhere() {
    let mut wrong = Vec::new();
    let mut followed = 0;
    for (page, text) in pages() {
        // A link to a website has a colon.
        let links = text
            .split("](")
            .skip(1)
            .filter_map(|rest| rest.split_once(')'));
        for (link, _) in links.filter(|(link, _)| !link.contains(':') && !link.contains(' ')) {
            let (target, heading) = link.split_once('#').unwrap_or((link, ""));
            let target = match target {
                "" => page.clone(),
                target => page.parent().expect("in a folder").join(target),
            };
            let leads = heading.is_empty() && target.exists()
                || std::fs::read_to_string(&target).is_ok_and(|text| {
                    let mut headings = text.lines().filter(|line| line.starts_with('#'));
                    headings.any(|line| anchor(line) == heading)
                });
            followed += 1;
            if !leads {
                wrong.push(format!("{}: {link}", page.display()));
            }
        }
    }
    assert!(followed > 50, "the search for links is broken");
    assert!(wrong.is_empty(), "links to nowhere:\n{}", wrong.join("\n"));
}
