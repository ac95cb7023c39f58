//! Decisions about transactions, including their effects on the groups of the same coordinator.

use std::collections::BTreeSet;
use std::ops::RangeBounds;
use std::sync::Arc;

use highwater_consensus::machine::Timestamp;
use highwater_proto::transaction::{Marker, Outcome};
use highwater_proto::{CollectTree as _, ProducerId};

use super::{CoordinatorMachine, Decided, answer_now};
use crate::command::{Commit, Response};
use crate::event::{self, Event};
use crate::group::Kind;
use crate::transaction::table::{Change, Staged};
use crate::transaction::{
    self, Action, Answer, Command, End, Init, OffsetsToStage, Owner, Phase, Remnant, Transaction,
};
use crate::{Error, commit};

/// An answer, and the events that must be committed before it is sent.
pub(super) type Verdict = (Answer, Vec<Event>);

impl CoordinatorMachine {
    pub(super) fn transaction_command(&self, command: Command, now: Timestamp) -> Decided {
        let grows = matches!(
            command,
            Command::Act(_, Action::Init(_) | Action::Enlist(..)) | Command::StageOffsets { .. }
        ) || matches!(&command, Command::Act(_, Action::End(End { offsets: Some(offsets), .. }))
                if self.grows_with(&offsets.group, &offsets.items));
        let is_check = matches!(command, Command::Act(_, Action::CheckEnd(_)));
        let verdict = match command {
            Command::Act(owner, action) => self.act(&owner, action, now.0),
            Command::StageOffsets {
                producer_id,
                number,
                offsets,
            } => self.stage_offsets(producer_id, number, offsets, now.0),
            Command::EndInGroup(group, marker) => Ok(self.end_in_group(&group, marker, now.0)),
            Command::Claim(open) => Ok(self.claim(&open, now.0)),
            Command::Trace(remnants) => Ok((self.trace(&remnants), Vec::new())),
            Command::Describe(owner) => self
                .transaction(&owner)
                .map(|_| self.describe(&owner..=&owner, |_| true))
                .ok_or(transaction::Error::UnknownOwner.into()),
            Command::List => Ok(self.describe(.., |_| true)),
            Command::ListUnfinished => Ok(self.describe(.., |it| it.phase.is_unfinished())),
            Command::Expire {
                retention_ms,
                trusted,
            } => Ok(self.expire_owners(retention_ms, trusted, now)),
        };
        let (answer, events) = match verdict {
            // The caller retries, so this refusal need not wait for a Raft commit.
            Err(error @ Error::Transaction(transaction::Error::Concurrent)) => return Err(error),
            Err(error) => (Answer::Refused(error), Vec::new()),
            // A successful check guarantees nothing: the actual end is checked again.
            Ok((answer @ Answer::Number(_), _)) if is_check => {
                return Ok(answer_now(Response::Transaction(answer)));
            }
            Ok(verdict) => verdict,
        };
        let decision = self.propose(events, Response::Transaction(answer));
        if grows {
            self.check_bytes(&decision)?;
        }
        Ok(decision)
    }

    /// An owner's transaction, including pending proposals.
    fn transaction(&self, owner: &Owner) -> Option<&Arc<Transaction>> {
        match self.projected_transactions.get(owner) {
            Some((transaction, _)) => transaction.as_ref(),
            None => self.applied.transactions.owners.get(owner),
        }
    }

    /// The transactions of a range of owners, including pending proposals.
    pub(super) fn transactions(
        &self,
        owners: impl RangeBounds<Owner> + Clone,
    ) -> impl Iterator<Item = (&Owner, &Arc<Transaction>)> {
        let (applied, projected) = (
            &self.applied.transactions.owners,
            &self.projected_transactions,
        );
        let unchanged = applied
            .range(owners.clone())
            .filter(|(owner, _)| !projected.contains_key(owner));
        unchanged.chain(
            projected
                .range(owners)
                .filter_map(|(owner, (new, _))| Some((owner, new.as_ref()?))),
        )
    }

    fn describe(
        &self,
        owners: impl RangeBounds<Owner> + Clone,
        is_wanted: fn(&Transaction) -> bool,
    ) -> Verdict {
        let found = self
            .transactions(owners)
            .filter(|(_, one)| is_wanted(one))
            .map(|(owner, one)| (owner.clone(), Arc::clone(one)));
        (Answer::Transactions(found.collect()), Vec::new())
    }

    fn act(&self, owner: &Owner, action: Action, now_ms: i64) -> Result<Verdict, Error> {
        if matches!(action, Action::Init(_) | Action::Enlist(..)) {
            self.check_membership(owner)?;
        }
        let before = match (self.transaction(owner), &action) {
            (Some(before), Action::Enlist(producer, asked, losses)) => {
                let addition = before.enlist(*producer, asked, losses, now_ms)?;
                return self.enlist(owner, before, addition);
            }
            (Some(before), Action::Verify(producer, asked)) => {
                return Ok((before.verify(*producer, asked)?, Vec::new()));
            }
            (Some(before), _) => before,
            (None, Action::Init(init)) => return self.add_owner(owner, *init, now_ms),
            (None, _) => return Err(transaction::Error::UnknownProducer.into()),
        };
        let (mut next, mut events) = (Transaction::clone(before), Vec::new());
        let answer = match (action, before.phase) {
            (Action::Init(init), _) => next.init(init, now_ms)?,
            (Action::End(end) | Action::CheckEnd(end), _) if before.has_ended(&end) => {
                next.repeat_end(&end)?
            }
            (Action::End(end), _) => self.end(owner, &mut next, end, &mut events, now_ms)?,
            (Action::CheckEnd(end), _) => {
                self.end(owner, &mut next, end, &mut events, now_ms)?;
                return Ok((Answer::Number(before.number), Vec::new()));
            }
            (Action::Abort(number), Phase::Ongoing) if number == before.number => {
                next.abort(now_ms);
                Answer::Done
            }
            (Action::Review(losses), Phase::Ongoing) => next.review(&losses, now_ms),
            (Action::Settle(number, outcome), Phase::Staging) if number == before.number => {
                if let Owner::Member { group, .. } = owner {
                    events.push(Change::StagingEnded(before.marker(outcome), now_ms).of(group));
                }
                next.decide(outcome, now_ms);
                Answer::Done
            }
            (Action::Complete(number), Phase::Prepare(outcome)) if number == before.number => {
                next.complete(outcome, now_ms);
                Answer::Done
            }
            // A late step from the broker: the transaction has already moved past it.
            _ => Answer::Unchanged,
        };
        self.check_participants(before, next.participants.count())?;
        if next != **before {
            events.push(set(owner, next));
        }
        Ok((answer, events))
    }

    /// Adds participants. Partitions are enlisted one at a time, so this must not copy or write the
    /// existing ones.
    fn enlist(
        &self,
        owner: &Owner,
        before: &Transaction,
        addition: Transaction,
    ) -> Result<Verdict, Error> {
        let added = addition.participants.count();
        self.check_participants(before, before.participants.count() + added)?;
        let event = (added > 0 || before.phase != Phase::Ongoing).then(|| set(owner, addition));
        Ok((Answer::Number(before.number), Vec::from_iter(event)))
    }

    fn check_participants(&self, before: &Transaction, count: usize) -> Result<(), Error> {
        let (setting, limit) = ("transactions.max_partitions", self.limits.max_participants);
        if count > limit.max(before.participants.count()) {
            return Err(transaction::Error::Limit { setting, limit }.into());
        }
        Ok(())
    }

    fn add_owner(&self, owner: &Owner, init: Init, now_ms: i64) -> Result<Verdict, Error> {
        let (setting, limit) = ("transactions.max_ids", self.limits.max_owners);
        let at_most = self.applied.transactions.owners.len() + self.projected_transactions.len();
        if at_most >= limit && self.transactions(..).count() >= limit {
            return Err(transaction::Error::Limit { setting, limit }.into());
        }
        let new = Transaction::new(init, now_ms);
        Ok((Answer::Producer(new.producer), vec![set(owner, new)]))
    }

    /// Ends a transaction, and adds the event that commits or stages a member's offsets.
    fn end(
        &self,
        owner: &Owner,
        next: &mut Transaction,
        end: End,
        events: &mut Vec<Event>,
        at_ms: i64,
    ) -> Result<Answer, Error> {
        if end.outcome == Outcome::Abort {
            return Ok(next.end(&end, at_ms)?);
        }
        self.check_membership(owner)?;
        let answer = next.end(&end, at_ms)?;
        if let Some(offsets) = end.offsets {
            commit::check_all(self.view(&offsets.group), &offsets)?;
            let Commit {
                group,
                items: offsets,
                ..
            } = offsets;
            events.push(if next.phase == Phase::Staging {
                Change::Staged(end.producer.id, Staged::new(next.number, at_ms, offsets)).of(&group)
            } else {
                Event {
                    group,
                    change: event::Change::OffsetsCommitted { at_ms, offsets },
                }
            });
        }
        Ok(answer)
    }

    /// Refuses an [`Owner::Member`] whose member is not in its group or has left temporarily.
    pub(super) fn check_membership(&self, owner: &Owner) -> Result<(), Error> {
        let Owner::Member { group, member, .. } = owner else {
            return Ok(());
        };
        let record = match self.kind(group) {
            Some(Kind::Consumer(group)) => group.record(member),
            Some(Kind::Classic(_)) | None => None,
            Some(Kind::Share(_)) => return Err(Error::ShareGroup),
        };
        let present = record.filter(|record| !record.held.is_away);
        present.map(drop).ok_or(Error::UnknownMember)
    }

    /// Adds the aborts of the open transactions of the members that leave with `events`.
    pub(super) fn with_aborts(&self, mut events: Vec<Event>, now_ms: i64) -> Vec<Event> {
        let leaving = events
            .iter()
            .filter_map(|Event { group, change }| match change {
                event::Change::Consumer(change) if change.is_departure() => {
                    Some((group, change.member()))
                }
                _ => None,
            });
        let mut aborts = Vec::new();
        for (group, member) in leaving.collect_tree::<BTreeSet<_>>() {
            let lane = |lane| Owner::Member {
                group: Arc::clone(group),
                member: Arc::clone(member),
                lane,
            };
            for (owner, transaction) in self.transactions(lane(0)..=lane(u32::MAX)) {
                if transaction.phase == Phase::Ongoing {
                    let mut aborted = Transaction::clone(transaction);
                    aborted.abort(now_ms);
                    aborts.push(set(owner, aborted));
                }
            }
        }
        events.extend(aborts);
        events
    }

    fn stage_offsets(
        &self,
        id: ProducerId,
        number: u64,
        offsets: OffsetsToStage,
        now_ms: i64,
    ) -> Result<Verdict, Error> {
        let (group, items) = match offsets {
            OffsetsToStage::Native(offsets) => {
                commit::check_all(self.view(&offsets.group), &offsets)?;
                (offsets.group, offsets.items)
            }
            OffsetsToStage::Kafka(offsets) => {
                commit::check_kafka_producer(self.view(&offsets.group), &offsets)?;
                (offsets.group, offsets.items)
            }
        };
        if self.has_staging_ended(&group, id, number) {
            return Err(transaction::Error::NotEnlisted.into());
        }
        if self.view(&group).is_none() {
            self.check_room()?;
        }
        let mut events = Vec::from_iter(self.abort_of_earlier(&group, id, number, now_ms));
        events.push(Change::Staged(id, Staged::new(number, now_ms, items)).of(&group));
        Ok((Answer::Done, events))
    }

    fn end_in_group(&self, group: &Arc<str>, marker: Marker, now_ms: i64) -> Verdict {
        if self.has_staging_ended(group, marker.producer.id, marker.number) {
            return (Answer::Unchanged, Vec::new());
        }
        let abort = self.abort_of_earlier(group, marker.producer.id, marker.number, now_ms);
        let end = Change::StagingEnded(marker, now_ms).of(group);
        (Answer::Done, abort.into_iter().chain([end]).collect())
    }

    /// Drops the offsets of a transaction before this one whose marker a recovery has lost. They
    /// would share the outcome of this one.
    fn abort_of_earlier(
        &self,
        group: &Arc<str>,
        id: ProducerId,
        number: u64,
        now_ms: i64,
    ) -> Option<Event> {
        let mut applied = self.applied.transactions.staged(group);
        let mut staged = applied.find_map(|(by, stager, _)| (by == id).then_some(stager.number));
        for change in self.proposed_in(group) {
            match change {
                Change::Staged(by, added) if *by == id => staged = Some(added.number),
                Change::StagingEnded(marker, _) if marker.producer.id == id => staged = None,
                _ => {}
            }
        }
        let abort = Remnant::staged(id, staged.filter(|earlier| *earlier < number)?).abort();
        Some(Change::StagingEnded(abort, now_ms).of(group))
    }

    /// Whether the group has received the marker of this transaction or of a later one.
    fn has_staging_ended(&self, group: &Arc<str>, id: ProducerId, number: u64) -> bool {
        let applied = self
            .applied
            .transactions
            .stagers
            .get(&(Arc::clone(group), id));
        let ends_it = |change: &Change| match change {
            Change::StagingEnded(marker, _) => marker.producer.id == id && number <= marker.number,
            _ => false,
        };
        applied.is_some_and(|stager| number < stager.number) || self.proposed_in(group).any(ends_it)
    }

    /// The proposed changes of transactions that concern a group.
    pub(super) fn proposed_in(&self, group: &str) -> impl Iterator<Item = &Change> {
        let events = self.proposals.iter().flat_map(|proposal| &proposal.events);
        events.filter_map(move |event| match &event.change {
            event::Change::Transaction(change) if *event.group == *group => Some(change),
            _ => None,
        })
    }
}

pub(super) fn set(owner: &Owner, transaction: Transaction) -> Event {
    Change::Set(owner.clone(), Some(Arc::new(transaction))).of(owner.name())
}
