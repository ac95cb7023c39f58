//! Taking over from a registry that is lost.
//!
//! The source may have given out ids that were not copied, and copied records may name them. Given
//! out again, they would decode wrongly. So a finish skips ids with a soft-deleted schema. That is
//! copied like any other, and so tells the next finish on the other side where to count from.
//!
//! Registries that finish without knowing of each other count from about the same id. So each
//! skips a random distance.

use highwater_schema::failover::{FINISHED, SKIPS};
use highwater_schema::{Definition, Format, Mode, Registered, Settings};

use crate::decider::{Decider, Decision};
use crate::error::Error;
use crate::record::{Key, Value, guid_of};
use crate::registration::MAX_NUMBER;

/// The fewest ids that are left to the source.
const MIN_SKIPPED_IDS: u32 = 10_000;
/// Beyond those, at most one in so many of the unused ids is skipped: 8 million at first.
const SKIPPED_SHARE: u32 = 256;

impl Decider<'_> {
    /// Ends an import whose source is lost. Answers with the id above which new schemas get theirs.
    ///
    /// The mode need not be `IMPORT`: records may have been copied without a follower of schemas.
    pub fn finish_import(&self, random: u32) -> Result<Decision<u32>, Error> {
        let registry = self.registry;
        self.writable_mode("")?;
        let lowest = registry.highest_id.saturating_add(MIN_SKIPPED_IDS);
        let id = lowest + random % (MAX_NUMBER.saturating_sub(lowest) / SKIPPED_SHARE + 1);
        let text = format!(r#"{{"type":"record","name":"SkippedTo{id}","fields":[]}}"#);
        let definition = Definition::new(Format::Avro, text);
        let skip = Registered::new(id, guid_of(&definition), definition);
        let mut edits = self.addition(SKIPS, id, &skip, true)?;
        let mark = Settings {
            normalize: Some(true),
            ..Settings::default()
        };
        let open = Settings {
            mode: Some(Mode::ReadWrite),
            ..registry.settings("")
        };
        for (subject, settings) in [(FINISHED, mark), ("", open)] {
            let key = Key::Settings(subject.to_owned());
            edits.push((key, Some(Value::Settings(settings))));
        }
        self.decide(&edits, id)
    }
}
