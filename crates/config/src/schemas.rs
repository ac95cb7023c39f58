//! The schema registry.

use super::setting::settings;

settings! {
    /// Limits of the schema registry. Those of the broker that takes a change apply.
    pub struct SchemasConfig {
        /// Maximum total size of all schemas, versions and settings. Each broker that uses the
        /// registry holds all of this data in memory.
        pub max_bytes: usize = 128 << 20, in 4096..=1 << 31;
        /// Maximum number of versions of one subject, including soft-deleted versions.
        pub max_versions: usize = 1000, in 1..=10_000;
    }
}
