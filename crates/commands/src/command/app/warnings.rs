//! The warnings of a command that looks at an app before it asks for consent, and again after it.
//!
//! The question can stay open for long. Meanwhile the app may run or be upgraded, and its dead
//! records may be replayed, so only the second look says what to change.

use std::collections::BTreeSet;

use crate::context::CommandContext;

/// Gives each warning once.
#[derive(Default)]
pub(super) struct Warnings(BTreeSet<String>);

impl Warnings {
    pub(super) fn note(&mut self, context: &CommandContext, text: &str) {
        if self.0.insert(text.to_owned()) {
            context.note(text);
        }
    }
}
