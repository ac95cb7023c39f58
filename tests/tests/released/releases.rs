//! The folders that say what each release offered, one for each, named after its commit.
//!
//! `HIGHWATER_RELEASE=COMMIT cargo test -p highwater-tests --test released` writes that of a new
//! release.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

pub(crate) fn all() -> Vec<PathBuf> {
    let folders = std::fs::read_dir(parent()).unwrap();
    folders.map(|folder| folder.unwrap().path()).collect()
}

/// The folder of the release that is to be written down, if one is.
pub(crate) fn to_write() -> Option<PathBuf> {
    let folder = parent().join(std::env::var_os("HIGHWATER_RELEASE")?);
    std::fs::create_dir_all(&folder).unwrap();
    Some(folder)
}

/// Each line of the list `name` of any release is among those of `today`.
pub(crate) fn assert_kept(name: &str, today: &BTreeSet<String>) {
    assert_kept_or(name, today, |_| false);
}

/// The same, but for the lines that `is_superseded` accepts.
pub(crate) fn assert_kept_or(
    name: &str,
    today: &BTreeSet<String>,
    is_superseded: impl Fn(&str) -> bool,
) {
    if let Some(folder) = to_write() {
        let text: String = today.iter().map(|line| format!("{line}\n")).collect();
        std::fs::write(folder.join(name), text).unwrap();
    }
    let mut missing = Vec::new();
    let mut compared = 0;
    // The first release lacks some lists.
    let lists = all().into_iter().map(|folder| folder.join(name));
    for list in lists.filter(|list| list.exists()) {
        let released = std::fs::read_to_string(&list).unwrap();
        compared += released.lines().count();
        let is_gone = |line: &&str| !today.contains(*line) && !is_superseded(line);
        let gone = released.lines().filter(is_gone);
        missing.extend(gone.map(|line| format!("{}: {line}", list.display())));
    }
    assert!(compared > 0, "no release has lines in {name}");
    assert!(
        missing.is_empty(),
        "programs of a release need what is gone or changed:\n{}",
        missing.join("\n")
    );
}

fn parent() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released/by_name")
}
