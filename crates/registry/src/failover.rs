//! Skipping ids, when a registry takes over from another one or has lost the end of its own log.
//!
//! In both cases it does not know all ids that were given out, and records may name them. Given out
//! again, they would decode wrongly. So a registry counts on only from an id that it knows to be
//! the last. The distance is random, because several registries may continue from the same id, for
//! example when a backup is restored twice.

use highwater_schema::failover::{self, FINISHED, SKIPS};
use highwater_schema::{Mode, Registered, Settings};

use crate::decider::{Decider, Decision, Edits, Limits};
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
        if self.registry.has_lost_ids {
            self.skip_id() + 1
        } else if self.registry.last_schema.is_imported {
            self.id_after_skips(0)
        } else {
            self.registry.highest_id + 1
        }
    }

    /// The id at which a skip ends. The unknown records may include a skip too, and all their ids
    /// must lie below.
    fn skip_id(&self) -> u32 {
        self.id_after_skips(1)
    }

    /// Adds a soft-deleted schema at the end of a skip. It tells a registry that copies this one
    /// that its own versions with lower ids were left behind.
    pub(crate) fn skip(&self) -> Result<Edits, Error> {
        let id = self.skip_id();
        let definition = failover::skip(self.registry.highest_id, id);
        let skip = Registered::new(id, guid_of(&definition), definition);
        let arrival = Arrival {
            is_deleted: true,
            is_imported: false,
        };
        self.unlimited().addition(SKIPS, id, &skip, arrival)
    }

    /// A registry that is full must be able to take over too.
    fn unlimited(&self) -> Self {
        Self {
            limits: Limits::NONE,
            ..*self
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
    ///
    /// The mode need not be `IMPORT`: records may have been copied without a follower of schemas.
    pub fn finish_import(&self) -> Result<Decision<u32>, Error> {
        let registry = self.registry;
        self.writable_mode("")?;
        let mut edits = self.skip()?;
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
        self.unlimited().decide(&edits, self.skip_id())
    }
}
