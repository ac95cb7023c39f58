//! The schema registry.

use super::setting::settings;

settings! {
    /// Limits of the schema registry. Those of the broker that takes a change apply.
    pub struct SchemasConfig {
        /// Bytes of all schemas, versions and settings. Each broker that uses them holds them in
        /// memory.
        pub max_bytes: usize = 128 << 20, in 4096..=1 << 31;
        /// Versions of one subject, soft-deleted ones included.
        pub max_versions: usize = 1000, in 1..=10_000;
    }
}
