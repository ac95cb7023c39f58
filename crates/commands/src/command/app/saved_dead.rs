//! What a savepoint notes about the dead topic, and what a restore does with that.

use highwater_client::{Admin, Error};
use serde::{Deserialize, Serialize};

use super::progress::Progress;
use super::rereading::Rereading;
use super::stored::StoredApp;

/// The dead topic and its replay when a savepoint was made.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct SavedDead {
    id: String,
    end: u64,
    /// See [`Progress::next_moved`].
    next_moved: u64,
    rereadings: Vec<Rereading>,
}

impl SavedDead {
    pub(super) async fn of(admin: &Admin, app: &StoredApp) -> Result<Self, Error> {
        let Some(dead) = app.dead() else {
            return Ok(Self::default());
        };
        Ok(Self {
            id: dead.id.to_string(),
            end: app.dead_end(admin).await?,
            next_moved: Progress::read(admin, app).await?.next_moved(),
            rereadings: Rereading::all(app),
        })
    }

    /// The list after a restore, which voids the dead records behind the savepoint.
    pub(super) async fn rereadings(
        &self,
        admin: &Admin,
        app: &StoredApp,
    ) -> Result<Vec<Rereading>, Error> {
        let Some(dead) = app.dead() else {
            return Ok(Vec::new());
        };
        let undone = Rereading::undoing(dead, self.end_in(app), app.dead_end(admin).await?);
        Ok([&self.rereadings[..], &[undone]].concat())
    }

    /// What a restore cannot take back of the replays since the savepoint.
    pub(super) async fn warnings(&self, admin: &Admin, app: &StoredApp) -> Vec<String> {
        // A restore that needs the progress fails when it sets it.
        let progress = Progress::read(admin, app).await.unwrap_or_default();
        let (end, next) = (self.end_in(app), progress.next());
        let mut warnings = Vec::new();
        if progress.has_copies && next > end {
            warnings.push(
                "warning: a replay may have appended copies of records that failed after the \
                 savepoint. The app then reads both, and processes such a record twice"
                    .to_owned(),
            );
        }
        let is_taken_back =
            |one: &Rereading| !self.rereadings.contains(one) && one.begins_before(end);
        if self.next_moved < next.min(end) && Rereading::all(app).iter().any(is_taken_back) {
            warnings.push(format!(
                "warning: this takes back a reset or a restore. If a replay has skipped records of \
                 an input as read again by that, the restored state lacks them, and no replay \
                 sends them. Produce them again (see: highwater app dead {})",
                app.name
            ));
        }
        warnings
    }

    /// A restore drops what later replays have sent to moved topics, so that is to be sent again.
    pub(super) async fn rewind_replay(&self, admin: &Admin, app: &StoredApp) -> Result<(), Error> {
        if !self.is_of(app) {
            return Ok(());
        }
        let mut progress = Progress::read(admin, app).await?;
        if progress.next_moved() == self.next_moved {
            return Ok(());
        }
        progress.set_next_moved(self.next_moved);
        let commits = [progress.to_commit(app)];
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
