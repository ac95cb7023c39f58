//! Chance that a seed repeats.

use std::ops::RangeInclusive;

use highwater_storage::SplitMix64;

/// The draws of one part of a run.
#[derive(Clone, Debug)]
pub(super) struct Chance(SplitMix64);

impl Chance {
    pub(super) fn new(seed: u64) -> Self {
        Self(SplitMix64::new(seed))
    }

    pub(super) fn next(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// Another generator, whose draws do not disturb those of this one.
    pub(super) fn split(&mut self) -> Self {
        Self::new(self.next())
    }

    /// A number in `range`, which is not empty.
    pub(super) fn within(&mut self, range: RangeInclusive<u64>) -> u64 {
        range.start() + self.next() % (range.end() - range.start() + 1)
    }

    /// A place in something that has `count` places, at least one.
    pub(super) fn place(&mut self, count: usize) -> usize {
        let drawn = self.next() % count.max(1) as u64;
        usize::try_from(drawn).unwrap_or(0)
    }

    pub(super) fn pick<'a, T>(&mut self, choices: &'a [T]) -> &'a T {
        &choices[self.place(choices.len())]
    }

    pub(super) fn percent(&mut self, percent: u64) -> bool {
        self.next() % 100 < percent
    }

    pub(super) fn per_mille(&mut self, per_mille: u64) -> bool {
        self.next() % 1000 < per_mille
    }
}
