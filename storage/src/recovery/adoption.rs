//! Takes back logs whose creation was in the lost part of the journal.
//!
//! Their files do not say how their groups began, so the owner must tell that. Such a log is then
//! rebuilt like one whose journal is lost from right behind its creation, and is damaged. No other
//! replica has it, so all that is found counts as committed.

use std::path::Path;

use super::replay::LogReplay;
use super::{Loaded, Replayed, orphans};
use crate::LogId;
use crate::fs::{self, Fs};
use crate::log::{AppliedState, Damage, LogSpec};

/// The arguments of a [`Store::create_log`](crate::Store::create_log) whose record is lost.
#[derive(Clone, Debug)]
pub struct Creation {
    /// The log.
    pub log: LogId,
    /// Its directory and settings.
    pub spec: LogSpec,
    /// What its group began with.
    pub applied: AppliedState,
}

impl Loaded {
    /// Adds the logs, so that they get what is left of them in the journal.
    pub(super) fn adopt(mut self, creations: Vec<Creation>) -> Self {
        for Creation { log, spec, applied } in creations {
            let mut replay = LogReplay::opened(log, spec, applied);
            replay.is_adopted = true;
            replay.damage = Some(Damage {
                missing: vec![],
                unknown_tail: true,
                hard_state_in_doubt: true,
                reason: "the record of its creation is lost; it has what was found in its files"
                    .to_owned(),
            });
            self.logs.entry(log).or_insert(replay);
        }
        self
    }
}

impl Replayed {
    /// Leaves out the adopted logs whose creation a mere crash has undone.
    pub(super) fn without_remains(mut self, fs: &dyn Fs) -> fs::Result<Self> {
        if self.fell_back || self.evidence.damaged_group.is_some() {
            return Ok(self);
        }
        for (log, replay) in Vec::from_iter(self.logs.extract_if(.., |_, it| it.is_adopted)) {
            let directory = Path::new(&replay.spec.directory);
            let is_empty = match fs.list(directory) {
                Err(error) if error.is_not_found() => true,
                entries => entries?.is_empty(),
            };
            if is_empty || orphans::is_marked(fs, directory)? {
                self.logs.insert(log, replay);
            }
        }
        Ok(self)
    }
}
