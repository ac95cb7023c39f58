//! Which dead records a reset or a restore has made the app read again. A replay would double them.

use std::collections::BTreeMap;
use std::ops::Range;

use highwater_client::{Admin, ConsumedRecord, Error, TopicDescription};
use highwater_proto::CollectTree as _;
use highwater_streams_plan::{PLAN_KEY, Plan, RereadRange};
use serde::{Deserialize, Serialize};

use super::stored::StoredApp;
use crate::dead_record::Origin;

/// The key of the list of [`Rereading`]s in the plan topic. Apps do not read it.
pub(super) const REREADINGS_KEY: &str = "rereadings";

/// The id of an input, and the offset at which each of its partitions is read again.
pub(super) type Reread = (String, Vec<u64>);

/// The ranges of a restore, in which the app skips the copies that earlier replays have made.
pub(super) async fn reread_ranges(
    admin: &Admin,
    plan: &Plan,
    inputs: &BTreeMap<String, Reread>,
) -> Result<Vec<RereadRange>, Error> {
    let mut ranges = Vec::new();
    for (topic, (_, starts)) in inputs {
        let configs = admin.topic(topic).await?.configs;
        if !plan.skips_copies_in(topic, configs.get("cleanup.policy")) {
            continue;
        }
        for (partition, &start) in (0..).zip(starts) {
            let end = admin.high_watermark(topic, partition).await?.0;
            if start < end {
                ranges.push(RereadRange {
                    topic: topic.clone(),
                    partition,
                    start,
                    end,
                });
            }
        }
    }
    Ok(ranges)
}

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

impl Rereading {
    /// Those that concern records which the dead topic still has.
    pub(super) fn all(app: &StoredApp) -> Vec<Self> {
        let Some(dead) = app.dead() else {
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
        let Some(dead) = app.dead() else {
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
            starts: same
                .map(|(topic, (_, starts))| (topic, starts))
                .collect_tree(),
            has_events,
            undone_from: None,
        });
        Ok(all)
    }

    /// What a restore adds to the list: it voids the dead records in `undone`.
    pub(super) fn undoing(
        dead: &TopicDescription,
        undone: Range<u64>,
        inputs: BTreeMap<String, Reread>,
    ) -> Self {
        let inputs = inputs.into_iter();
        Self {
            dead_id: dead.id.to_string(),
            dead_end: undone.end,
            starts: inputs
                .map(|(topic, (_, starts))| (topic, starts))
                .collect_tree(),
            has_events: false,
            undone_from: Some(undone.start),
        }
    }

    pub(super) fn covers(&self, dead: &ConsumedRecord, origin: &Origin, is_moved: bool) -> bool {
        let is_read_again = match self.undone_from {
            Some(from) => dead.offset >= from,
            None if is_moved => self.has_events,
            None => self.start(origin).is_some_and(|it| origin.offset >= it),
        };
        dead.offset < self.dead_end && is_read_again
    }

    pub(super) fn precedes(&self, dead: &ConsumedRecord) -> bool {
        self.dead_end <= dead.offset
    }

    /// If this is a restore after the failure: the offset of the input behind which the replays
    /// that it has taken back have put their copies.
    pub(super) fn copies_from(&self, dead: &ConsumedRecord, origin: &Origin) -> Option<u64> {
        let is_later_restore = self.undone_from.is_some() && dead.offset < self.dead_end;
        is_later_restore.then(|| self.start(origin).unwrap_or(0))
    }

    fn start(&self, origin: &Origin) -> Option<u64> {
        let starts = self.starts.get(&origin.topic)?;
        starts.get(origin.partition as usize).copied()
    }
}
