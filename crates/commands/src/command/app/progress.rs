//! How far an app's dead topic has been replayed: the offset of its replay group, with metadata.

use std::collections::BTreeSet;

use highwater_client::{Admin, Error, Offset, OffsetCommit, TopicPartition};
use highwater_streams_plan::topics;
use serde::{Deserialize, Serialize};

use super::stored::{StoredApp, or_no_group};

/// So many offsets fit the default of `groups.max_metadata_bytes`.
const MAX_KEPT: usize = 200;

/// What earlier replays have done. An app writes only partition 0 of its dead topic.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Progress {
    /// The offset of the first dead record that no replay has seen.
    #[serde(skip)]
    next: u64,
    /// The offsets before `next` that are to be tried again.
    kept: BTreeSet<u64>,
    /// The records of moved topics from here on are to be sent again, because a restore has undone
    /// their replay. It is below `next`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    moved_from: Option<u64>,
    /// Where a replay began that has not come to its end. A record that it has sent may have
    /// further failures behind `next`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) began_at: Option<u64>,
    /// Whether an input may have a record twice.
    pub(super) has_copies: bool,
}

impl Progress {
    pub(super) async fn read(admin: &Admin, app: &StoredApp) -> Result<Self, Error> {
        let (group, dead) = (app.replay_group(), topics::dead(&app.name));
        let commits = or_no_group(admin.commits(&group).await)?.offsets;
        let Some((_, commit)) = commits.iter().find(|(at, _)| at.is(&dead, 0)) else {
            return Ok(Self::default());
        };
        let next = commit.offset.0;
        // `group seek` and the replay of 0.1.1 commit no metadata.
        let noted = serde_json::from_str(&commit.metadata).unwrap_or(Self {
            has_copies: next > 0,
            ..Self::default()
        });
        Ok(Self { next, ..noted })
    }

    /// Forgets the records before `start`, which the dead topic no longer has.
    pub(super) fn trim(&mut self, start: u64) {
        self.kept = self.kept.split_off(&start);
        self.set_next_moved(self.next_moved().max(start));
    }

    pub(super) fn next(&self) -> u64 {
        self.next
    }

    /// The offset from which the records of moved topics are pending.
    pub(super) fn next_moved(&self) -> u64 {
        self.moved_from.unwrap_or(self.next)
    }

    pub(super) fn set_next_moved(&mut self, offset: u64) {
        self.moved_from = (offset < self.next).then_some(offset);
    }

    pub(super) fn first_pending(&self) -> u64 {
        let kept = self.kept.first().copied();
        kept.unwrap_or(self.next).min(self.next_moved())
    }

    pub(super) fn is_pending(&self, offset: u64, is_moved: bool) -> bool {
        let is_undone = is_moved && offset >= self.next_moved();
        offset >= self.next || is_undone || self.kept.contains(&offset)
    }

    /// Records are passed in the order of their offsets.
    pub(super) fn pass(&mut self, offset: u64) {
        self.kept.remove(&offset);
        self.next = self.next.max(offset + 1);
        self.set_next_moved(self.next_moved().max(offset + 1));
    }

    /// Leaves a record that was passed to the next replay. `false` if there is no room for it.
    pub(super) fn keep(&mut self, offset: u64) -> bool {
        self.kept.len() < MAX_KEPT && self.kept.insert(offset)
    }

    pub(super) fn to_commit(&self, app: &StoredApp) -> OffsetCommit {
        OffsetCommit {
            partition: TopicPartition {
                topic: topics::dead(&app.name).as_str().into(),
                partition: 0,
            },
            offset: Offset(self.next),
            metadata: serde_json::json!(self).to_string(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn as_many_records_are_kept_as_the_metadata_of_an_offset_holds() {
        let mut progress = Progress {
            moved_from: Some(1 << 60),
            began_at: Some(1 << 60),
            ..Progress::default()
        };
        let offsets = 1 << 60..(1 << 60) + 1_000;
        assert_eq!(
            offsets.filter(|offset| progress.keep(*offset)).count(),
            MAX_KEPT
        );
        assert!(serde_json::json!(progress).to_string().len() <= 4096);
    }
}
