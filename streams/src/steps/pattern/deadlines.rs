//! When the open attempts of a pattern run out of time.

use std::time::Duration;

use super::search::Attempt;
use crate::state::HashMap;
use crate::time::Timers;
use crate::{Key, Time};

/// One timer for each key and time at which an open attempt has begun.
pub(super) struct Deadlines<K> {
    span: Option<Duration>,
    /// With the start.
    pub(super) timers: Timers<(K, Time)>,
    /// The starts, ascending, with the sequence numbers of their timers.
    by_key: HashMap<K, Vec<(Time, u64)>>,
}

impl<K: Key> Deadlines<K> {
    pub(super) fn new(span: Option<Duration>) -> Self {
        Self {
            span,
            timers: Timers::new(),
            by_key: HashMap::default(),
        }
    }

    /// These are now all open attempts of a key.
    pub(super) fn follow(&mut self, key: &K, attempts: &[Attempt]) {
        let Some(span) = self.span else {
            return;
        };
        let mut starts = Vec::from_iter(attempts.iter().map(|attempt| attempt.start));
        starts.sort_unstable();
        starts.dedup();
        let known = self.by_key.remove_entry(key);
        let (key, known) = known.unwrap_or_else(|| (key.clone(), Vec::new()));
        for &(start, sequence) in &known {
            if starts.binary_search(&start).is_err() {
                (self.timers).remove(start + span, sequence, &(key.clone(), start));
            }
        }
        let timer = |start: &Time| match known.binary_search_by_key(start, |(start, _)| *start) {
            Ok(place) => known[place],
            Err(_) => (
                *start,
                self.timers.add(*start + span, (key.clone(), *start)),
            ),
        };
        let own = Vec::from_iter(starts.iter().map(timer));
        if !own.is_empty() {
            self.by_key.insert(key, own);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Pattern;

    #[test]
    fn only_open_attempts_have_a_timer() {
        let pattern = Pattern::first("one", |_: &()| true).then("two", |_| true);
        let at = |millis| pattern.advance(&[], &[], &(), Time::from_millis(millis));
        let mut deadlines = Deadlines::new(Some(Duration::from_millis(100)));
        deadlines.follow(&7_u64, &[at(1), at(1), at(2)].concat());
        deadlines.follow(&8, &at(3));
        deadlines.follow(&7, &[at(2), at(4)].concat());
        deadlines.follow(&8, &[]);
        let timers = std::iter::from_fn(|| deadlines.timers.pop(Time::MAX));
        let timers = timers.map(|(due, _, (key, _))| (due.as_millis(), key));
        assert_eq!(Vec::from_iter(timers), [(102, 7), (104, 7)]);
        assert_eq!(deadlines.by_key.len(), 1);
    }
}
