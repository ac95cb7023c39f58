//! How far an app's dead topic has been replayed: the offset of its replay group, with metadata.

use std::collections::BTreeSet;

use highwater_client::{Admin, Error, Offset, OffsetCommit, TopicPartition};
use highwater_streams_plan::topics;
use serde::{Deserialize, Serialize};

use super::stored::{StoredApp, or_no_group};

/// So many offsets fit the default of `groups.max_metadata_bytes`.
const MAX_KEPT: usize = 200;

/// What earlier replays have done. An app writes only partition 0 of its dead topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Progress {
    /// The offset of the first dead record that no replay has seen.
    #[serde(skip)]
    next: u64,
    /// The offsets before `next` that are to be tried again.
    kept: BTreeSet<u64>,
    /// Where the next replay goes on, if a restore has taken that back below `next`.
    #[serde(rename = "moved_from", skip_serializing_if = "Option::is_none")]
    rewound_to: Option<u64>,
    /// Where a replay began that has not come to its end. A record that it has sent may have
    /// further failures behind `next`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) began_at: Option<u64>,
    /// Whether an input may have a record twice.
    pub(super) has_copies: bool,
    /// The copies of the records before this offset may not name their originals.
    marked_from: Option<u64>,
}

impl Progress {
    pub(super) async fn read(admin: &Admin, app: &StoredApp) -> Result<Self, Error> {
        let (group, dead) = (app.replay_group(), topics::dead(&app.name));
        let commits = or_no_group(admin.commits(&group).await)?.offsets;
        let Some((_, commit)) = commits.iter().find(|(at, _)| at.is(&dead, 0)) else {
            return Ok(Self {
                marked_from: Some(0),
                ..Self::default()
            });
        };
        let next = commit.offset.0;
        // `group seek` and the replay of 0.1.1 commit no metadata.
        let noted = serde_json::from_str(&commit.metadata).unwrap_or(Self {
            has_copies: next > 0,
            ..Self::default()
        });
        Ok(Self {
            next,
            marked_from: noted.marked_from.or(Some(next)),
            ..noted
        })
    }

    /// Forgets the records before `start`, which the dead topic no longer has.
    pub(super) fn trim(&mut self, start: u64) {
        self.kept = self.kept.split_off(&start);
        self.set_cursor(self.cursor().max(start));
    }

    pub(super) fn next(&self) -> u64 {
        self.next
    }

    /// The offset from which all records are pending.
    pub(super) fn cursor(&self) -> u64 {
        self.rewound_to.unwrap_or(self.next)
    }

    fn set_cursor(&mut self, offset: u64) {
        self.rewound_to = (offset < self.next).then_some(offset);
    }

    /// The same records pending as in `saved`, which had this cursor.
    pub(super) fn rewound(&self, saved: &Self, cursor: u64) -> Self {
        let mut rewound = Self {
            kept: saved.kept.clone(),
            began_at: saved.began_at,
            ..*self
        };
        rewound.set_cursor(cursor);
        rewound
    }

    pub(super) fn first_pending(&self) -> u64 {
        let kept = self.kept.first().copied();
        kept.unwrap_or(self.next).min(self.cursor())
    }

    pub(super) fn has_kept(&self) -> bool {
        !self.kept.is_empty()
    }

    pub(super) fn is_pending(&self, offset: u64) -> bool {
        offset >= self.cursor() || self.kept.contains(&offset)
    }

    /// Whether a replay may have sent a copy of a record that does not name it.
    pub(super) fn is_unmarked(&self, offset: u64) -> bool {
        self.marked_from.is_some_and(|from| offset < from)
    }

    /// Records are passed in the order of their offsets.
    pub(super) fn pass(&mut self, offset: u64) {
        self.kept.remove(&offset);
        self.next = self.next.max(offset + 1);
        self.set_cursor(self.cursor().max(offset + 1));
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
            rewound_to: Some(1 << 56),
            began_at: Some(1 << 56),
            marked_from: Some(1 << 56),
            ..Progress::default()
        };
        let offsets = 1 << 56..(1 << 56) + 1_000;
        assert_eq!(
            offsets.filter(|offset| progress.keep(*offset)).count(),
            MAX_KEPT
        );
        assert!(serde_json::json!(progress).to_string().len() <= 4096);
    }
}
