//! The last terms of deleted topics.
//!
//! Kafka's clients ignore metadata whose leader epoch is lower than one that they have seen under
//! the topic's name. So a topic that is created again begins above its predecessor. Nothing is
//! persisted: it is enough that one of the new replicas remembers.

use std::collections::{HashMap, VecDeque};

use highwater_storage::Term;

/// Beyond this many names, the oldest is forgotten.
const MAX_NAMES: usize = 10_000;
/// A topic does not inherit a term that would leave it few of its own.
const MAX_TERM: Term = Term(1 << 30);

#[derive(Debug, Default)]
pub(super) struct DeletedTopics {
    terms: HashMap<String, Term>,
    oldest_first: VecDeque<String>,
}

impl DeletedTopics {
    pub(super) fn last_term(&self, name: &str) -> Term {
        self.terms.get(name).copied().unwrap_or_default()
    }

    pub(super) fn note(&mut self, name: &str, term: Term) {
        if term <= self.last_term(name) || term > MAX_TERM {
            return;
        }
        if self.terms.insert(name.to_owned(), term).is_none() {
            self.oldest_first.push_back(name.to_owned());
        }
        if self.terms.len() > MAX_NAMES
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            self.terms.remove(&oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_highest_term_of_the_newest_names_is_kept() {
        let mut deleted = DeletedTopics::default();
        for name in 0..=MAX_NAMES {
            for term in [Term(2), Term(7), Term(3), Term(MAX_TERM.0 + 1)] {
                deleted.note(&name.to_string(), term);
            }
        }
        let terms = ["0", "1"].map(|name| deleted.last_term(name));
        assert_eq!(terms, [Term(0), Term(7)]);
    }
}
