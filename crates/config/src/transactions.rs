//! Transactions.

use super::setting::settings;

settings! {
    /// Transactions. They are coordinated by the coordinators of consumer groups.
    pub struct TransactionsConfig {
        /// The longest timeout that a producer may ask for. An abandoned transaction holds back
        /// the readers of its partitions for that long.
        pub max_timeout_ms: u32 = 900_000, in 1..=86_400_000;
        /// Transactional ids and lanes of group members at one coordinator. Above three quarters
        /// of this, unused ids expire after an hour.
        pub max_ids: usize = 50_000, in 1..=1 << 24;
        /// Partitions and groups in one transaction. All of them get their marker at once.
        pub max_partitions: usize = 5_000, in 1..=20_000;
        /// Aborted transactions in the log of one partition, beyond which it accepts no new
        /// transaction. Each takes 32 bytes of memory until its records are removed, or uploaded to
        /// object storage.
        pub max_aborted: usize = 250_000, in 1..=500_000;
        /// How long a transactional id is kept after its last transaction.
        pub id_expiration_ms: u64 = 7 * 86_400_000, in 1..=3_650 * 86_400_000;
    }
}
