//! Scrubbing.

use super::setting::settings;

settings! {
    /// Scrubbing: reading stored data through in the background, to find and repair damage early.
    pub struct ScrubConfig {
        /// Bytes per second that it reads; 0: it does not run. The default is through 675 GiB in a
        /// day.
        pub bytes_per_second: u64 = 8 << 20, in 0..=1 << 40;
        /// Time from the start of one pass to the start of the next, unless a pass takes longer.
        /// The first begins at most five minutes after the broker's start.
        pub interval_ms: u64 = 86_400_000, in 10..=365 * 86_400_000;
    }
}
