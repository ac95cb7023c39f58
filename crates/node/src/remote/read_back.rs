//! The chunks that this broker has just read back from its bucket.
//!
//! That proves more than a read of their footers, so an eviction that follows soon needs none.

use std::collections::HashMap;
use std::time::Duration;

use tokio::time::Instant;

/// Looks for which a read-back counts. A checked segment waits half as long for its checkpoint.
const LOOKS: u32 = 60;

/// When each was read back, by its path.
pub(super) struct ReadBack {
    chunks: HashMap<String, Instant>,
    lasts: Duration,
}

impl ReadBack {
    /// `period` is the interval between looks.
    pub(super) fn new(period: Duration) -> Self {
        Self {
            chunks: HashMap::new(),
            lasts: period * LOOKS,
        }
    }

    pub(super) fn note(&mut self, path: String, now: Instant) {
        self.chunks.insert(path, now);
    }

    pub(super) fn has(&self, path: &str, now: Instant) -> bool {
        self.chunks
            .get(path)
            .is_some_and(|at| now < *at + self.lasts)
    }

    pub(super) fn forget_old(&mut self, now: Instant) {
        let lasts = self.lasts;
        self.chunks.retain(|_, at| now < *at + lasts);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_back_counts_for_its_own_chunk_and_only_for_a_while() {
        let (period, start) = (Duration::from_secs(1), Instant::now());
        let (mut read_back, end) = (ReadBack::new(period), start + period * LOOKS);
        read_back.note("a".to_owned(), start);
        read_back.forget_old(end - period);
        assert!(read_back.has("a", end - period));
        assert!(!read_back.has("b", start) && !read_back.has("a", end));
        read_back.forget_old(end);
        assert!(read_back.chunks.is_empty());
    }
}
