//! Keeps repeated failures of handshakes out of the log: a probe or a misconfigured client causes
//! one with each attempt.

use std::collections::HashMap;
use std::time::{Duration, Instant};

/// How often one cause is logged at most.
const INTERVAL: Duration = Duration::from_secs(60);
/// Causes that are told apart. They can name certificates, so anybody can make up more.
const MAX_CAUSES: usize = 64;

/// For each cause, when it was last logged and how often it has occurred since.
#[derive(Debug, Default)]
pub(super) struct Repeats(HashMap<String, (Instant, u64)>);

impl Repeats {
    /// Counts a failure. If it is to be logged, returns how many the line stands for.
    pub(super) fn note(&mut self, cause: &str, now: Instant) -> Option<u64> {
        let is_recent = |logged_at: Instant| now - logged_at < INTERVAL;
        let mut cause = cause;
        if self.0.len() >= MAX_CAUSES && !self.0.contains_key(cause) {
            self.0.retain(|_, (logged_at, _)| is_recent(*logged_at));
            if self.0.len() >= MAX_CAUSES {
                cause = "";
            }
        }
        let unlogged = match self.0.get_mut(cause) {
            Some((logged_at, unlogged)) if is_recent(*logged_at) => {
                *unlogged += 1;
                return None;
            }
            known => known.map_or(0, |(_, unlogged)| *unlogged),
        };
        self.0.insert(cause.to_owned(), (now, 0));
        Some(unlogged + 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cause_is_logged_once_and_then_with_a_count_however_many_there_are() {
        let (mut repeats, start) = (Repeats::default(), Instant::now());
        let noted = ["a", "a", "b", "a"].map(|cause| repeats.note(cause, start));
        assert_eq!(noted, [Some(1), None, Some(1), None]);
        assert_eq!(repeats.note("a", start + INTERVAL), Some(3));
        let flood = (0..1000).filter_map(|it| repeats.note(&it.to_string(), start + INTERVAL));
        assert_eq!(flood.count(), MAX_CAUSES);
        assert_eq!(repeats.0.len(), MAX_CAUSES + 1);
    }
}
