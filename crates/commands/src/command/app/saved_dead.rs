//! What a savepoint notes about the dead topic, and what a restore does with that.

use std::collections::BTreeMap;

use highwater_client::{Admin, Error};
use serde::{Deserialize, Serialize};

use super::progress::Progress;
use super::rereading::{Reread, Rereading};
use super::stored::StoredApp;

/// The dead topic and its replay when a savepoint was made.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SavedDead {
    id: String,
    end: u64,
    /// See [`Progress::cursor`].
    #[serde(rename = "next_moved")]
    cursor: u64,
    progress: Option<Progress>,
    rereadings: Vec<Rereading>,
}

impl SavedDead {
    pub(super) async fn of(admin: &Admin, app: &StoredApp) -> Result<Self, Error> {
        let Some(dead) = app.dead() else {
            return Ok(Self::default());
        };
        let progress = Progress::read(admin, app).await?;
        Ok(Self {
            id: dead.id.to_string(),
            end: app.dead_end(admin).await?,
            cursor: progress.cursor(),
            progress: Some(progress),
            rereadings: Rereading::all(app),
        })
    }

    /// The list after a restore, which voids the dead records behind the savepoint.
    pub(super) async fn rereadings(
        &self,
        admin: &Admin,
        app: &StoredApp,
        inputs: BTreeMap<String, Reread>,
    ) -> Result<Vec<Rereading>, Error> {
        let Some(dead) = app.dead() else {
            return Ok(Vec::new());
        };
        let undone = self.end_in(app)..app.dead_end(admin).await?;
        let undone = Rereading::undoing(dead, undone, inputs);
        Ok([&self.rereadings[..], &[undone]].concat())
    }

    /// Whether an input may have the copy of a record that the saved state has processed. That
    /// takes a reset or a restore which made the app read the record again. The app skips the copy
    /// of a record that it has yet to read, unless the copy does not name its original.
    pub(super) async fn may_double(&self, admin: &Admin, app: &StoredApp) -> bool {
        // A restore that needs the progress fails when it sets it.
        let progress = Progress::read(admin, app).await.unwrap_or_default();
        let has_later_failures = progress.next() > self.end_in(app);
        let may_not_be_skipped = !Rereading::all(app).is_empty() || progress.is_unmarked(0);
        progress.has_copies
            && (!self.rereadings.is_empty() || (has_later_failures && may_not_be_skipped))
    }

    /// Whether records waited for a replay that went with their topic.
    pub(super) fn has_lost_records(&self, app: Option<&StoredApp>) -> bool {
        let has_kept = self.progress.as_ref().is_some_and(Progress::has_kept);
        (has_kept || self.cursor < self.end) && !app.is_some_and(|app| self.is_of(app))
    }

    /// Makes the records pending that were so at the savepoint.
    pub(super) async fn rewind_replay(&self, admin: &Admin, app: &StoredApp) -> Result<(), Error> {
        if !self.is_of(app) {
            return Ok(());
        }
        let progress = Progress::read(admin, app).await?;
        let rewound = progress.rewound(self.progress.as_ref().unwrap_or(&progress), self.cursor);
        if rewound == progress {
            return Ok(());
        }
        let commits = [rewound.to_commit(app)];
        admin.set_group_commits(&app.replay_group(), &commits).await
    }

    /// Where the savepoint is in the dead topic that the app has now.
    fn end_in(&self, app: &StoredApp) -> u64 {
        if self.is_of(app) { self.end } else { 0 }
    }

    fn is_of(&self, app: &StoredApp) -> bool {
        app.dead()
            .is_some_and(|dead| dead.id.to_string() == self.id)
    }
}
