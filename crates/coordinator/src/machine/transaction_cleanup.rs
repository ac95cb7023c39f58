//! Cleanup after producers that have stopped: orphaned transactions in partitions, and idle owners.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use highwater_consensus::machine::Timestamp;
use highwater_proto::transaction::Producer;
use highwater_proto::{ProducerId, TopicIdPartition};

use super::transactions::{Verdict, set};
use super::{CoordinatorMachine, GROUPS_PER_ENTRY};
use crate::transaction::table::Change;
use crate::transaction::{Answer, Owner, Phase, Remnant, Traced, Transaction};

/// The assumed maximum time for which a request can be retried or delayed.
const LATE_REQUEST_MS: u64 = 15 * 60_000;
/// How long an unused transactional id is kept while more than three quarters of the limit are in
/// use. Some programs take a new id for each transaction.
const CROWDED_RETENTION_MS: u64 = 3_600_000;

impl CoordinatorMachine {
    /// Reports which of these open transactions will get a marker from this coordinator.
    ///
    /// A batch of a parallel commit whose entry was lost is in a partition that the coordinator
    /// does not know about. Its producer might still repeat that commit, so the partition must not
    /// abort by itself: the coordinator does, and ends the epoch.
    pub(super) fn claim(&self, open: &[(Producer, TopicIdPartition)], now_ms: i64) -> Verdict {
        let mut positions = HashMap::<Producer, Vec<usize>>::new();
        for (at, (producer, _)) in open.iter().enumerate() {
            positions.entry(*producer).or_default().push(at);
        }
        let of = |producer| positions.get(&producer).into_iter().flatten().copied();
        let (mut claimed, mut events) = (vec![false; open.len()], Vec::new());
        for (owner, transaction) in self.transactions(..) {
            if transaction.phase.is_ending() {
                of(transaction.writer)
                    .chain(of(transaction.producer))
                    .for_each(|at| claimed[at] = true);
                continue;
            }
            let mut unknown = Vec::new();
            for at in of(transaction.producer) {
                let is_enlisted = transaction.participants.partitions.contains(&open[at].1);
                claimed[at] = is_enlisted || transaction.is_native;
                unknown.extend((claimed[at] && !is_enlisted).then_some(open[at].1));
            }
            if !unknown.is_empty() {
                let mut aborted = Transaction::clone(transaction);
                aborted.participants.partitions.extend(unknown);
                aborted.abort(now_ms);
                events.push(set(owner, aborted));
            }
        }
        (Answer::Claimed(claimed), events)
    }

    /// Reports what is known of the transactions that left these remnants.
    pub(super) fn trace(&self, remnants: &[Remnant]) -> Answer {
        let mut positions = HashMap::<ProducerId, Vec<usize>>::new();
        for (at, remnant) in remnants.iter().enumerate() {
            positions.entry(remnant.producer.id).or_default().push(at);
        }
        let mut traced = Vec::new();
        for (owner, transaction) in self.transactions(..) {
            let ids = [transaction.last_writer().id, transaction.producer.id];
            for position in ids.iter().filter_map(|id| positions.remove(id)).flatten() {
                let is_unfinished = transaction.is_going_to_end(&remnants[position]);
                traced.push(Traced {
                    position,
                    owner: owner.clone(),
                    is_unfinished,
                    marker: transaction.marker_for(&remnants[position]),
                    is_given_up: transaction.is_given_up(),
                    is_staging: is_unfinished && transaction.phase == Phase::Staging,
                });
            }
        }
        Answer::Traced(traced)
    }

    /// The entries that [retire](Transaction::retire) every owner's producer id, one for each.
    pub(super) fn retire_producers(&self) -> Vec<Bytes> {
        let retire = |(owner, transaction): (_, &Arc<Transaction>)| {
            let mut retired = Transaction::clone(transaction);
            retired.retire();
            crate::wire::encode(&[set(owner, retired)])
        };
        self.transactions(..).map(retire).collect()
    }

    /// Deletes a limited number of expired owners, and of producers that groups remember for staged
    /// offsets. Answers [`Answer::Unchanged`] if none has expired.
    pub(super) fn expire_owners(
        &self,
        retention_ms: u64,
        trusted: Timestamp,
        now: Timestamp,
    ) -> Verdict {
        let is_older = |since_ms, age_ms| {
            now.is_soon_after(trusted) && since_ms <= now.0.saturating_sub_unsigned(age_ms)
        };
        let table = &self.applied.transactions;
        let is_crowded = table.owners.len() * 4 > self.limits.max_owners * 3;
        let owners = self.transactions(..).filter(|(owner, transaction)| {
            let kept_ms = match owner {
                Owner::Id(_) if is_crowded => retention_ms.min(CROWDED_RETENTION_MS),
                Owner::Id(_) => retention_ms,
                Owner::Member { .. } if self.check_membership(owner).is_ok() => return false,
                Owner::Member { .. } => LATE_REQUEST_MS,
            };
            !transaction.phase.is_unfinished() && is_older(transaction.since_ms, kept_ms)
        });
        let stagings = table.stagers.iter().filter(|((group, producer), stager)| {
            let is_its = |change: &Change| match change {
                Change::Staged(id, _) => id == producer,
                Change::StagingEnded(marker, _) => marker.producer.id == *producer,
                _ => false,
            };
            is_older(stager.at_ms, LATE_REQUEST_MS)
                && table.staged(group).all(|(id, ..)| id != *producer)
                && !self.proposed_in(group).any(is_its)
        });
        let owners = owners.map(|(owner, _)| Change::Set(owner.clone(), None).of(owner.name()));
        let stagings = stagings.map(|((group, id), _)| Change::StagingForgotten(*id).of(group));
        let events: Vec<_> = owners.chain(stagings).take(GROUPS_PER_ENTRY).collect();
        (
            if events.is_empty() {
                Answer::Unchanged
            } else {
                Answer::Done
            },
            events,
        )
    }
}
