//! The subjects in which a registry notes that it has taken over from a lost one, or has lost
//! records of its own.

use crate::{Definition, Format};

/// Has a soft-deleted schema at the end of each range of skipped ids. Its version is its id, so
/// those of two registries do not clash.
pub const SKIPS: &str = "__highwater_skipped_ids";

/// Is set to normalize while no follower may start. It has no version, so it is neither listed nor
/// copied.
pub const FINISHED: &str = "__highwater_finished_import";

/// The schema with the id `to` in [`SKIPS`], of a registry whose highest id was `from`.
pub fn skip(from: u32, to: u32) -> Definition {
    let text = format!(r#"{{"type":"record","name":"SkippedFrom{from}To{to}","fields":[]}}"#);
    Definition::new(Format::Avro, text)
}

/// The `from` of a [`skip`].
pub fn start_of(skip: &Definition) -> Option<u32> {
    let (_, rest) = skip.text.split_once("SkippedFrom")?;
    rest.split_once("To")?.0.parse().ok()
}
