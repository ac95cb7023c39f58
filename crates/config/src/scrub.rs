//! Scrubbing.

use super::setting::settings;

settings! {
    /// Scrubbing: reading stored data through in the background, to find and repair damage early.
    pub struct ScrubConfig {
        /// Rate at which scrubbing reads stored data. 0 disables scrubbing. The default covers 675
        /// GiB per day.
        pub bytes_per_second: u64 = 8 << 20, in 0..=1 << 40;
        /// Time from the start of one pass to the start of the next, unless a pass takes longer.
        /// The first pass begins at most five minutes after the broker starts.
        pub interval_ms: u64 = 86_400_000, in 10..=365 * 86_400_000;
    }
}
