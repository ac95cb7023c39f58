//! The life cycle of a log entry: it is proposed, then applied or retracted. In between, its effect
//! is *projected* onto a copy of its groups, so that later decisions take it into account.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use highwater_consensus::machine::{CommittedEntry, EntryKind, InvalidEntry, NewEntry};
use highwater_proto::{CollectTree as _, ProducerId};
use highwater_storage::{Offset, RaftIndex, Term};

use super::{CoordinatorMachine, Projected, Proposal, growth_bytes};
use crate::event::{Change, Event};
use crate::group::{Group, Kind};
use crate::transaction::table::{self, Change as TransactionChange};
use crate::transaction::{Owner, PublishedTransactions};
use crate::wire;

impl CoordinatorMachine {
    /// See [`Machine::proposed`](highwater_consensus::machine::Machine::proposed).
    pub fn proposed(&mut self, index: RaftIndex, entry: &NewEntry) {
        let events = wire::decode(&entry.data).expect("decide proposes events of this version");
        self.project(index, &events);
        self.proposals.push_back(Proposal {
            index,
            events,
            growth_bytes: growth_bytes(entry),
        });
    }

    /// The groups whose membership the last proposal changes.
    pub(crate) fn last_proposed_groups(&self) -> BTreeSet<&Arc<str>> {
        let events = self
            .proposals
            .back()
            .into_iter()
            .flat_map(|last| &last.events);
        let events = events.filter(|event| event.change.affects_membership());
        events.map(|event| &event.group).collect_tree()
    }

    /// The owners whose transaction the last proposal completes.
    pub(crate) fn last_completed_owners(&self) -> impl Iterator<Item = &Owner> {
        let events = self
            .proposals
            .back()
            .into_iter()
            .flat_map(|last| &last.events);
        events.filter_map(|event| event.change.idle_owner())
    }

    fn project(&mut self, index: RaftIndex, events: &[Event]) {
        for event in events {
            if let Change::Transaction(change) = &event.change {
                if let TransactionChange::Set(owner, new) = change {
                    let old = match self.projected_transactions.remove(owner) {
                        Some((old, _)) => old,
                        None => self.applied.transactions.owners.get(owner).cloned(),
                    };
                    self.projected_transactions
                        .insert(owner.clone(), (table::updated(old, new.as_ref()), index));
                }
                continue;
            }
            let is_new = self.shared(&event.group).is_none();
            if !event.change.affects_membership() && !is_new {
                continue;
            }
            let shared = self.shared(&event.group).cloned();
            let projected = self
                .projected
                .entry(Arc::clone(&event.group))
                .or_insert(Projected {
                    group: shared,
                    last: index,
                });
            projected.last = index;
            match &event.change {
                Change::Removed => projected.group = None,
                Change::OffsetsCommitted { at_ms, .. } => {
                    projected
                        .group
                        .get_or_insert_with(|| Arc::new(Group::new(*at_ms)));
                }
                // Only `apply` knows whether the group is deleted with its last offsets. Until then
                // it counts as an empty group.
                Change::OffsetsExpired { .. } | Change::OffsetsRemoved(_) => {}
                change => {
                    let at_ms = change.timestamp_ms().unwrap_or(0);
                    let group = projected
                        .group
                        .get_or_insert_with(|| Arc::new(Group::new(at_ms)));
                    Arc::make_mut(group)
                        .apply(change)
                        .expect("decide proposes valid events");
                }
            }
        }
    }

    /// See [`Machine::retract`](highwater_consensus::machine::Machine::retract).
    pub fn retract(&mut self, from: RaftIndex) {
        let before = self.proposals.len();
        while self
            .proposals
            .pop_back_if(|proposal| proposal.index >= from)
            .is_some()
        {}
        if self.proposals.len() == before {
            return;
        }
        self.projected.clear();
        self.projected_transactions.clear();
        let proposals = std::mem::take(&mut self.proposals);
        for proposal in &proposals {
            self.project(proposal.index, &proposal.events);
        }
        self.proposals = proposals;
    }

    /// What must follow the applied entries in a log that may have lost its end.
    pub(crate) fn entries_after_loss(&self) -> Vec<Bytes> {
        let mut entries = self.retire_producers();
        entries.extend(self.give_up_resets());
        entries
    }

    /// The state after `entries`, for a log that may have lost those that followed them: open
    /// transactions are aborted, their producers fenced, and pending resets of queues given up.
    /// `repair_id` is given if this log has lost entries itself, and not only a participant's.
    ///
    /// # Errors
    /// [`InvalidEntry`] if an entry cannot be applied.
    pub fn snapshot_after_lost_entries(
        mut self,
        entries: impl Iterator<Item = CommittedEntry>,
        repair_id: Option<u32>,
    ) -> Result<Bytes, InvalidEntry> {
        if let Some(repair_id) = repair_id {
            self.applied.repair_id = repair_id;
        }
        for entry in entries {
            self.apply(&entry)?;
        }
        for data in self.entries_after_loss() {
            self.apply(&CommittedEntry {
                index: RaftIndex(0),
                term: Term(0),
                kind: EntryKind::Events,
                base_offset: Offset(0),
                data,
            })?;
        }
        Ok(self.snapshot())
    }

    /// The transactions after `entries`, up to the first that cannot be applied.
    pub fn transactions_after(
        mut self,
        mut entries: impl Iterator<Item = CommittedEntry>,
    ) -> PublishedTransactions {
        drop(entries.try_for_each(|entry| self.apply(&entry).map(drop)));
        let transactions = PublishedTransactions::default();
        transactions.publish_all(&self.applied.transactions);
        transactions
    }

    /// The owner of each producer id after `entries`, up to the first that cannot be applied.
    pub fn owners_after(
        mut self,
        mut entries: impl Iterator<Item = CommittedEntry>,
    ) -> Vec<(ProducerId, Owner)> {
        drop(entries.try_for_each(|entry| self.apply(&entry).map(drop)));
        let owners = self.applied.transactions.owners.into_iter();
        let named = owners.map(|(owner, it)| (it.last_writer().id, owner));
        named.collect()
    }

    /// See [`Machine::apply`](highwater_consensus::machine::Machine::apply).
    /// Returns the events.
    ///
    /// # Errors
    /// [`InvalidEntry`] if no correct coordinator of a known version could have written the entry.
    /// The state is unusable afterwards.
    pub(crate) fn apply(&mut self, entry: &CommittedEntry) -> Result<Vec<Event>, InvalidEntry> {
        let invalid = |reason| InvalidEntry {
            index: entry.index,
            reason,
        };
        if entry.kind != EntryKind::Events {
            return Err(invalid("a coordinator's log holds no records".to_owned()));
        }
        let events = wire::decode(&entry.data).map_err(invalid)?;
        for event in &events {
            self.applied.apply(event).map_err(invalid)?;
            let timestamp_ms = event.change.timestamp_ms().unwrap_or(self.latest_ms);
            self.latest_ms = self.latest_ms.max(timestamp_ms);
        }
        while self
            .proposals
            .pop_front_if(|proposal| proposal.index <= entry.index)
            .is_some()
        {}
        self.projected_transactions
            .retain(|_, (_, last)| *last > entry.index);
        for Event { group, .. } in &events {
            let is_through = |projected: &Projected| projected.last <= entry.index;
            if self.projected.get(group).is_some_and(is_through) {
                let projected = self.projected.remove(group);
                debug_assert!(
                    self.is_as_projected(group, projected),
                    "live state is not what the log says"
                );
            }
        }
        Ok(events)
    }

    /// Whether a group's applied membership equals the projected one. An empty group may have been
    /// deleted with its last offsets.
    fn is_as_projected(&self, group: &str, projected: Option<Projected>) -> bool {
        let decided = projected.and_then(|projected| projected.group);
        let applied = self.applied.get(group).map(|entry| &entry.group);
        match (decided, applied) {
            (Some(decided), Some(applied)) => {
                let is_equal = match decided.kind {
                    Kind::Consumer(_) | Kind::Share(_) => decided == *applied,
                    // If it was deleted before these members joined, it has lost its epoch.
                    Kind::Classic(_) => decided.kind == applied.kind,
                };
                is_equal || decided.is_empty()
            }
            (decided, applied) => {
                decided.is_none_or(|group| group.is_empty())
                    && applied.is_none_or(|group| group.is_empty())
            }
        }
    }
}
