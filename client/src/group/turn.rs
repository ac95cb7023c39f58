//! A member's work between two records: assignment changes and periodic commits.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Instant;

use highwater_proto::Offset;

use super::commit::{self, ended, nothing_else};
use super::membership::Owned;
use super::start_lookup::StartLookup;
use super::task::Event;
use super::{Commits, GroupConsumer, GroupPartition, Progress, Rebalance};
use crate::{ConsumedRecord, Error, StartOffset};

/// A member's next action.
#[derive(Debug)]
pub(super) enum Turn {
    /// A record to process.
    Received(ConsumedRecord),
    /// The time for the next commit has come.
    CommitIsDue,
    /// A commit has ended.
    CommitEnded,
    /// These partitions are revoked. They are paused, and the listener was notified.
    Revoked(Vec<Owned>),
    /// These are not this member's any more.
    Lost(Vec<Owned>),
}

impl GroupConsumer {
    /// Waits for the next action. `wants` selects the partitions to receive records from. Dropping
    /// the future loses nothing.
    pub(super) async fn turn(
        &mut self,
        wants: impl Fn(&Arc<str>, u32) -> bool,
    ) -> Result<Turn, Error> {
        std::future::poll_fn(|context| self.poll_turn(context, &wants)).await
    }

    pub(super) fn poll_turn(
        &mut self,
        context: &mut Context<'_>,
        wants: &impl Fn(&Arc<str>, u32) -> bool,
    ) -> Poll<Result<Turn, Error>> {
        if let Some(turn) = ready!(self.poll_events(context))? {
            return Poll::Ready(Ok(turn));
        }
        let due = self.next_commit();
        if due.is_some_and(|due| due <= Instant::now()) {
            return Poll::Ready(Ok(Turn::CommitIsDue));
        }
        let ended = pin!(ended(&mut self.committing)).poll(context);
        if let Poll::Ready(ended) = ended {
            if let Err(error) = self.note(ended) {
                tracing::warn!(%error, "a commit failed; its records may be delivered again");
            }
            return Poll::Ready(Ok(Turn::CommitEnded));
        }
        if let Poll::Ready(record) = self.consumer.poll_record(context, wants) {
            return Poll::Ready(record.map(Turn::Received));
        }
        let Some(due) = due else {
            return Poll::Pending;
        };
        // A new timer belongs to the runtime that polls, whichever that is.
        self.commit_timer.set(tokio::time::sleep_until(due.into()));
        ready!(self.commit_timer.as_mut().poll(context));
        Poll::Ready(Ok(Turn::CommitIsDue))
    }

    /// Handles the task's events in order, until one needs the caller or none is left.
    fn poll_events(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Turn>, Error>> {
        if self.presence.is_finished() {
            // The member ended with its runtime; other members own the fetched records.
            return Poll::Ready(Err(Error::Closed));
        }
        self.shared.news.register(context.waker());
        loop {
            if let Some(lookup) = self.pending_lookup() {
                let taken = ready!(lookup.poll(context))?;
                self.take(taken);
            }
            let Some(event) = self.shared.next_event() else {
                return Poll::Ready(Ok(None));
            };
            if let Some(turn) = self.handle(event)? {
                return Poll::Ready(Ok(Some(turn)));
            }
        }
    }

    pub(super) fn pending_lookup(&mut self) -> Option<&mut StartLookup> {
        self.start_lookup
            .as_mut()
            .filter(|lookup| !lookup.waiting.is_empty())
    }

    fn handle(&mut self, event: Event) -> Result<Option<Turn>, Error> {
        match event {
            Event::Taken(taken) => {
                match &mut self.start_lookup {
                    Some(lookup) => lookup
                        .waiting
                        .extend(taken.into_iter().map(|(owned, _)| owned)),
                    None => self.take(taken),
                }
                Ok(None)
            }
            Event::Leaving(leaving) => {
                let named = leaving.iter().map(GroupPartition::from).collect();
                self.tell(&Rebalance::Revoked(named));
                for owned in &leaving {
                    self.consumer.stop(&owned.topic, owned.partition);
                }
                self.leaving.extend(leaving.iter().cloned());
                Ok(Some(Turn::Revoked(leaving)))
            }
            Event::Lost(lost) => {
                if let Some(state) = &mut self.exactly_once {
                    state.producer = None;
                }
                self.leaving.clear();
                self.departing.clear();
                self.release(&lost);
                let removed = Err(commit::removed());
                self.requested.take().1.answer(&removed);
                if !lost.is_empty() {
                    let named = lost.iter().map(GroupPartition::from).collect();
                    self.tell(&Rebalance::Lost(named));
                }
                Ok(Some(Turn::Lost(lost)))
            }
            Event::Standbys(_) => Ok(None),
            Event::Failed(error) => Err(error),
        }
    }

    /// Starts reading these additional partitions.
    fn take(&mut self, taken: Vec<(Owned, StartOffset)>) {
        let mut assigned = Vec::new();
        for (owned, start) in taken {
            // It may have been lost or revoked meanwhile.
            if !self.shared.membership().keeps(owned.key()) {
                continue;
            }
            self.consumer
                .add(&owned.topic, owned.topic_id, owned.partition, start);
            assigned.push(GroupPartition::from(&owned));
            let (committed, is_chosen) = match start {
                _ if self.start_lookup.is_some() => (None, true),
                StartOffset::Offset(offset) => (Some(offset), false),
                StartOffset::Earliest => (None, false),
                StartOffset::Latest | StartOffset::Timestamp(_) => (None, true),
            };
            let progress = Progress {
                owned,
                committed,
                is_chosen,
            };
            let owned = &progress.owned;
            self.processed.forget(&owned.topic, owned.partition);
            self.owned.insert(owned.key(), progress);
        }
        self.tell(&Rebalance::Assigned(assigned));
    }

    /// Releases the revoked partitions for which `is_done` holds, after a final background commit
    /// of the listener's offsets and, with automatic commits, of processed records.
    pub(super) fn depart(
        &mut self,
        is_done: impl Fn(&Owned) -> bool,
        unfinished: impl Fn(&Owned) -> Option<Offset>,
    ) {
        let has_something = !(self.leaving.is_empty() && self.requested.is_empty());
        // Departing partitions without a commit in flight are about to be reported as lost, along
        // with all others.
        let is_waiting = self.committing.is_some() || !self.departing.is_empty();
        if !has_something || is_waiting {
            return;
        }
        let departing: Vec<_> = self
            .leaving
            .extract_if(.., |owned| is_done(owned))
            .collect();
        let has_begun = self.start_last_commit(|owned| departing.contains(owned), unfinished);
        self.departing = departing;
        if !has_begun {
            self.part();
        }
    }

    /// Starts to commit the listener's offsets and, with automatic commits, the processed records
    /// of departing partitions. Returns whether there is anything to commit.
    fn start_last_commit(
        &mut self,
        goes: impl Fn(&Owned) -> bool,
        unfinished: impl Fn(&Owned) -> Option<Offset>,
    ) -> bool {
        let (mut offsets, asking) = self.requested.take();
        if self.auto_commit.is_some() {
            let mut processed = self.uncommitted(unfinished);
            // The listener's offsets take precedence.
            let is_named = |owned: &Owned| offsets.iter().any(|(named, _)| named == owned);
            processed.retain(|(owned, _)| goes(owned) && !is_named(owned));
            offsets.extend(processed);
        }
        self.asking = asking;
        if offsets.is_empty() {
            self.asking.answer(&Ok(()));
            return false;
        }
        self.start_commit(offsets);
        true
    }

    /// Releases the departing partitions.
    pub(super) fn part(&mut self) {
        let departing = std::mem::take(&mut self.departing);
        if departing.is_empty() {
            return;
        }
        self.release(&departing);
        self.shared.membership().let_go(&departing);
        self.shared.wants_heartbeat.notify_one();
    }

    fn release(&mut self, partitions: &[Owned]) {
        for owned in partitions {
            self.note_release(owned);
            self.consumer.release(&owned.topic, owned.partition);
            self.processed.forget(&owned.topic, owned.partition);
            self.owned.remove(&owned.key());
        }
    }

    fn tell(&mut self, rebalance: &Rebalance) {
        let Some(listener) = &mut self.listener else {
            return;
        };
        let mut commits = Commits {
            consumer: &self.consumer,
            owned: &self.owned,
            requested: &mut self.requested,
        };
        listener(rebalance, &mut commits);
    }

    /// Notifies the listener and makes a final commit.
    pub(super) async fn give_up_all(&mut self) -> Result<(), Error> {
        if let Err(error) = self.settle().await {
            tracing::debug!(%error, "an earlier commit failed");
        }
        let mut was_removed = false;
        // Do not revoke partitions that are already lost, or take those that were never announced
        // to the listener.
        while let Some(event) = self.shared.next_event() {
            was_removed |= matches!(event, Event::Lost(_)) && !self.owned.is_empty();
            if matches!(event, Event::Leaving(_) | Event::Lost(_)) {
                self.handle(event)?;
            }
        }
        let owned = self.owned.values().map(|progress| &progress.owned);
        let is_told =
            |owned: &Owned| self.leaving.contains(owned) || self.departing.contains(owned);
        let untold = owned.filter(|owned| !is_told(owned));
        let untold: Vec<_> = untold.map(GroupPartition::from).collect();
        if !untold.is_empty() {
            self.tell(&Rebalance::Revoked(untold));
        }
        self.start_last_commit(|_| true, nothing_else);
        self.settle().await?;
        match was_removed {
            true => Err(commit::removed()),
            false => Ok(()),
        }
    }
}
