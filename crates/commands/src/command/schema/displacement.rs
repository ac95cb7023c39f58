//! Versions of the target that make way, because the source has given their number to another
//! schema. They stay in their subject, soft-deleted, so that the same users can read their ids.

use std::cmp::Reverse;

use highwater_client::schemas::{Registered, Version};

use super::failover::SKIPS;
use super::plan::{Contents, Registry};
use crate::failure::Failure;

/// What is added to the number of such a version.
const DISTANCE: usize = 10_000;

#[derive(Debug)]
pub(super) struct Displacement<'a> {
    pub(super) old: &'a Version,
    pub(super) new: Version,
    schema: &'a Registered,
}

impl<'a> Displacement<'a> {
    /// Those make way that are soft-deleted, that were `seen` in the source, or that a failover has
    /// left behind. After a failover the subject's later versions go first, or one would be latest.
    pub(super) fn all(from: &Contents, to: &'a Contents, seen: Option<&Contents>) -> Vec<Self> {
        let seen = seen.filter(|seen| from.continues(seen));
        let takeover = last_skip(from).filter(|id| Some(*id) >= last_skip(to));
        let is_left_behind = |it: &Version| takeover.is_some_and(|id| it.id < id);
        let hides_newer = |old: &Version| {
            let is_below = |it: &&Version| it.subject == old.subject && it.version < old.version;
            let mut below = from.versions().filter(is_below);
            // A new version may have an old id, that of the same schema in another subject.
            let is_new = |it: &Version| !is_left_behind(it) || !to.has(it);
            is_left_behind(old) && below.any(|it| !it.is_deleted && is_new(it))
        };
        let (mut all, mut abandoned_subject) = (Vec::new(), None);
        for old in to.versions() {
            let makes_way = match from.version(&old.subject, old.version) {
                Some(other) if other.id == old.id => false,
                Some(_) if is_left_behind(old) => {
                    abandoned_subject = Some(&old.subject);
                    true
                }
                Some(_) => old.is_deleted || seen.is_some_and(|seen| seen.has(old)),
                None if old.is_deleted => false,
                None => abandoned_subject == Some(&old.subject) || hides_newer(old),
            };
            all.extend(makes_way.then(|| Self::of(old, from, to)));
        }
        all.sort_by_key(|it| Reverse(it.old.version));
        all
    }

    fn of(old: &'a Version, from: &Contents, to: &'a Contents) -> Self {
        // A copy that was interrupted has put it there already.
        let is_free = |number: &u32| {
            let there = [from, to].map(|it| it.version(&old.subject, *number));
            there.into_iter().flatten().all(|it| it.id == old.id)
        };
        let mut numbers = (old.version..=u32::MAX).step_by(DISTANCE).skip(1);
        let new = Version {
            version: numbers.find(is_free).unwrap_or(u32::MAX),
            ..old.clone()
        };
        let schema = &to.schemas[&old.id];
        Self { old, new, schema }
    }

    /// The id has a version after each step, and the last step ends the conflict.
    pub(super) async fn carry_out(&self, target: &impl Registry) -> Result<(), Failure> {
        if !self.old.is_deleted {
            target.delete(self.old).await?;
        }
        target.register(&self.new, self.schema).await?;
        target.delete(&self.new).await?;
        target.purge(self.old).await
    }
}

/// The id with which a registry, or one that it was copied from, has last taken over.
fn last_skip(contents: &Contents) -> Option<u32> {
    let skips = contents.versions().filter(|it| it.subject == SKIPS);
    skips.map(|it| it.id).max()
}
