//! The subjects in which a registry notes that it has taken over from a lost one.

/// Has a soft-deleted schema at the end of each range of skipped ids. Its version is its id, so
/// those of two registries do not clash.
pub const SKIPS: &str = "__highwater_skipped_ids";

/// Is set to normalize while no follower may start. It has no version, so it is neither listed nor
/// copied.
pub const FINISHED: &str = "__highwater_finished_import";
