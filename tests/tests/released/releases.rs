//! The lists of what the last release offered, in a folder that is named after its commit.
//!
//! For a new release, change [`LAST`], delete the old folder, and write the new one with
//! `HIGHWATER_RELEASE=COMMIT cargo test -p highwater-tests --test system released::`.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The commit of the last release.
pub(crate) const LAST: &str = "70a319f9";

/// The folder of the last release.
pub(crate) fn last() -> PathBuf {
    parent().join(LAST)
}

/// The folder of the release that is to be written down, if one is.
pub(crate) fn to_write() -> Option<PathBuf> {
    let folder = parent().join(std::env::var_os("HIGHWATER_RELEASE")?);
    std::fs::create_dir_all(&folder).unwrap();
    Some(folder)
}

/// Each line of the list `name` of the last release is among those of `today`.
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
    let released = std::fs::read_to_string(last().join(name)).unwrap();
    assert!(!released.is_empty(), "the release has no lines in {name}");
    let is_gone = |line: &&str| !today.contains(*line) && !is_superseded(line);
    let missing: Vec<_> = released.lines().filter(is_gone).collect();
    assert!(
        missing.is_empty(),
        "programs of the last release need what is gone or changed:\n{}",
        missing.join("\n")
    );
}

fn parent() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released/by_name")
}
