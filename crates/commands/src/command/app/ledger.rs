//! Which of an app's dead letters wait for a replay.
//!
//! Two things decide that. The replay group's offset in the dead topic says how far replays have
//! come. A list in the plan topic says which letters are void, because a reset or a restore has
//! made the app read their records again. A savepoint holds both, and a restore puts both back.

use std::collections::{BTreeMap, BTreeSet};

use highwater_client::{Admin, Error, Offset, OffsetCommit, TopicPartition};
use highwater_streams_plan::{PLAN_KEY, topics};
use serde::{Deserialize, Deserializer, Serialize};

use super::stored::{StoredApp, or_no_group};
use crate::dead_record::Origin;

/// The key of the list of [`Rewind`]s in the plan topic. Apps do not read it.
pub(super) const REWINDS_KEY: &str = "rereadings";

/// So many offsets fit the default of `groups.max_metadata_bytes`.
const MAX_KEPT: usize = 200;

/// The state of an app's dead topic, of which the app writes only partition 0.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ledger {
    /// The id of the dead topic. Empty if the app has none.
    id: String,
    pub(super) end: u64,
    /// The offset of the first letter that no replay has passed.
    #[serde(rename = "next_moved")]
    next: u64,
    #[serde(default, rename = "progress", deserialize_with = "or_default")]
    notes: Notes,
    #[serde(rename = "rereadings")]
    rewinds: Vec<Rewind>,
}

/// The metadata of the replay group's offset.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Notes {
    /// The letters that a replay has passed and left to the next one.
    kept: BTreeSet<u64>,
    /// Release 0.1 has replayed the letters before this offset, by appending copies to the inputs.
    #[serde(default)]
    copied_before: u64,
}

/// What release 0.1 has written in place of [`Notes::copied_before`].
#[derive(Deserialize)]
struct EarlierNotes {
    has_copies: bool,
    /// Where the next replay begins, if a restore has set that back.
    moved_from: Option<u64>,
}

/// What one reset or restore has made the app read again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Rewind {
    /// The id of the dead topic, and its end at that time.
    dead_id: String,
    dead_end: u64,
    /// For a reset: by input, the offset from which each partition is read again.
    starts: BTreeMap<String, Vec<u64>>,
    /// For a reset: whether any events are read again, and so pass the repartition topics again.
    has_events: bool,
    /// For a restore: the end of the dead topic at the savepoint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    undone_from: Option<u64>,
}

/// Earlier savepoints of an app without a dead topic have `null`.
fn or_default<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Notes, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

impl Ledger {
    pub(super) async fn read(admin: &Admin, app: &StoredApp) -> Result<Self, Error> {
        let mut ledger = Self::without_progress(admin, app).await?;
        let Some(dead) = app.dead() else {
            return Ok(ledger);
        };
        let commits = or_no_group(admin.commits(&app.replay_group()).await)?.offsets;
        if let Some((_, commit)) = commits.iter().find(|(at, _)| at.is(&dead.name, 0)) {
            ledger.set_progress(commit.offset.0, &commit.metadata);
        }
        let start = dead.partitions.first().map_or(0, |held| held.start.0);
        ledger.next = ledger.next.max(start);
        ledger.notes.kept.retain(|offset| *offset >= start);
        Ok(ledger)
    }

    /// For a reset, which needs no permission on the replay group.
    pub(super) async fn without_progress(admin: &Admin, app: &StoredApp) -> Result<Self, Error> {
        let Some(dead) = app.dead() else {
            return Ok(Self::default());
        };
        let id = dead.id.to_string();
        let start = dead.partitions.first().map_or(0, |held| held.start.0);
        let stored = app.records.get(REWINDS_KEY);
        let stored = stored.and_then(|list| Vec::<Rewind>::deserialize(list).ok());
        let mut rewinds = stored.unwrap_or_default();
        rewinds.retain(|rewind| rewind.dead_id == id && rewind.dead_end > start);
        Ok(Self {
            id,
            end: admin.high_watermark(&dead.name, 0).await?.0,
            rewinds,
            ..Self::default()
        })
    }

    fn set_progress(&mut self, offset: u64, metadata: &str) {
        self.next = offset;
        // `group seek` and the replay of 0.1.1 commit no metadata.
        self.notes = serde_json::from_str(metadata).unwrap_or(Notes {
            kept: BTreeSet::new(),
            copied_before: offset,
        });
        if let Ok(earlier) = serde_json::from_str::<EarlierNotes>(metadata) {
            self.next = earlier.moved_from.unwrap_or(offset);
            self.notes.copied_before = if earlier.has_copies { offset } else { 0 };
        }
    }

    pub(super) fn to_commit(&self, app: &StoredApp) -> OffsetCommit {
        OffsetCommit {
            partition: TopicPartition {
                topic: topics::dead(&app.name).as_str().into(),
                partition: 0,
            },
            offset: Offset(self.next),
            metadata: serde_json::json!(self.notes).to_string(),
        }
    }

    pub(super) fn is_pending(&self, letter: u64) -> bool {
        letter >= self.next || self.notes.kept.contains(&letter)
    }

    pub(super) fn has_pending(&self) -> bool {
        self.next < self.end || !self.notes.kept.is_empty()
    }

    /// Letters are passed in the order of their offsets.
    pub(super) fn pass(&mut self, letter: u64) {
        self.notes.kept.remove(&letter);
        self.next = self.next.max(letter + 1);
    }

    /// Leaves a letter that was passed to the next replay. `false` if there is no room for it.
    pub(super) fn keep(&mut self, letter: u64) -> bool {
        self.notes.kept.len() < MAX_KEPT && self.notes.kept.insert(letter)
    }

    /// Whether the inputs may hold copies that a replay of release 0.1 has appended.
    pub(super) fn has_copies(&self) -> bool {
        self.notes.copied_before > 0
    }

    /// Whether such a replay has passed this letter, before a restore made it pending again.
    pub(super) fn may_have_copy(&self, letter: u64) -> bool {
        letter < self.notes.copied_before && !self.notes.kept.contains(&letter)
    }

    /// Whether the app has been set back to before the record of a letter.
    pub(super) fn is_void(&self, letter: u64, origin: &Origin, is_repartitioned: bool) -> bool {
        let mut later = self.rewinds.iter().filter(|it| letter < it.dead_end);
        later.any(|rewind| match rewind.undone_from {
            Some(from) => letter >= from,
            None if is_repartitioned => rewind.has_events,
            None => {
                let starts = rewind.starts.get(&origin.topic);
                let start = starts.and_then(|starts| starts.get(origin.partition as usize));
                start.is_some_and(|start| origin.offset >= *start)
            }
        })
    }

    /// The number of resets and restores before a letter. Repartition topics begin again with each.
    pub(super) fn generation(&self, letter: u64) -> usize {
        let earlier = self.rewinds.iter().filter(|it| it.dead_end <= letter);
        earlier.count()
    }

    /// The list after a reset to `starts`. The inputs in `recreated` do not have the old records.
    pub(super) fn after_reset(
        mut self,
        app: &StoredApp,
        mut starts: BTreeMap<String, Vec<u64>>,
        recreated: &BTreeSet<String>,
        has_events: bool,
    ) -> Vec<Rewind> {
        if app.dead().is_none() {
            return Vec::new();
        }
        // Without a plan the app has not started since the last reset, which so had no effect.
        let has_no_plan = !app.records.contains_key(PLAN_KEY);
        match self.rewinds.pop_if(|_| has_no_plan) {
            Some(unused) => starts.retain(|topic, _| unused.starts.contains_key(topic)),
            None => starts.retain(|topic, _| !recreated.contains(topic)),
        }
        self.rewinds.push(Rewind {
            dead_id: self.id,
            dead_end: self.end,
            starts,
            has_events,
            undone_from: None,
        });
        self.rewinds
    }

    /// Whether both are about the same dead topic, which may have been deleted since.
    pub(super) fn has_same_topic(&self, other: &Self) -> bool {
        self.id == other.id
    }

    /// The same letters wait as at the savepoint, and all later ones are void.
    pub(super) fn restored(&self, saved: &Self) -> Self {
        let mut restored = Self::default();
        if self.has_same_topic(saved) {
            restored = saved.clone();
        }
        restored.notes.copied_before = self.notes.copied_before;
        restored.rewinds.push(Rewind {
            dead_id: self.id.clone(),
            dead_end: self.end,
            undone_from: Some(restored.end),
            ..Rewind::default()
        });
        restored
    }

    pub(super) fn rewinds(&self) -> &[Rewind] {
        &self.rewinds
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn as_many_letters_are_kept_as_the_metadata_of_an_offset_holds() {
        let mut ledger = Ledger::default();
        ledger.notes.copied_before = 1 << 56;
        let offsets = 1 << 56..(1 << 56) + 1_000;
        assert_eq!(offsets.filter(|it| ledger.keep(*it)).count(), MAX_KEPT);
        assert!(serde_json::json!(ledger.notes).to_string().len() <= 4096);
    }

    #[test]
    fn the_progress_of_release_0_1_is_read() {
        let mut ledger = Ledger::default();
        let metadata = r#"{"kept":[1],"moved_from":3,"has_copies":true,"marked_from":0}"#;
        ledger.set_progress(5, metadata);
        let pending: Vec<_> = (0..6).filter(|it| ledger.is_pending(*it)).collect();
        assert_eq!(pending, [1, 3, 4, 5]);
        let copied = pending.iter().filter(|it| ledger.may_have_copy(**it));
        assert!(copied.eq(&[3, 4]));
    }
}
