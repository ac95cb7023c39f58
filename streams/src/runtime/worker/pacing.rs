//! Sizes a task's chunks by time, so that a slow function does not delay commits.

use std::time::Duration;

use crate::task::CHUNK_RECORDS;

const CHUNK_TIME: Duration = Duration::from_millis(25);
const GROWTH: usize = 4;

pub(super) struct Pacing {
    pub(super) chunk_records: usize,
}

impl Pacing {
    /// The first record may be slow already.
    pub(super) const START: Self = Self { chunk_records: 1 };

    pub(super) fn measured(&mut self, records: usize, took: Duration) {
        let fitting = CHUNK_TIME.as_nanos() * records as u128 / took.as_nanos().max(1);
        let fitting = usize::try_from(fitting).unwrap_or(usize::MAX);
        if took > CHUNK_TIME && records > 0 {
            self.chunk_records = fitting.max(1);
        } else if records == self.chunk_records {
            self.chunk_records = fitting.min(records * GROWTH).clamp(1, CHUNK_RECORDS);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_grow_while_they_are_fast_and_shrink_at_once() {
        let mut pacing = Pacing::START;
        let sizes = [1, 1, 1, 1, 1, 1, 5000, 5000, 30_000].map(|micros_each| {
            let records = pacing.chunk_records;
            pacing.measured(records, Duration::from_micros(records as u64 * micros_each));
            pacing.chunk_records
        });
        assert_eq!(sizes, [4, 16, 64, 256, 1024, 1024, 5, 5, 1]);
    }
}
