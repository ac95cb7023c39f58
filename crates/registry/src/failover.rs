//! Taking over from another registry.
//!
//! That may have given out ids which were not copied, and copied records may name them. Given out
//! again, they would decode wrongly. So a registry counts on only from an id of its own, and skips
//! ids after any other. The distance is random, because several may take over from the same id.

use highwater_schema::failover::{self, FINISHED, SKIPS};
use highwater_schema::{Mode, Registered, Settings};

use crate::decider::{Decider, Decision, Limits};
use crate::error::Error;
use crate::record::{Key, Value, guid_of};
use crate::registration::{Arrival, MAX_NUMBER};

/// The fewest ids that are left to the other registry, unless they run out.
const MIN_SKIPPED_IDS: u32 = 10_000;
/// Beyond those, at most one in so many of the unused ids is skipped: 4 million at first.
const SKIPPED_SHARE: u32 = 512;

impl Decider<'_> {
    /// The id of a new schema.
    pub(crate) fn next_id(&self) -> u32 {
        match self.registry.last_schema.is_imported {
            true => self.id_after_skips(0),
            false => self.registry.highest_id + 1,
        }
    }

    /// The id after a random skip, which follows `longest` skips of the greatest length.
    fn id_after_skips(&self, longest: u32) -> u32 {
        let highest = self.registry.highest_id;
        let unused = MAX_NUMBER.saturating_sub(highest);
        let (least, spread) = (MIN_SKIPPED_IDS.min(unused / 4 + 1), unused / SKIPPED_SHARE);
        highest + longest * (least + spread) + least + self.random % (spread + 1)
    }

    /// Ends an import whose source is lost. Answers with the id above which new schemas get theirs.
    /// A soft-deleted schema has that id, and tells later copies of the failover.
    ///
    /// The mode need not be `IMPORT`: records may have been copied without a follower of schemas.
    pub fn finish_import(&self) -> Result<Decision<u32>, Error> {
        let registry = self.registry;
        self.writable_mode("")?;
        // The source may have skipped too, and all that it left behind must lie below.
        let id = self.id_after_skips(1);
        let definition = failover::skip(registry.highest_id, id);
        let skip = Registered::new(id, guid_of(&definition), definition);
        let arrival = Arrival {
            is_deleted: true,
            is_imported: false,
        };
        // A registry that is full must be able to take over too.
        let unlimited = Self {
            limits: Limits::NONE,
            ..*self
        };
        let mut edits = unlimited.addition(SKIPS, id, &skip, arrival)?;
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
        unlimited.decide(&edits, id)
    }
}
