//! Saying that a test did not run.

use std::io::Write as _;

/// Tells why a test ends without checking anything. `.ci/skips` fails on that line unless
/// `.ci/allowed-skips` names it.
pub fn skip(why: &str) {
    // Past the harness, which keeps what succeeding tests print to itself.
    let line = format!("skipped: {}\n", why.trim());
    let written = std::io::stderr().write_all(line.as_bytes());
    written.expect("a skip that nobody hears of would count as a success");
}
