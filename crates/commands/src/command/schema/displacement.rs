//! Versions of the target that make way, because the source has given their number to another
//! schema. They stay in their subject, soft-deleted, so that the same users can read their ids.

use std::cmp::Reverse;

use highwater_client::schemas::{Mode, Registered, Version};
use highwater_proto::SortIndirect as _;
use highwater_schema::failover::{self, SKIPS};

use super::plan::{Contents, Deletion, Registry};
use crate::failure::Failure;

/// What is added to the number of such a version.
const DISTANCE: usize = 10_000;

#[derive(Debug)]
pub(super) struct Displacement<'a> {
    pub(super) old: &'a Version,
    pub(super) new: Version,
    schema: &'a Registered,
    /// Whether it stays until the source's version, which has the same schema, is written over it.
    /// One that is referred to cannot be removed first.
    pub(super) is_overwritten: bool,
}

impl<'a> Displacement<'a> {
    /// Those make way that are soft-deleted, that were `seen` in the source, or that a failover has
    /// left behind. After a failover the subject's later versions go first, or one would be latest.
    pub(super) fn all(from: &Contents, to: &'a Contents, seen: Option<&Contents>) -> Vec<Self> {
        let seen = seen.filter(|seen| from.continues(seen));
        let takeover = takeover(from, to);
        let is_older = |it: &Version| takeover.is_some_and(|skip| it.id < skip.id);
        let has_missed_it = takeover.is_some() && is_ahead(from, to);
        let is_left_behind = |it: &Version| has_missed_it || is_older(it);
        // A new version may have an old id, that of the same schema in another subject.
        let is_new = |it: &Version| match to.version(&it.subject, it.version) {
            Some(own) if own.id != it.id => true,
            own => !it.is_deleted && (own.is_none() || !is_older(it)),
        };
        let makes_way = |old: &&Version| match from.version(&old.subject, old.version) {
            Some(other) if other.id == old.id => false,
            Some(_) => old.is_deleted || is_left_behind(old) || seen.is_some_and(|it| it.has(old)),
            None if old.is_deleted || !is_left_behind(old) => false,
            None => from.versions_below(&old.subject, old.version).any(is_new),
        };
        let mut all = Vec::new();
        for old in to.versions().filter(makes_way) {
            all.push(Self::of(old, from, to, &all));
        }
        all.sort_indirect_by_key(|it| Reverse(it.old.version));
        all
    }

    fn of(old: &'a Version, from: &Contents, to: &'a Contents, others: &[Self]) -> Self {
        // A copy that was interrupted has put it there already.
        let is_free = |number: &u32| {
            let there = [from, to].map(|it| it.version(&old.subject, *number));
            let coming = others.iter().map(|it| &it.new);
            let coming = coming.filter(|it| it.version == *number && it.subject == old.subject);
            there
                .into_iter()
                .flatten()
                .chain(coming)
                .all(|it| it.id == old.id)
        };
        let mut numbers = (old.version..=u32::MAX).step_by(DISTANCE).skip(1);
        let new = Version {
            version: numbers.find(is_free).unwrap_or(u32::MAX),
            is_deleted: true,
            ..old.clone()
        };
        let schema = &to.schemas[&old.id];
        let is_same = |it: &Version| from.schemas[&it.id].definition == schema.definition;
        let is_overwritten = from.version(&old.subject, old.version).is_some_and(is_same)
            && to.referrers(old).next().is_some();
        Self {
            old,
            new,
            schema,
            is_overwritten,
        }
    }

    /// The id has a version after each step, and the last step ends the conflict.
    pub(super) async fn carry_out(&self, target: &impl Registry) -> Result<(), Failure> {
        if !self.old.is_deleted && !self.is_overwritten {
            target.delete(self.old, Deletion::Soft).await?;
        }
        if !target.register(&self.new, self.schema).await? {
            target.delete(&self.new, Deletion::Soft).await?;
        }
        if !self.is_overwritten {
            target.delete(self.old, Deletion::Permanent).await?;
        }
        Ok(())
    }
}

/// The skip of the last failover that the source knows. `None` unless that follows from the
/// target's last one, or if the source is a standby: nothing then tells that it is in use.
fn takeover<'a>(from: &'a Contents, to: &Contents) -> Option<&'a Version> {
    let is_known = |own: &Version| {
        let later = skips(from).filter(|it| it.id > own.id);
        let mut starts =
            later.filter_map(|it| failover::start_of(&from.schemas[&it.id].definition));
        from.has(own) && starts.all(|start| start >= own.id)
    };
    skips(from)
        .last()
        .filter(|_| from.mode() != Some(Mode::Import) && skips(to).last().is_none_or(is_known))
}

/// Whether `one` knows of a last failover that `other` does not.
pub(super) fn is_ahead(one: &Contents, other: &Contents) -> bool {
    skips(one).last().is_some_and(|skip| !other.has(skip))
}

fn skips(contents: &Contents) -> impl Iterator<Item = &Version> {
    contents.versions_below(SKIPS, u32::MAX)
}
