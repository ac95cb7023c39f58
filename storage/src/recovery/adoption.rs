//! Takes back logs whose creation was in the lost part of the journal.
//!
//! Their files do not say how their groups began, so the owner must tell that. Such a log is then
//! rebuilt like one whose journal is lost from right behind its creation, and is damaged. No other
//! replica has it, so all that is found counts as committed.

use std::collections::btree_map::Entry;
use std::path::Path;

use super::replay::LogReplay;
use super::{Loaded, Replayed, orphans};
use crate::LogId;
use crate::error::Result;
use crate::fs::Fs;
use crate::log::{AppliedState, Damage, LogSpec};
use crate::run_mark::LastRun;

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

impl Creation {
    fn into_replay(self) -> LogReplay {
        let mut replay = LogReplay::opened(self.log, self.spec, self.applied);
        replay.is_adopted = true;
        replay.damage = Some(Damage {
            missing: vec![],
            unknown_tail: true,
            hard_state_in_doubt: true,
            reason: "the record of its creation is lost; it has what was found in its files".into(),
        });
        replay
    }
}

impl Loaded {
    /// Reads the journal, also for the adopted logs that have files. The others begin empty.
    pub(super) fn replay_adopting(
        mut self,
        fs: &dyn Fs,
        last_run: LastRun,
        adopted: Vec<Creation>,
    ) -> Result<Replayed> {
        let (mut empty, mut unmarked) = (vec![], vec![]);
        for creation in adopted {
            let (log, directory) = (creation.log, Path::new(&creation.spec.directory));
            let is_empty = match fs.list(directory) {
                Err(error) if error.is_not_found() => true,
                entries => entries?.is_empty(),
            };
            if is_empty {
                empty.push(creation.into_replay());
            } else if let Entry::Vacant(place) = self.logs.entry(log) {
                unmarked.extend((!orphans::is_marked(fs, directory)?).then_some(log));
                place.insert(creation.into_replay());
            }
        }
        let mut replayed = self.replay(fs, last_run)?;
        // Without damage, now or earlier, a mere crash has undone the creation.
        if !replayed.fell_back && replayed.evidence.damaged_group.is_none() {
            replayed.logs.retain(|log, _| !unmarked.contains(log));
        }
        for replay in empty {
            replayed.logs.entry(replay.log).or_insert(replay);
        }
        Ok(replayed)
    }
}
