//! Transactions.

use super::setting::settings;

settings! {
    /// Transactions. They are coordinated by the coordinators of consumer groups.
    pub struct TransactionsConfig {
        /// The longest transaction timeout that a producer may ask for. An abandoned transaction
        /// blocks the `read_committed` consumers of its partitions for that long.
        pub max_timeout_ms: u32 = 900_000, in 1..=86_400_000;
        /// Maximum number of transactional ids per coordinator, including the transactional
        /// producers (lanes) of group members. When more than three quarters of this limit is in
        /// use, unused ids expire after an hour.
        pub max_ids: usize = 50_000, in 1..=1 << 24;
        /// Maximum number of partitions and groups in one transaction. The transaction marker is
        /// sent to all of them at the same time.
        pub max_partitions: usize = 5_000, in 1..=20_000;
        /// Maximum number of aborted transactions in the log of one partition. Above this limit,
        /// the partition accepts no new transaction. Each aborted transaction uses 32 bytes of
        /// memory until its records are removed or uploaded to object storage.
        pub max_aborted: usize = 250_000, in 1..=500_000;
        /// How long a transactional id is kept after its last transaction.
        pub id_expiration_ms: u64 = 7 * 86_400_000, in 1..=3_650 * 86_400_000;
    }
}
