//! What each release offered by name, as lists: the reasons of errors, the keys of the
//! configuration with their defaults, the metrics. Every line of a release appears in every later
//! one.

use std::collections::BTreeSet;
use std::path::Path;

use highwater_proto::Reason;

use crate::releases;

#[test]
fn what_a_release_offered_by_name_is_still_there() {
    let lists = [
        ("reasons.txt", reasons()),
        ("configuration.txt", rows_of("docs/configuration.md")),
        ("metrics.txt", rows_of("docs/metrics.md")),
    ];
    if let Some(folder) = releases::to_write() {
        for (name, lines) in &lists {
            let text: String = lines.iter().map(|line| format!("{line}\n")).collect();
            std::fs::write(folder.join(name), text).unwrap();
        }
    }
    let mut missing = Vec::new();
    let mut compared = 0;
    for folder in releases::all() {
        for (name, lines) in &lists {
            let released = std::fs::read_to_string(folder.join(name)).unwrap();
            compared += released.lines().count();
            let gone = released.lines().filter(|line| !lines.contains(*line));
            missing.extend(gone.map(|line| format!("{}/{name}: {line}", folder.display())));
        }
    }
    assert!(
        compared > 200,
        "only {compared} lines of releases were found"
    );
    assert!(
        missing.is_empty(),
        "programs of a release need what is gone or changed:\n{}",
        missing.join("\n")
    );
}

/// Programs act on all four words.
fn reasons() -> BTreeSet<String> {
    let line = |reason: &Reason| {
        format!(
            "{reason} {:?} retriable={} definite={}",
            reason.code(),
            reason.is_retriable(),
            reason.is_definite()
        )
    };
    Reason::ALL.iter().map(line).collect()
}

/// The name and what stands beside it, of each table row of a page that its own test holds to the
/// code.
fn rows_of(page: &str) -> BTreeSet<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(page);
    let text = std::fs::read_to_string(path).unwrap();
    let rows = text.lines().filter_map(|line| {
        let mut cells = line.strip_prefix("| `")?.split(" | ");
        let name = cells.next()?.trim_end_matches('`');
        // The pages of the HTTP listener have a table with sentences.
        (!name.starts_with('/')).then_some(())?;
        Some(format!("{name} {}", cells.next()?))
    });
    rows.collect()
}
