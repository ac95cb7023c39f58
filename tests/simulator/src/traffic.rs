//! What the simulated clients do: produce, read, trim.

use std::ops::Range;
use std::sync::Arc;

use highwater_consensus::machine::Refusal;
use highwater_consensus::{GroupId, Members, Outcome, ReplicaId};
use highwater_coordinator as coordinator;
use highwater_machines::{self as replica, GroupMachine};
use highwater_partition::{self as partition, PartitionRole, ReadError, Response};
use highwater_proto::ProducerId;
use highwater_proto::loss::Losses;
use highwater_storage::{Error as StorageError, Offset};

use super::attempt::Attempt;
use super::bug::Bug;
use super::durable;
use super::ledger::BatchNumber;
use super::plan::{NodeId, is_plain};
use super::producer::{AttemptId, Producer};
use super::schedule::MS;
use super::violation::{Check, Checked, broken};
use super::world::{Event, World};

/// How long a client waits for an answer, in microseconds.
pub(super) const PATIENCE: u64 = 1_500 * MS;
/// How long a client waits before it tries again, in microseconds.
const BACK_OFF: u64 = 60 * MS;
/// The percentage of acknowledgements for which the disks are checked for the batch.
const DISKS_ASKED_PERCENT: u64 = 4;
/// What a read fetches at most, in bytes.
const FETCH_BYTES: u64 = 8 << 10;

/// What a client hears of an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Told {
    /// It is done.
    Done,
    /// It certainly was not done: another replica leads, perhaps this one.
    NotLeader(Option<ReplicaId>),
    /// It certainly was not done, for now.
    Refused,
    /// The outcome is unknown.
    Unknown,
}

impl World {
    /// Producers for each group, half of them idempotent, and readers.
    pub(super) fn add_clients(&mut self) {
        let groups: Vec<_> = self.plan.groups.iter().map(|group| group.group).collect();
        for group in groups {
            for _ in 0..self.plan.producers_per_group {
                let number = self.producers.len();
                let id = self
                    .clients
                    .percent(75)
                    .then(|| ProducerId(1000 + number as i64));
                let target = NodeId(self.clients.place(self.plan.nodes));
                self.producers.push(Producer::new(group, id, target));
                self.schedule.after(10 * MS, Event::Produce(number));
            }
        }
        for _ in 0..self.plan.readers {
            self.schedule.after(20 * MS, Event::Read);
        }
        if self.plan.trims {
            self.schedule.after(500 * MS, Event::Trim);
        }
    }

    /// A producer makes a batch, if it may have one more on its way, and sends what is to be sent.
    pub(super) fn produce(&mut self, number: usize) {
        if self.calm_since.is_none() {
            if !self.is_resting(self.producers[number].group) {
                self.make_batch(number);
            }
            let pause = self.clients.within(MS..=self.plan.think_time);
            self.schedule.after(pause, Event::Produce(number));
        }
        self.send_batches(number);
    }

    pub(super) fn make_batch(&mut self, number: usize) {
        let now = self.now();
        let producer = &mut self.producers[number];
        if !producer.may_send() {
            return;
        }
        self.next_batch += 1;
        let batch_number = BatchNumber(self.next_batch);
        let (batch, header) = producer.make(batch_number, &mut self.clients, &self.plan, now);
        let (group, records) = (producer.group, header.record_count);
        let floor = self
            .ledger
            .send(batch_number, group, batch.clone(), records, now);
        producer.push(batch_number, batch, header, floor);
    }

    /// Lets a producer send again what failed, within so many microseconds.
    fn plan_resend(&mut self, number: usize, within: u64) {
        if !std::mem::replace(&mut self.producers[number].is_resend_planned, true) {
            let pause = self.clients.within(MS..=within);
            self.schedule.after(pause, Event::Resend(number));
        }
    }

    /// Sends what waits to be sent, in order.
    pub(super) fn send_batches(&mut self, number: usize) {
        let now = self.now();
        let producer = &mut self.producers[number];
        producer.is_resend_planned = false;
        let (group, target, arrival) = (producer.group, producer.target, producer.last_arrival);
        let mut arrival = arrival.max(now.plus(self.clients.within(30..=MS)));
        for pending in producer.unsent() {
            self.next_attempt += 1;
            pending.attempt = Some(self.next_attempt);
            let attempt = Attempt::Produce {
                producer: number,
                group,
                number: pending.number,
                batch: pending.batch.clone(),
                header: pending.header,
                floor: pending.floor,
                is_given_up: false,
            };
            self.attempts.insert(self.next_attempt, attempt);
            arrival = arrival.plus(1);
            self.trace.note(
                now,
                format_args!(
                    "producer {number} sends batch {} as {} to {target}",
                    pending.number.0, self.next_attempt
                ),
            );
            let request = Event::Request(target, self.next_attempt);
            self.schedule.at(arrival, request);
            self.schedule
                .after(PATIENCE, Event::Timeout(self.next_attempt));
        }
        producer.last_arrival = arrival;
    }

    /// A request arrives at a broker.
    pub(super) fn request(&mut self, id: NodeId, attempt: AttemptId) {
        let Some(asked) = self.attempts.get(&attempt) else {
            return;
        };
        let group = asked.group();
        match &mut self.nodes[id.0].process {
            Some(process) => {
                let (command, bytes) = asked.command(self.schedule.now());
                process.command(group, command, bytes, attempt);
                self.plan_turn(id);
            }
            // The broker is down: the client soon gets an error.
            None => self.schedule.after(MS, Event::Hear(attempt, Told::Unknown)),
        }
    }

    /// A broker answered a request.
    pub(super) fn answered(
        &mut self,
        id: NodeId,
        attempt: AttemptId,
        outcome: Outcome<GroupMachine>,
    ) -> Checked {
        let Some(asked) = self.attempts.get(&attempt).cloned() else {
            return Ok(());
        };
        if let Attempt::Step(_) = asked {
            self.note(format_args!("{id} answers {asked}: {outcome:?}"));
            self.attempts.remove(&attempt);
            self.actors.answered(attempt, outcome);
            return Ok(());
        }
        let told = match &outcome {
            Ok(_) => Told::Done,
            Err(error) => told_of(error, &asked)?,
        };
        self.note(format_args!("{id} answers {attempt}: {outcome:?}"));
        if let Some(committer) = &mut self.committer {
            committer.answered(&asked, &outcome)?;
        }
        if let Attempt::Produce {
            number,
            group,
            floor,
            producer,
            ..
        } = asked
        {
            if let Ok(replica::Response::Partition(Response::Produced { base_offset, .. })) =
                outcome
            {
                self.ledger.ack(number, base_offset.0, floor)?;
                self.check_durable(id, group, number, base_offset)?;
            }
            let is_refused = matches!(told, Told::NotLeader(_) | Told::Refused);
            if is_refused && !self.producers[producer].is_idempotent() {
                self.ledger.refuse(number)?;
            }
        }
        let back = self.clients.within(30..=MS);
        self.schedule.after(back, Event::Hear(attempt, told));
        Ok(())
    }

    /// Asks the disks whether a majority holds what was just acknowledged.
    fn check_durable(
        &mut self,
        leader: NodeId,
        group: GroupId,
        number: BatchNumber,
        offset: Offset,
    ) -> Checked {
        if !self.clients.percent(DISKS_ASKED_PERCENT) {
            return Ok(());
        }
        let process = self.nodes[leader.0].process.as_ref();
        let Some(status) = process.and_then(|process| process.shard.status(group)) else {
            return Ok(());
        };
        let members = status.members;
        // Entries committed together with a membership change were committed by the old members.
        let before = process.and_then(|process| process.before_turn(group));
        let (before, applied) = before.cloned().unwrap_or((members.clone(), status.applied));
        let is_durable = |holders: &[ReplicaId]| {
            durable::is_majority(&members, holders) || durable::is_majority(&before, holders)
        };
        let mut asked: Vec<_> = [&members.voters, &members.outgoing, &before.voters]
            .into_iter()
            .flatten()
            .copied()
            .collect();
        asked.sort_unstable();
        asked.dedup();
        let batch = self.ledger.batch(number);
        let mut holders = Vec::new();
        for replica in asked {
            if is_durable(&holders) {
                return Ok(());
            }
            let Some(node) = self.node_of(replica) else {
                continue;
            };
            let image = self.nodes[node.0].disk.durable_image();
            // What damage takes afterwards was durable.
            if self.damaged.contains(&replica)
                || durable::holds(image, &self.plan.storage, replica, offset, &batch)
            {
                holders.push(replica);
            }
        }
        // A retry may be answered during a change, of a batch that the old members have committed.
        let is_earlier = || {
            let hosted = process.and_then(|process| process.hosted().get(&group));
            let read = hosted.and_then(|it| self.log_of(it).read(offset, offset.plus(1), 1).ok());
            let index = read.and_then(|read| Some(read.frames.first()?.index));
            index.is_some_and(|index| index <= applied)
        };
        let old = Members::of_voters(members.outgoing.clone());
        let was_durable = !old.voters.is_empty() && durable::is_majority(&old, &holders);
        if is_durable(&holders) || (was_durable && is_earlier()) {
            return Ok(());
        }
        broken(
            Check::AckIsDurable,
            format!(
                "batch {} of group {} was acknowledged at {offset} and is durable on {holders:?} \
                 of {members:?} only",
                number.0, group.0
            ),
        )
    }

    /// A client hears of its attempt, unless it gave it up.
    pub(super) fn hear(&mut self, attempt: AttemptId, told: Told) {
        let asked = self.attempts.remove(&attempt);
        if matches!(
            asked,
            Some(Attempt::Commit { .. } | Attempt::Committed { .. })
        ) {
            self.hear_committer(attempt, told);
            return;
        }
        let Some(Attempt::Produce {
            producer: number,
            number: batch,
            is_given_up: false,
            ..
        }) = asked
        else {
            return;
        };
        let other = NodeId(self.clients.place(self.plan.nodes));
        let target = match told {
            Told::Done | Told::Refused => None,
            Told::NotLeader(leader) => leader
                .and_then(|leader| self.node_of(leader))
                .or(Some(other)),
            Told::Unknown => Some(other),
        };
        let producer = &mut self.producers[number];
        producer.target = target.unwrap_or(producer.target);
        producer.give_up(attempt);
        if told == Told::Done || !producer.is_idempotent() {
            producer.finish(batch);
        } else {
            self.plan_resend(number, BACK_OFF);
        }
    }

    /// A client waits no longer. What the broker does with the request is still looked at.
    pub(super) fn time_out(&mut self, attempt: AttemptId) {
        self.hear_committer(attempt, Told::Unknown);
        let Some(Attempt::Produce {
            producer: number,
            number: batch,
            is_given_up,
            ..
        }) = self.attempts.get_mut(&attempt)
        else {
            return;
        };
        *is_given_up = true;
        let (number, batch) = (*number, *batch);
        let other = NodeId(self.clients.place(self.plan.nodes));
        let producer = &mut self.producers[number];
        producer.give_up(attempt);
        producer.target = other;
        if producer.is_idempotent() {
            self.plan_resend(number, 2 * MS);
        } else {
            producer.finish(batch);
        }
    }

    /// A reader fetches from some replica, below what that shows as its high watermark.
    pub(super) fn read(&mut self) -> Checked {
        if self.calm_since.is_none() {
            let pause = self.clients.within(MS..=100 * MS);
            self.schedule.after(pause, Event::Read);
        }
        let id = NodeId(self.clients.place(self.plan.nodes));
        let at = self.clients.next();
        let node = &self.nodes[id.0];
        let Some(process) = node
            .process
            .as_ref()
            .filter(|_| self.now() >= node.paused_until)
        else {
            return Ok(());
        };
        let hosted = process.hosted().iter();
        let hosted: Vec<_> = hosted.filter(|(group, _)| is_plain(**group)).collect();
        if hosted.is_empty() {
            return Ok(());
        }
        let (group, hosted) = hosted[self.clients.place(hosted.len())];
        let (group, hosted, log) = (*group, hosted.clone(), self.log_of(hosted));
        let (shared, reader, replica) = (&hosted.shared, &hosted.reader, &hosted.replica);
        let (start, high) = (shared.log_start().0, shared.high_watermark().0);
        let upto = match self.bug {
            Some(Bug::ReadToLogEnd) => shared.log_end().0,
            _ => high,
        };
        if start > high {
            return broken(
                Check::MarksOnlyGrow,
                format!("replica {} shows log start {start} above {high}", replica.0),
            );
        }
        let from = offset_to_read(at, start..upto, &shared.losses());
        let is_excused = node.is_excused;
        match log.read(Offset(from), Offset(upto), FETCH_BYTES) {
            Ok(read) => {
                let count = read.frames.len();
                if count == 0 && from < upto {
                    let detail = format!("group {} has nothing at {from}, below {upto}", group.0);
                    return broken(Check::NoAckedLoss, detail);
                }
                self.ledger.read(group, &read.frames, reader)?;
                self.count_tiered_read(&log, &hosted, Offset(from));
                self.note(format_args!(
                    "{id} group {} read from {from}: {count}",
                    group.0
                ));
                Ok(())
            }
            Err(_) if is_excused => Ok(()),
            Err(ReadError::Tier(error)) if self.may_fail(group, &error) => Ok(()),
            Err(ReadError::Local(StorageError::Damaged { .. }))
                if self.damaged.contains(replica) =>
            {
                let group = group.0;
                self.note(format_args!("{id} group {group} is damaged at {from}"));
                Ok(())
            }
            Err(error) => broken(
                Check::NoAckedLoss,
                format!(
                    "{id} group {} cannot read {from}, below {upto}: {error}",
                    group.0
                ),
            ),
        }
    }

    /// A client trims a group, mostly no further than every replica has applied; where it is
    /// further, replicas that are behind copy the log.
    pub(super) fn trim(&mut self) {
        if self.calm_since.is_some() {
            return;
        }
        let pause = self.clients.within(200 * MS..=3_000 * MS);
        self.schedule.after(pause, Event::Trim);
        let plan = &self.plan.groups[self.clients.place(self.plan.groups.len())];
        let group = plan.group;
        let replicas = self.placed.iter().filter(|placed| placed.group == group);
        let waits_for_all = self.clients.percent(60);
        let (mut lowest, mut leader) = (u64::MAX, None);
        let mut losses = Arc::<Losses>::default();
        for placed in replicas {
            let process = self.nodes[placed.node.0].process.as_ref();
            let hosted = process.and_then(|process| process.hosted().get(&group));
            let shared = hosted.map(|hosted| &hosted.shared);
            let leads =
                shared.is_some_and(|shared| matches!(shared.role(), PartitionRole::Serving { .. }));
            if leads || waits_for_all {
                lowest = lowest.min(shared.map_or(0, |shared| shared.high_watermark().0));
            }
            if leads {
                leader = Some(placed.node);
                losses = shared.map_or(losses, |shared| shared.losses());
            }
        }
        let Some(leader) = leader.filter(|_| (1..u64::MAX).contains(&lowest)) else {
            return;
        };
        let records = self.clients.within(0..=losses.records_in(0..lowest));
        let to = Offset(losses.after(0, records).min(lowest));
        self.ageing.trim_asked(group, to);
        self.next_attempt += 1;
        self.note(format_args!("group {} is to be trimmed to {to}", group.0));
        self.attempts
            .insert(self.next_attempt, Attempt::Trim { group, to });
        self.schedule
            .after(MS, Event::Request(leader, self.next_attempt));
    }
}

/// The offset that a random number chooses among `offsets` and their end. Nearly all offsets of a
/// recovered partition are skipped, so every other choice avoids them.
fn offset_to_read(random: u64, offsets: Range<u64>, losses: &Losses) -> u64 {
    if random.is_multiple_of(2) {
        return offsets.start + random % (offsets.end - offsets.start + 1);
    }
    let records = losses.records_in(offsets.clone());
    let offset = losses.after(offsets.start, random % (records + 1));
    offset.min(offsets.end)
}

/// What a client makes of a refusal.
fn told_of(error: &replica::Error, asked: &Attempt) -> Checked<Told> {
    let refusal = match error {
        replica::Error::Refused(refusal)
        | replica::Error::Partition(partition::Error::Refused(refusal))
        | replica::Error::Coordinator(coordinator::Error::Refused(refusal)) => refusal,
        // A batch before it was refused or is on its way to another broker.
        replica::Error::Partition(
            partition::Error::OutOfOrderSequence { .. }
            | partition::Error::UnknownProducerId { .. },
        ) => return Ok(Told::Refused),
        // A long-delayed request: the batch was acknowledged, and its producer has moved on.
        replica::Error::Partition(partition::Error::DuplicateSequence { .. })
            if asked.is_given_up() =>
        {
            return Ok(Told::Unknown);
        }
        replica::Error::Partition(partition::Error::OffsetOutOfRange { .. })
            if matches!(asked, Attempt::Trim { .. }) =>
        {
            return Ok(Told::Refused);
        }
        other => {
            return broken(Check::ExpectedErrors, format!("{other:?} to {asked}"));
        }
    };
    Ok(match refusal {
        Refusal::Indefinite => Told::Unknown,
        Refusal::NotLeader { leader } => Told::NotLeader(*leader),
        // Where a replica failed, another leads.
        Refusal::UnknownGroup | Refusal::Failed { .. } => Told::NotLeader(None),
        _ => Told::Refused,
    })
}
