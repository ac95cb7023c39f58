//! The cleaner of compacted topics.

use super::setting::settings;

settings! {
    /// The cleaner of compacted topics.
    pub struct CompactionConfig {
        /// Whether this broker cleans its replicas of compacted topics.
        pub enabled: bool = true;
        /// Interval between checks for logs that are due for cleaning.
        pub check_ms: u32 = 15_000, in 10..=86_400_000;
        /// Memory for the keys of one cleaning pass, at 25 bytes per key. The memory is held only
        /// while the pass runs. A log with more new keys than fit is read several times.
        pub key_map_bytes: usize = 128 << 20, in 1024..=1 << 36;
        /// Rate limit for the cleaner's reads while records are being written to this broker, which
        /// protects producer latency. 0 means no limit. An idle broker cleans at full speed.
        pub bytes_per_second: u64 = 64 << 20, in 0..=1 << 40;
        /// Age at which the active segment is closed if the log is dirty enough, so that small and
        /// idle topics are cleaned too.
        pub active_segment_ms: u64 = 600_000, in 1..=365 * 86_400_000;
        /// How long cleaning waits for a replica whose broker is down, so that the replica does not
        /// have to copy the whole log after a restart.
        pub replica_wait_ms: u64 = 300_000, in 0..=365 * 86_400_000;
    }
}
