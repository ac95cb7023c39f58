//! The parsed contents of entries that are in the log but not applied yet.
//!
//! Raft carries an entry as bytes, and hands it out twice: to be written and to be applied. Its
//! [`Content`] is kept here meanwhile, so that the header of a batch is not parsed each time.

use std::collections::VecDeque;

use raft::eraftpb::Entry;

use crate::entry::{self, BadEntry, Content};

/// Entries that an idle group keeps room for.
const IDLE_CAPACITY: usize = 16;

/// The contents of unapplied entries, in index order.
///
/// Index and term identify an entry, so one that replaces another never gets the old content.
#[derive(Default)]
pub(super) struct Unapplied(VecDeque<Known>);

struct Known {
    index: u64,
    term: u64,
    content: Content,
}

impl Unapplied {
    /// Notes a new last entry of the log.
    pub(super) fn push(&mut self, index: u64, term: u64, content: Content) {
        while self.0.pop_back_if(|known| known.index >= index).is_some() {}
        self.0.push_back(Known {
            index,
            term,
            content,
        });
    }

    /// The content of an entry that is about to be written.
    pub(super) fn write(&mut self, entry: &Entry) -> Result<Content, BadEntry> {
        if let Some(content) = self.get(entry) {
            return Ok(content);
        }
        let content = entry::content(entry)?;
        self.push(entry.index, entry.term, content);
        Ok(content)
    }

    /// The content of an entry that is about to be applied. Forgets it and all before it.
    pub(super) fn apply(&mut self, entry: &Entry) -> Result<Content, BadEntry> {
        let known = self.get(entry);
        self.0.drain(..self.position(entry.index + 1));
        if self.0.is_empty() {
            self.0.shrink_to(IDLE_CAPACITY);
        }
        known.map_or_else(|| entry::content(entry), Ok)
    }

    fn get(&self, entry: &Entry) -> Option<Content> {
        let known = self.0.get(self.position(entry.index))?;
        ((known.index, known.term) == (entry.index, entry.term)).then_some(known.content)
    }

    fn position(&self, index: u64) -> usize {
        self.0.partition_point(|known| known.index < index)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use highwater_storage::FrameKind;

    use super::*;
    use crate::machine::EntryKind;

    const PROPOSED: Content = Content::ForMachine(EntryKind::Events);

    /// An entry whose bytes say that it is a no-op: any other answer was remembered.
    fn no_op(index: u64, term: u64) -> Entry {
        entry::from_peer(FrameKind::NoOp, index, term, Bytes::new())
    }

    #[test]
    fn a_proposal_is_written_and_applied_without_reading_its_bytes() {
        let mut unapplied = Unapplied::default();
        unapplied.push(5, 2, PROPOSED);
        assert_eq!(unapplied.write(&no_op(5, 2)), Ok(PROPOSED));
        assert_eq!(unapplied.apply(&no_op(4, 2)), Ok(Content::NoOp));
        assert_eq!(unapplied.apply(&no_op(5, 2)), Ok(PROPOSED));
        assert!(unapplied.0.is_empty());
    }

    #[test]
    fn an_entry_of_a_later_term_replaces_the_suffix() {
        let mut unapplied = Unapplied::default();
        for index in 5..8 {
            unapplied.push(index, 2, PROPOSED);
        }
        assert_eq!(unapplied.write(&no_op(6, 3)), Ok(Content::NoOp));
        assert_eq!(unapplied.apply(&no_op(5, 2)), Ok(PROPOSED));
        assert_eq!(unapplied.apply(&no_op(6, 3)), Ok(Content::NoOp));
        assert!(unapplied.0.is_empty());
    }
}
