//! The warnings of a command that looks at an app before it asks for consent, and again after it.
//!
//! The question can stay open for long. Meanwhile the app may run or be upgraded, and its dead
//! records may be replayed, so only the last look says what to change.

use std::collections::BTreeSet;

use crate::context::CommandContext;

/// Gives each warning once.
pub(super) struct Warnings<'a> {
    context: &'a CommandContext,
    given: BTreeSet<String>,
}

impl<'a> Warnings<'a> {
    pub(super) fn new(context: &'a CommandContext) -> Self {
        let given = BTreeSet::new();
        Self { context, given }
    }

    pub(super) fn note(&mut self, text: &str) {
        if self.given.insert(text.to_owned()) {
            self.context.note(text);
        }
    }
}
