//! What tests with real brokers share.
//!
//! - [`embedded`]: clusters in the test's process.
//! - [`process`] and [`cluster`]: brokers as processes, which can be killed and frozen.
//! - [`network`]: a proxy in front of either kind, which cuts, stalls and breaks connections.
//! - [`eventually`] and its kin: waiting for a condition.
//!
//! The kit needs the broker, so only crates that need it anyway may use the kit.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on says where")]

pub mod cluster;
pub mod embedded;
mod http;
pub mod network;
pub mod process;
mod reserved_port;
mod skip;
mod socket_owner;
mod wait;

pub use http::http_get;
pub use reserved_port::ReservedPort;
pub use skip::{example_or_skip, skip};
pub use wait::{PATIENCE, eventually, in_time, until, wait_for, wait_on, wait_until};

/// The number in a variable of the environment, such as the rounds of a test's long form.
///
/// # Panics
/// When the variable holds something else.
pub fn setting<T: std::str::FromStr>(name: &str, default: T) -> T {
    let Ok(text) = std::env::var(name) else {
        return default;
    };
    text.parse()
        .unwrap_or_else(|_| panic!("{name} must be a number, not {text:?}"))
}

/// Chooses the size of a test: `thorough` with `THOROUGH=all`, and `quick` otherwise. The quick
/// size must still show each behaviour that the test is about, because CI uses it.
pub fn quick_or_thorough<T>(quick: T, thorough: T) -> T {
    if std::env::var_os("THOROUGH").is_some_and(|value| value == "all") {
        thorough
    } else {
        quick
    }
}
