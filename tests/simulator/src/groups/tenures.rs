//! Who has owned each partition and what was committed for it, as the members saw it.
//!
//! All times are numbers of [`Link::new_id`](crate::link::Link::new_id). A member commits the time
//! as its offset, so a later commit has a higher one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_coordinator::CommittedOffset;
use highwater_proto::TopicIdPartition;

use super::{MEMBERS, PARTITIONS};
use crate::violation::{Check, Checked, broken};

/// A partition is given to a member, at some moment between `asked` and `given`.
#[derive(Clone, Debug)]
pub(super) struct Tenure {
    pub(super) partition: TopicIdPartition,
    pub(super) member: Arc<str>,
    pub(super) is_classic: bool,
    pub(super) asked: u64,
    pub(super) given: u64,
}

type Offsets = BTreeMap<TopicIdPartition, u64>;

/// See the module's documentation.
#[derive(Debug, Default)]
pub(super) struct Tenures {
    all: BTreeMap<TopicIdPartition, Vec<Tenure>>,
    /// The offsets that were sent.
    sent: BTreeSet<(TopicIdPartition, u64)>,
    acknowledged: Offsets,
    /// Who committed each partition last, after the trouble.
    calm_committers: BTreeMap<TopicIdPartition, Arc<str>>,
    is_settled: bool,
}

impl Tenures {
    /// Answers the tenure before it.
    pub(super) fn begin(&mut self, tenure: Tenure) -> Option<Tenure> {
        let tenures = self.all.entry(tenure.partition).or_default();
        let before = tenures.last().cloned();
        tenures.push(tenure);
        before
    }

    /// A tenure that certainly began after this one, and before the time `by`.
    pub(super) fn successor(&self, tenure: &Tenure, by: u64) -> Option<&Tenure> {
        let mut tenures = self.all.get(&tenure.partition)?.iter().rev();
        tenures.find(|it| it.asked > tenure.given && it.given < by && it.member != tenure.member)
    }

    /// The coordinator has accepted `what`, which the member `sent` as the partition's owner.
    pub(super) fn accepted(&self, what: &str, tenure: &Tenure, sent: u64) -> Checked {
        let Some(successor) = self.successor(tenure, sent) else {
            return Ok(());
        };
        let detail = format!(
            "{what} of {} was accepted for partition {}, which {} had been given",
            tenure.member, tenure.partition.index.0, successor.member
        );
        broken(Check::OneOwner, detail)
    }

    pub(super) fn commit_sent(&mut self, partition: TopicIdPartition, offset: u64) {
        self.sent.insert((partition, offset));
    }

    pub(super) fn committed(&mut self, tenure: &Tenure, offset: u64, is_calm: bool) -> Checked {
        self.accepted("a commit", tenure, offset)?;
        let highest = self.acknowledged.entry(tenure.partition).or_default();
        *highest = offset.max(*highest);
        if is_calm {
            let committers = &mut self.calm_committers;
            committers.insert(tenure.partition, Arc::clone(&tenure.member));
            self.is_settled |= committers.len() == PARTITIONS as usize
                && BTreeSet::from_iter(committers.values()).len() == MEMBERS;
        }
        Ok(())
    }

    pub(super) fn acknowledged(&self) -> Offsets {
        self.acknowledged.clone()
    }

    /// Offsets were `fetched` by a request that was sent when those in `floors` were acknowledged.
    pub(super) fn fetched(
        &self,
        floors: &Offsets,
        fetched: &[(TopicIdPartition, Option<CommittedOffset>)],
    ) -> Checked {
        for (partition, committed) in fetched {
            let found = committed.as_ref().map(|it| it.offset);
            let (floor, index) = (floors.get(partition).copied(), partition.index.0);
            if found < floor {
                let detail = format!("partition {index} has {found:?} after a commit of {floor:?}");
                return broken(Check::OffsetsOnlyGrow, detail);
            }
            if found.is_some_and(|offset| !self.sent.contains(&(*partition, offset))) {
                let detail = format!("nobody has committed {found:?} for partition {index}");
                return broken(Check::NoPhantom, detail);
            }
        }
        Ok(())
    }

    /// Whether all members have shared all partitions after the trouble.
    pub(super) fn is_settled(&self) -> bool {
        self.is_settled
    }
}
