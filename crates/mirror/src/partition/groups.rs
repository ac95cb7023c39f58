//! Translates the offsets of groups in one partition, so that no group skips a record.

use std::collections::BTreeMap;
use std::ops::Range;

use highwater_streams_plan::progress::Metadata;

use super::PartitionCopy;
use super::position::Position;
use crate::groups::{Placed, unraised};
use crate::{Commit, Result};

/// The commits of one group in a partition.
pub(crate) struct GroupOffset<'a> {
    pub(crate) group: &'a str,
    pub(crate) source: Commit,
    pub(crate) target: Option<&'a Commit>,
}

impl PartitionCopy<'_> {
    /// What each of the `groups` is to have in the target. That is stored in a checkpoint first,
    /// which drops the groups that no longer `exist`.
    pub(crate) async fn place_groups(
        &self,
        groups: &[GroupOffset<'_>],
        exists: &dyn Fn(&str) -> bool,
    ) -> Result<BTreeMap<String, Placed>> {
        let place = async |position: &mut Position| {
            position.history.commits.retain(|group, _| exists(group));
            position.translated.retain(|group, _| exists(group));
            let start = self.pair.target.bounds().await?.start;
            let is_settled = |one: &GroupOffset<'_>| {
                let stored = position.history.commits.get(one.group);
                let placed = stored.map(|commit| Placed::new(commit.clone(), start).commit);
                position.translated.get(one.group) == Some(&one.source)
                    && placed.as_ref() == one.target
            };
            // The commits were read before this check, so they refer to the records that it sees.
            if !groups.iter().all(is_settled) {
                self.verify(position).await?;
            }
            let mut placed = BTreeMap::new();
            for one in groups {
                let commit = self.place_group(position, one, start).await?;
                placed.insert(one.group.to_owned(), Placed::new(commit, start));
            }
            if position.history.commits != position.checkpoint.history.commits {
                self.store(position).await?;
            }
            Ok(placed)
        };
        self.with_position(place).await
    }

    async fn place_group(
        &self,
        position: &mut Position,
        one: &GroupOffset<'_>,
        target_start: u64,
    ) -> Result<Commit> {
        let copied = position.history.commits.get(one.group).cloned();
        if let Some(copied) = &copied
            && position.translated.get(one.group) == Some(&one.source)
        {
            return Ok(copied.clone());
        }
        let original = unraised(one.source.clone());
        // Once a commit was copied, what the group has read in the target was only a drill.
        let before = copied.or_else(|| one.target.cloned().map(unraised));
        let read_to = before.map_or(0, |commit| commit.offset).max(target_start);
        let translated = self.translate(position, original.offset).await?;
        let mut commit = Commit {
            offset: hold_back(translated, read_to, &position.history.unshared),
            metadata: original.metadata,
        };
        let mut furthest = original.offset;
        // A streams app that backfills commits the offset that it has reached beside the other.
        if let Some(mut metadata) = Metadata::parse(&commit.metadata)
            && let Some(backfill) = &mut metadata.fill
        {
            furthest = furthest.max(backfill.offset);
            backfill.offset = self.translate(position, backfill.offset).await?;
            commit.metadata = metadata.to_string();
        }
        let group = one.group.to_owned();
        let is_final = if position.checkpoint.keeps_offsets {
            furthest <= position.next.target
        } else {
            furthest <= position.next.source
        };
        if is_final {
            (position.translated).insert(group.clone(), one.source.clone());
        } else {
            position.translated.remove(&group);
        }
        position.history.commits.insert(group, commit.clone());
        Ok(commit)
    }

    /// A target offset before which the source has no record from the offset `source` on.
    pub(super) async fn translate(&self, position: &Position, source: u64) -> Result<u64> {
        let end = position.next.target;
        let checkpoint = &position.checkpoint;
        if checkpoint.keeps_offsets {
            return Ok(source.min(end));
        }
        let mut target = self.pair.checkpoints.to_target(checkpoint, source).await?;
        // The source got its older records from the target, so its own checkpoints describe them.
        if let Some(log) = &self.pair.reverse
            && position.history.echo.is_some()
            && let (Some(reverse), _) = log.last().await?
        {
            target = target.max(log.to_source(&reverse, source).await?);
        }
        Ok(target.unwrap_or(0).min(end))
    }
}

/// Keeps a group that would move to `offset` at the first `unshared` record that it has not read.
/// It has read the target's records before `read_to`.
fn hold_back(offset: u64, read_to: u64, unshared: &[Range<u64>]) -> u64 {
    let unread = unshared.iter().filter(|range| range.end > read_to);
    let firsts = unread.map(|range| range.start.max(read_to));
    firsts.fold(offset, u64::min)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_stops_at_the_first_unshared_record_that_it_has_not_read() {
        let unshared = [30..40, 10..20];
        let cases = [
            (5, 0, 5),
            (50, 0, 10),
            (50, 15, 15),
            (50, 20, 30),
            (50, 40, 50),
        ];
        for (offset, read_to, expected) in cases {
            assert_eq!(hold_back(offset, read_to, &unshared), expected);
        }
    }
}
