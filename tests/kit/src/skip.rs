//! Saying that a test did not run.

use std::io::Write as _;
use std::path::PathBuf;

/// Tells why a test ends without checking anything. `.ci/skips` fails on that line unless
/// `.ci/allowed-skips` names it.
pub fn skip(why: &str) {
    // Past the harness, which keeps what succeeding tests print to itself.
    let line = format!("skipped: {}\n", why.trim());
    let written = std::io::stderr().write_all(line.as_bytes());
    written.expect("a skip that nobody hears of would count as a success");
}

/// The program of an example. `cargo test` builds the examples unless it is told which tests to
/// build. If the program is missing, this reports a skip and returns `None`.
#[must_use]
pub fn example_or_skip(name: &str) -> Option<PathBuf> {
    let tests = std::env::current_exe().expect("a test program has a path");
    // How deep the test programs lie in the profile's directory is up to cargo.
    let program = tests
        .ancestors()
        .map(|directory| directory.join("examples").join(name))
        .find(|program| program.is_file());
    if program.is_none() {
        skip(&format!("`cargo build --example {name}` has not been run"));
    }
    program
}
