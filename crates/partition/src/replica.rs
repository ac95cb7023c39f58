//! The shell around a partition's rules that a shard runs.

use std::sync::Arc;

use bytes::Bytes;
use highwater_consensus::machine::{
    CommittedEntry, Decision, InvalidEntry, Machine, NewEntry, Refusal, Role, Timestamp,
};
use highwater_storage::{Offset, RaftIndex};

use super::error::Error;
use super::machine::{Command, Limits, PartitionMachine, Response};
use super::point_state::PointState;
use super::producer_budget::{ProducerBudget, Reservation};
use super::shared::{PartitionRole, PartitionShared};
use super::state::{BadSnapshot, State};

/// A partition's machine and what its readers see: decides with the configuration in force, and
/// publishes.
#[derive(Debug)]
pub struct PartitionReplica {
    machine: PartitionMachine,
    shared: Arc<PartitionShared>,
    producers: Reservation,
    /// The records below are trimmed, whatever the applied state says.
    stored_from: Offset,
}

impl PartitionReplica {
    /// The replica whose applied state is `snapshot`. Readers see that state at once. Its
    /// producers count towards `budget` for as long as it exists.
    ///
    /// # Errors
    /// [`BadSnapshot`] when no known version wrote the snapshot.
    pub fn new(
        snapshot: &[u8],
        limits: Limits,
        budget: Arc<ProducerBudget>,
        shared: Arc<PartitionShared>,
    ) -> Result<Self, BadSnapshot> {
        let machine = PartitionMachine::new(snapshot, limits)?;
        shared.set_first_loss_epoch(machine.state().losses.epoch());
        let mut replica = Self {
            machine,
            shared,
            producers: Reservation::new(budget),
            stored_from: Offset(0),
        };
        replica.publish();
        Ok(replica)
    }

    /// What readers see.
    pub fn shared(&self) -> &Arc<PartitionShared> {
        &self.shared
    }
}

impl Machine for PartitionReplica {
    type Command = Command;
    type Response = Response;
    type Error = Error;
    type Heard = ();

    fn batch_bytes(command: &Command) -> Option<usize> {
        match command {
            Command::Produce { batch, .. } | Command::ProduceAt { batch, .. } => Some(batch.len()),
            _ => None,
        }
    }

    fn decide(
        &self,
        command: Command,
        _next_index: RaftIndex,
        now: Timestamp,
        (): &mut (),
    ) -> Result<Decision<Response>, Error> {
        let written_in = match &command {
            Command::RecordObject(object) => Some(object.name.term),
            Command::ReplaceObject(replacement) => Some(replacement.object.name.term),
            Command::NoteErasureChecked(checked) => Some(checked.term),
            _ => None,
        };
        if let Some(term) = written_in
            && self.shared.role() != (PartitionRole::Serving { term })
        {
            return Err(Refusal::NotLeader { leader: None }.into());
        }
        if let (Command::Capture, PartitionRole::Serving { term }) = (&command, self.shared.role())
        {
            let state = PointState::of(self.machine.state(), term, self.stored_from);
            let (response, after) = (Response::Captured(Box::new(state)), None);
            return Ok(Decision::Answer { response, after });
        }
        let (config, limits) = (self.shared.config(), self.producers.limits());
        self.machine.decide(&config, &limits, command, now)
    }

    fn may_be_stale(outcome: Result<&Response, &Error>) -> bool {
        let Err(error) = outcome else {
            return matches!(outcome, Ok(Response::LogEndsElsewhere));
        };
        match error {
            // Callers give up on these, or send again under another producer id.
            Error::OutOfOrderSequence { .. }
            | Error::UnknownProducerId { .. }
            | Error::TransactionOpen { .. }
            | Error::TooManyAborted { .. }
            | Error::TooManyQueues
            | Error::SkipsElsewhere { .. }
            | Error::OffsetOutOfRange { .. } => true,
            // A later leader may have stored the batch, and would answer its retry as a duplicate.
            Error::MessageTooLarge { .. } | Error::InvalidTimestamp { .. } => true,
            // These hold whatever a later leader adds.
            Error::DuplicateSequence { .. }
            | Error::InvalidProducerEpoch { .. }
            | Error::TransactionEnded { .. }
            | Error::MissingKey { .. }
            | Error::TooManySkipped { .. }
            | Error::Malformed { .. } => false,
            // Callers try again after these.
            Error::TooManyProducers(_)
            | Error::Unverified { .. }
            | Error::QueueChanged
            | Error::Refused(_) => false,
        }
    }

    fn proposed(&mut self, index: RaftIndex, entry: &NewEntry) {
        self.machine.proposed(index, entry);
        self.shared.set_log_end(self.machine.log_end());
    }

    fn retract(&mut self, from: RaftIndex) {
        self.machine.retract(from);
        self.shared.set_log_end(self.machine.log_end());
    }

    fn apply(&mut self, entry: &CommittedEntry) -> Result<(), InvalidEntry> {
        self.machine.apply(entry)
    }

    fn apply_lost(
        &mut self,
        index: RaftIndex,
        base_offset: Offset,
        offset_count: u32,
    ) -> Result<(), InvalidEntry> {
        self.machine.apply_lost(index, base_offset, offset_count)
    }

    fn snapshot(&self) -> Bytes {
        self.machine.snapshot()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), String> {
        self.machine.restore(snapshot)
    }

    fn next_offset(&self) -> Option<Offset> {
        Some(self.machine.state().next_offset)
    }

    fn check(&self) -> Result<(), String> {
        self.machine.state().check()
    }

    fn log_start(&self) -> Offset {
        self.machine.state().log_start
    }

    fn offloaded(&self) -> Offset {
        self.machine.state().remote.end()
    }

    fn offloaded_in(&self, snapshot: &[u8]) -> Offset {
        State::decode(snapshot).map_or(Offset(0), |state| state.remote.end())
    }

    fn evicted_below(&self) -> Offset {
        self.shared.evicted_below()
    }

    /// Only a trim takes a log's start beyond the chunks that its state knows.
    fn log_opened(&mut self, log_start: Offset) {
        if self.machine.state().remote.is_eviction(log_start) {
            self.shared.set_evicted_below(log_start);
        } else {
            self.stored_from = log_start;
        }
    }

    fn stopped_short(&mut self) {
        self.shared.set_short();
    }

    fn role_changed(&mut self, role: Role) {
        // Readers load the role first. A new leader's applied state must be visible when they see
        // it serving; otherwise, after a restart, they would find the log of the last checkpoint.
        self.publish();
        self.shared.set_role(role);
    }

    fn has_readers(&self) -> bool {
        self.shared.has_readers()
    }

    fn publish(&mut self) {
        let state = self.machine.state();
        self.shared.set_log_end(self.machine.log_end());
        self.shared.share(state);
        self.shared.set_producer_count(state.producer_count());
        self.producers.set(state.producer_count());
        let log_start = state.log_start.max(self.stored_from).min(state.next_offset);
        let stable = state.last_stable_offset().max(log_start);
        self.shared.publish(log_start, stable, state.next_offset);
        self.shared.share_queues(&state.queues);
    }
}

#[cfg(test)]
mod tests {
    use highwater_storage::Term;

    use super::*;
    use crate::testing::{config, produce, stamp};
    use crate::{NoRoom, ProducerCount, ProducerLimit};
    use highwater_topic::TopicConfig;

    const NOW: Timestamp = Timestamp(5);

    fn replica() -> PartitionReplica {
        replica_within(&Arc::default())
    }

    fn replica_within(budget: &Arc<ProducerBudget>) -> PartitionReplica {
        let shared = Arc::new(PartitionShared::new(Arc::new(config()), Arc::default()));
        PartitionReplica::new(&[], Limits::default(), Arc::clone(budget), shared).unwrap()
    }

    fn propose(replica: &mut PartitionReplica, index: u64, records: u32) -> CommittedEntry {
        let index = RaftIndex(index);
        let base_offset = replica.machine.log_end();
        let decision = replica
            .decide(produce(None, records), index, NOW, &mut ())
            .unwrap();
        let Decision::Propose { mut entries, .. } = decision else {
            panic!("not proposed: {decision:?}");
        };
        let entry = entries.remove(0);
        replica.proposed(index, &entry);
        CommittedEntry {
            index,
            term: Term(1),
            kind: entry.kind,
            base_offset,
            data: entry.data,
        }
    }

    #[test]
    fn readers_see_what_is_applied_once_it_is_published() {
        let mut replica = replica();
        let shared = Arc::clone(replica.shared());
        let first = propose(&mut replica, 1, 3);
        propose(&mut replica, 2, 2);
        assert_eq!(
            (shared.high_watermark(), shared.log_end()),
            (Offset(0), Offset(5))
        );
        replica.apply(&first).unwrap();
        assert_eq!(shared.high_watermark(), Offset(0));
        replica.publish();
        assert_eq!(
            (shared.high_watermark(), shared.log_end()),
            (Offset(3), Offset(5))
        );
        replica.retract(RaftIndex(2));
        replica.role_changed(Role::Follower {
            term: Term(2),
            leader: None,
        });
        assert_eq!(
            (shared.high_watermark(), shared.log_end()),
            (Offset(3), Offset(3))
        );
        assert_eq!(
            shared.role(),
            PartitionRole::Following {
                term: Term(2),
                leader: None
            }
        );
    }

    #[test]
    fn readers_who_hear_that_a_leader_serves_see_all_that_it_applied() {
        let mut replica = replica();
        let shared = Arc::clone(replica.shared());
        let entry = propose(&mut replica, 1, 3);
        replica.apply(&entry).unwrap();
        replica.role_changed(Role::Leader {
            term: Term(2),
            serving: true,
        });
        assert_eq!(shared.role(), PartitionRole::Serving { term: Term(2) });
        assert_eq!(shared.high_watermark(), Offset(3));
    }

    #[test]
    fn a_restored_replica_shows_its_snapshot_at_once() {
        let mut replica = replica();
        let entry = propose(&mut replica, 1, 3);
        replica.apply(&entry).unwrap();
        let shared = Arc::new(PartitionShared::new(Arc::new(config()), Arc::default()));
        let limits = Limits::default();
        let restored = PartitionReplica::new(
            &replica.snapshot(),
            limits,
            Arc::default(),
            Arc::clone(&shared),
        );
        assert_eq!(shared.high_watermark(), Offset(3));
        assert_eq!(restored.unwrap().snapshot(), replica.snapshot());
    }

    #[test]
    fn readers_see_where_a_copied_log_starts_before_the_trim_is_applied() {
        let (mut leader, mut follower) = (replica(), replica());
        let entry = propose(&mut leader, 1, 3);
        leader.apply(&entry).unwrap();
        follower.restore(&leader.snapshot()).unwrap();
        follower.log_opened(Offset(2));
        follower.publish();
        assert_eq!(follower.shared().log_start(), Offset(2));
        assert_eq!(follower.snapshot(), leader.snapshot());
    }

    /// Stores the first batch of a producer.
    fn admit(replica: &mut PartitionReplica, id: i64) -> Result<(), Error> {
        let index = RaftIndex(1);
        let decision = replica.decide(produce(stamp(id, 0, 0), 1), index, NOW, &mut ())?;
        let Decision::Propose { entries, .. } = decision else {
            panic!("not proposed: {decision:?}");
        };
        for entry in entries {
            let committed = CommittedEntry {
                index,
                term: Term(1),
                kind: entry.kind,
                base_offset: replica.machine.log_end(),
                data: entry.data,
            };
            replica.apply(&committed).unwrap();
        }
        replica.publish();
        Ok(())
    }

    fn counts(count: ProducerCount) -> (usize, usize) {
        (count.remembered, count.evicted)
    }

    #[test]
    fn floods_of_producers_leave_each_partition_its_share_and_the_broker_bounded() {
        let budget = Arc::new(ProducerBudget::new(100, 8));
        let mut replicas = [(); 4].map(|()| replica_within(&budget));
        let no_room = NoRoom {
            remembered: ProducerLimit::Share(2),
            evicted: Some(ProducerLimit::Share(10)),
        };
        let held = replicas.each_mut().map(|replica| {
            let refusal = (1..1_000).find_map(|id| admit(replica, id).err());
            assert_eq!(refusal, Some(Error::TooManyProducers(no_room)));
            counts(replica.shared().producer_count())
        });
        assert_eq!(held, [(8, 40), (2, 10), (2, 10), (2, 10)]);
        assert_eq!(counts(budget.held()), (14, 70));

        let [first, mut second, ..] = replicas;
        let shared = Arc::clone(second.shared());
        assert_eq!(
            shared.producer_refusal(&budget.limits()),
            None,
            "a follower"
        );
        second.role_changed(Role::Leader {
            term: Term(1),
            serving: true,
        });
        assert_eq!(shared.producer_refusal(&budget.limits()), Some(no_room));
        drop(first);
        assert_eq!(counts(budget.held()), (6, 30));
        assert_eq!(shared.producer_refusal(&budget.limits()), None);
        assert_eq!(admit(&mut second, 1_000), Ok(()));
    }

    #[test]
    fn a_follower_holds_what_its_leader_admitted_and_counts_towards_its_broker() {
        let mut leader = replica();
        for id in 1..=5 {
            admit(&mut leader, id).unwrap();
        }
        let budget = Arc::new(ProducerBudget::new(100, 4));
        let (mut follower, mut other) = (replica_within(&budget), replica_within(&budget));
        follower.restore(&leader.snapshot()).unwrap();
        follower.publish();
        assert_eq!(counts(budget.held()), (5, 0));
        for id in 1..=3 {
            admit(&mut other, id).unwrap();
        }
        assert_eq!(counts(other.shared().producer_count()), (2, 1));
    }

    #[test]
    fn a_new_configuration_rules_the_next_decision() {
        let mut replica = replica();
        propose(&mut replica, 1, 1);
        let strict = TopicConfig {
            max_message_bytes: 1,
            ..config()
        };
        replica.shared().set_config(Arc::new(strict));
        let refused = replica.decide(produce(None, 1), RaftIndex(2), NOW, &mut ());
        assert!(matches!(refused, Err(Error::MessageTooLarge { .. })));
    }
}
