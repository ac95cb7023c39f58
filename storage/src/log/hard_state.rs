//! Changing a log's term, vote and commit index.

use super::HardState;
use super::log::Log;
use crate::error::{Error, Result};
use crate::journal::{Record, Turn};

impl Log {
    /// Sets the hard state. A change of term or vote must be durable before anything is sent in
    /// that term; a change of the commit index alone goes to disk with whatever goes next.
    ///
    /// # Errors
    /// [`Error::Invalid`] if it takes back a term, a vote or a commit, or commits what the log does
    /// not hold; nothing changed.
    pub fn advance_hard_state(&mut self, turn: &mut Turn, next: HardState) -> Result<()> {
        let (known, last) = (self.hard_state, self.last_index());
        let rule = if next.term < known.term {
            "the term would go back".to_owned()
        } else if next.term == known.term && known.vote != 0 && next.vote != known.vote {
            "the vote of this term is cast".to_owned()
        } else if next.commit < known.commit {
            "the commit index would go back".to_owned()
        } else if next.commit > last {
            format!("the log ends at {last}")
        } else {
            self.set_hard_state(turn, next);
            return Ok(());
        };
        let shown = |HardState { term, vote, commit }| {
            format!("term {term}, vote {vote}, commit index {commit}")
        };
        Err(Error::invalid(format!(
            "log {} cannot go from {} to {}: {rule}",
            self.id(),
            shown(known),
            shown(next)
        )))
    }

    /// The same without the checks, for tests that begin at any state or plant a wrong one.
    pub fn set_hard_state(&mut self, turn: &mut Turn, hard_state: HardState) {
        let before = std::mem::replace(&mut self.hard_state, hard_state);
        if before == hard_state {
            return;
        }
        let record = Record::HardStateSet {
            log: self.id(),
            hard_state: self.durable_hard_state(),
        };
        if (before.term, before.vote) == (hard_state.term, hard_state.vote) {
            turn.add_lazily(&record);
        } else {
            turn.add(&record);
            self.wrote_journal = true;
        }
        self.shared.note_change();
    }
}
