//! How long ago the source had nothing that the target lacks.

use std::cell::Cell;
use std::time::Instant;

/// A source whose transactions overlap is never copied to its end, so an earlier end counts too.
#[derive(Default)]
pub(crate) struct Freshness {
    /// The target has everything that the source had at this time.
    pub(crate) complete_at: Cell<Option<Instant>>,
    /// An end of the source that the copy has yet to reach, and its time.
    awaited: Cell<Option<(u64, Instant)>>,
}

impl Freshness {
    /// The copy is at `next`, and the source ended at `end` when it was asked.
    pub(super) fn note(&self, next: u64, end: u64, asked_at: Instant) {
        let ends = [self.awaited.get(), Some((end, asked_at))];
        let mut ends = ends.into_iter().flatten();
        if let Some((_, at)) = ends.clone().rfind(|(end, _)| *end <= next) {
            self.complete_at.set(Some(at));
        }
        self.awaited.set(ends.find(|(end, _)| *end > next));
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn it_follows_a_copy_that_trails_and_stands_with_one_that_is_held() {
        let (freshness, start) = (Freshness::default(), Instant::now());
        let at = |second| start + Duration::from_secs(second);
        let looks = [(5, 5, 0), (5, 9, 0), (5, 20, 0), (9, 30, 1), (30, 30, 4)];
        for (second, (next, end, complete)) in (0..).zip(looks) {
            freshness.note(next, end, at(second));
            assert_eq!(freshness.complete_at.get(), Some(at(complete)));
        }
    }
}
