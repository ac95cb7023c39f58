//! Where warnings go.

use std::fmt::Display;

/// A simple program has no logger, but its warnings must still be seen.
pub(crate) fn warn(app: Option<&str>, message: impl Display) {
    match app {
        _ if tracing::dispatcher::has_been_set() => {
            tracing::warn!(target: "highwater_streams::runtime", app, "{message}");
        }
        Some(app) => eprintln!("warning: app {app}: {message}"),
        None => eprintln!("warning: {message}"),
    }
}
