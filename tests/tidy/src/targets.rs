//! What `cargo test` builds: few programs, and every test that is written.

use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::{metadata, root, sources};

/// Most integration test programs link the whole broker and compile its generic code again.
const MAX_TEST_PROGRAMS: usize = 12;

/// The workspace's targets of one kind, as cargo describes them.
fn targets(kind: &str) -> Vec<Value> {
    let mut found = Vec::new();
    for package in metadata()["packages"].as_array().expect("packages") {
        if package["source"].is_null() {
            let targets = package["targets"].as_array().expect("targets").iter();
            found.extend(targets.filter(|target| target["kind"][0] == kind).cloned());
        }
    }
    assert!(!found.is_empty(), "the search for targets is broken");
    found
}

/// The file or folder that holds the code of a target.
fn source_of(target: &Value) -> PathBuf {
    let file = Path::new(target["src_path"].as_str().expect("a path"));
    let is_beside_library = file.with_file_name("lib.rs").exists();
    let owns_folder = file.ends_with("lib.rs") || file.ends_with("main.rs") && !is_beside_library;
    if owns_folder {
        file.parent().expect("in a folder").to_owned()
    } else {
        file.to_owned()
    }
}

/// The files that match `has_test` in those targets of a kind whose `switch` is off.
fn never_run(kind: &str, switch: &str, has_test: fn(&str) -> bool) -> Vec<String> {
    let mut targets = targets(kind);
    targets.retain(|target| target[switch] == false);
    let switched_off: Vec<_> = targets.iter().map(source_of).collect();
    let mut wrong = Vec::new();
    for (name, text) in sources() {
        let path = root().join(&name);
        if switched_off.iter().any(|source| path.starts_with(source)) && has_test(&text) {
            wrong.push(name);
        }
    }
    wrong
}

fn has_unit_test(text: &str) -> bool {
    let mut lines = text.lines().map(str::trim_start);
    lines.any(|line| line.starts_with("#[test]") || line.starts_with("#[tokio::test"))
}

fn has_doctest(text: &str) -> bool {
    const OTHER_LANGUAGES: &[&str] = &["json", "proto", "sh", "text", "toml", "yaml"];
    let mut is_in_block = false;
    for line in text.lines().map(str::trim_start) {
        if line.starts_with('#') && line.contains("[doc = include_str!") {
            return true;
        }
        let comment = line.strip_prefix("///").or(line.strip_prefix("//!"));
        let Some(language) = comment.and_then(|text| text.trim().strip_prefix("```")) else {
            continue;
        };
        if !is_in_block && !OTHER_LANGUAGES.contains(&language) {
            return true;
        }
        is_in_block = !is_in_block;
    }
    false
}

#[test]
fn test_programs_stay_few() {
    let programs = targets("test");
    let paths: Vec<_> = programs.iter().map(source_of).collect();
    assert!(
        paths.len() <= MAX_TEST_PROGRAMS,
        "make the new test a module of an existing program: {paths:#?}"
    );
}

#[test]
fn no_test_is_in_a_target_that_is_not_tested() {
    for kind in ["lib", "bin"] {
        let wrong = never_run(kind, "test", has_unit_test);
        assert!(
            wrong.is_empty(),
            "the tests in {wrong:?} never run: remove `test = false` from their manifest"
        );
    }
}

#[test]
fn no_doctest_is_in_a_library_whose_doctests_are_off() {
    let wrong = never_run("lib", "doctest", has_doctest);
    assert!(
        wrong.is_empty(),
        "the doctests in {wrong:?} never run: remove `doctest = false` from their manifest"
    );
}

#[test]
fn tests_and_doctests_are_recognised() {
    assert!(has_unit_test("    #[tokio::test(start_paused = true)]"));
    assert!(!has_unit_test("#[cfg(test)]"));
    assert!(has_doctest("/// ```\n/// run();\n/// ```"));
    assert!(has_doctest("//! ```text\n//! ```\n//! ```no_run\n//! ```"));
    assert!(has_doctest("#![doc = include_str!(\"page.md\")]"));
    assert!(!has_doctest("//! ```text\n//! a drawing\n//! ```"));
}
