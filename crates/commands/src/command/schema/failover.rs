//! `highwater schema import --finish`: a registry takes over from a source that is lost.
//!
//! The source may have given out ids that were not copied, and copied records may name them. Given
//! out again, they would decode wrongly. So a finish skips ids with a soft-deleted schema. That is
//! copied like any other, and so tells the next finish on the other side where to count from.
//! Brokers let every user read the two subjects that are named here.

use highwater_client::schemas::{Definition, Format, Mode, Registration, Schemas, Settings};

use super::plan::Registry;
use crate::explain::explain;
use crate::failure::Failure;

const WHAT: &str = "cannot finish the import";
/// The ids that a finish leaves to a lost source.
const SKIPPED_IDS: u32 = 10_000;
/// The subject of the schemas that skip them. Each has its id as its version, so none clash.
pub(super) const SKIPS: &str = "__highwater_skipped_ids";
/// A subject that is set to normalize while no follower may start. It has no version, so it is
/// neither listed nor copied.
pub(super) const FINISHED: &str = "__highwater_finished_import";
/// No topic has such a name, so only a rule for all of them covers it.
const ANY_SUBJECT: &str = "(any)";

/// Returns the id above which new schemas get theirs.
pub(super) async fn finish(own: &Schemas) -> Result<u32, Failure> {
    let failed = |error| explain(WHAT, &error);
    // Listings leave out what the user may not see, and so could hide the highest id.
    own.settings(Some(ANY_SUBJECT)).await.map_err(|error| {
        failed(error).remedy("it must see every subject: grant describe on all topics")
    })?;
    let mode = own.settings(None).await.map_err(failed)?.1.mode;
    match mode.unwrap_or_default() {
        // Records may have been copied without a follower of the schemas.
        Mode::ReadWrite => own.set_mode(Mode::Import).await?,
        Mode::Import => {}
        mode => {
            let remedy = "if it is to take schemas: highwater schema config --mode readwrite";
            return Err(Failure::new(WHAT, format!("the registry's mode is {mode}")).remedy(remedy));
        }
    }
    let remedy = "the registry stays in the mode IMPORT, and takes no new schema: run this again";
    skip_and_open(own).await.map_err(|it| it.remedy(remedy))
}

async fn skip_and_open(own: &Schemas) -> Result<u32, Failure> {
    let failed = |error| explain(WHAT, &error);
    let versions = own.versions(None).await.map_err(failed)?;
    let id = versions.iter().map(|it| it.id).max().unwrap_or(0) + SKIPPED_IDS;
    let text = format!(r#"{{"type":"record","name":"SkippedTo{id}","fields":[]}}"#);
    let options = Registration {
        id: Some(id),
        version: Some(id),
        ..Registration::default()
    };
    let schema = Definition::new(Format::Avro, text);
    let registered = own.register_with(SKIPS, &schema, options).await;
    registered.map_err(failed)?;
    own.delete(SKIPS, None).await.map_err(failed)?;
    let mark = Settings {
        normalize: Some(true),
        ..Settings::default()
    };
    own.configure(FINISHED, mark).await?;
    own.set_mode(Mode::ReadWrite).await?;
    Ok(id)
}
