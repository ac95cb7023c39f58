//! Which dead records a reset or a restore has made the app read again. A replay would double them.

use std::collections::BTreeMap;

use highwater_client::{Admin, ConsumedRecord, Error};
use highwater_streams_plan::{PLAN_KEY, Plan, topics};
use serde::{Deserialize, Serialize};

use super::progress::Progress;
use super::set_aside::Origin;
use super::stored::StoredApp;

/// The key of the list of [`Rereading`]s in the plan topic. Apps do not read it.
pub(super) const REREADINGS_KEY: &str = "rereadings";

/// The id of an input, and the offset at which each of its partitions is read again.
pub(super) type Reread = (String, Vec<u64>);

/// What one reset or restore has made the app read again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Rereading {
    /// The id of the dead topic, and its end at the reset.
    dead_id: String,
    dead_end: u64,
    /// By input, the offset at which each partition is read again.
    starts: BTreeMap<String, Vec<u64>>,
    /// Whether any events are read again, which fills the moved topics anew.
    has_events: bool,
    /// A restore has taken the app back to when the dead topic ended here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    undone_from: Option<u64>,
}

/// What a savepoint notes about the dead topic.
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
        let Some(dead) = app.topic(&topics::dead(&app.name)) else {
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
        let Some(dead) = app.topic(&topics::dead(&app.name)) else {
            return Ok(Vec::new());
        };
        let undone = Rereading {
            dead_id: dead.id.to_string(),
            dead_end: app.dead_end(admin).await?,
            starts: BTreeMap::new(),
            has_events: false,
            undone_from: Some(self.end_in(app)),
        };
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
            |one: &Rereading| !self.rereadings.contains(one) && one.undone_from.unwrap_or(0) < end;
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
        let dead = app.topic(&topics::dead(&app.name));
        dead.is_some_and(|dead| dead.id.to_string() == self.id)
    }
}

impl Rereading {
    /// Those that concern records which the dead topic still has.
    pub(super) fn all(app: &StoredApp) -> Vec<Self> {
        let Some(dead) = app.topic(&topics::dead(&app.name)) else {
            return Vec::new();
        };
        let stored = app.records.get(REREADINGS_KEY);
        let stored = stored.and_then(|list| Vec::<Self>::deserialize(list).ok());
        let mut all = stored.unwrap_or_default();
        let start = dead.partitions.first().map_or(0, |held| held.start.0);
        all.retain(|one| one.dead_id == dead.id.to_string() && one.dead_end > start);
        all
    }

    /// The list after a reset of an app with this plan.
    pub(super) async fn after_reset(
        admin: &Admin,
        app: &StoredApp,
        plan: &Plan,
        inputs: BTreeMap<String, Reread>,
        has_events: bool,
    ) -> Result<Vec<Self>, Error> {
        let mut all = Self::all(app);
        let Some(dead) = app.topic(&topics::dead(&app.name)) else {
            return Ok(all);
        };
        let dead_end = app.dead_end(admin).await?;
        // Without a plan the app has not started since the last reset, which so had no effect.
        let undone = all.pop_if(|_| !app.records.contains_key(PLAN_KEY));
        // An input that was created anew does not have the dead records.
        let is_same = |topic: &str, id: &str| match &undone {
            Some(undone) => undone.starts.contains_key(topic),
            None => plan.input(topic).is_none_or(|input| input.id == id),
        };
        let same = inputs.into_iter();
        let same = same.filter(|(topic, (id, _))| is_same(topic, id));
        all.push(Self {
            dead_id: dead.id.to_string(),
            dead_end,
            starts: same.map(|(topic, (_, starts))| (topic, starts)).collect(),
            has_events,
            undone_from: None,
        });
        Ok(all)
    }

    pub(super) fn covers(&self, dead: &ConsumedRecord, origin: &Origin, is_moved: bool) -> bool {
        let starts = self.starts.get(&origin.topic);
        let start = starts.and_then(|starts| starts.get(origin.partition as usize));
        let is_read_again =
            is_moved && self.has_events || start.is_some_and(|start| origin.offset >= *start);
        let is_undone = self.undone_from.is_some_and(|from| dead.offset >= from);
        dead.offset < self.dead_end && (is_read_again || is_undone)
    }
}
