//! A partition's machine with one queue, and a leader that takes its steps.

use std::ops::Range;
use std::time::Duration;

use highwater_consensus::machine::{CommittedEntry, Decision, Timestamp};
use highwater_proto::batch::{BatchBuilder, Compression, Header, NewRecord, Record, Records};
use highwater_proto::queue::{Action, Confirmation, Control, Start};
use highwater_proto::v1::QueueState;
use highwater_proto::{PartitionIndex, ProducerId, Sequence, TopicId, TopicIdPartition};
use highwater_storage::{Offset, RaftIndex, Term};
use highwater_topic::ShareConfig;

use crate::queue::*;
use crate::{Command, Error, Limits, PartitionMachine, ProducerBudget, Response, TrimTo, testing};

pub(super) const GROUP: &str = "mail";

/// A record's key, its timestamp counted from now, and its header `due`.
pub(super) type Sent<'a> = (Option<&'a str>, i64, Option<&'a str>);

pub(super) struct Bench {
    pub(super) machine: PartitionMachine,
    pub(super) config: ShareConfig,
    pub(super) deadlines: Deadlines,
    pub(super) ends_batches: bool,
    pub(super) is_clock_trusted: bool,
    pub(super) has_safe_defaults: bool,
    pub(super) max_entries: u64,
    pub(super) now_ms: i64,
    /// What the last take has said.
    pub(super) runs_alone: bool,
    index: RaftIndex,
    /// Each batch, with its records unless it is offered by its header.
    batches: Vec<(Range<Offset>, Option<Vec<Record>>)>,
}

pub(super) fn acknowledge(offsets: Range<u64>, verdict: Verdict) -> Acknowledgement {
    Acknowledgement {
        offsets: Offset(offsets.start)..Offset(offsets.end),
        grant: None,
        verdict,
    }
}

impl Bench {
    pub(super) fn new(configure: impl FnOnce(&mut ShareConfig)) -> Self {
        let mut bench = Self {
            machine: PartitionMachine::new(&[], Limits::default()).unwrap(),
            config: ShareConfig::default(),
            deadlines: Deadlines::default(),
            ends_batches: false,
            is_clock_trusted: true,
            has_safe_defaults: true,
            max_entries: u64::MAX,
            now_ms: 0,
            runs_alone: false,
            index: RaftIndex(0),
            batches: Vec::new(),
        };
        configure(&mut bench.config);
        bench.control(1, Action::Open(Start::EARLIEST));
        bench
    }

    /// Decides, and returns the entry that is then in flight.
    pub(super) fn propose(
        &mut self,
        command: Command,
    ) -> Result<(Option<CommittedEntry>, Response), Error> {
        let (limits, now) = (ProducerBudget::default().limits(), Timestamp(self.now_ms));
        let mut config = testing::config();
        config.max_message_bytes = u64::MAX;
        let (entry, response) = match self.machine.decide(&config, &limits, command, now)? {
            Decision::Answer { response, .. } => return Ok((None, response)),
            Decision::Propose {
                mut entries,
                response,
            } => (entries.remove(0), response),
        };
        self.index = self.index.next();
        let base_offset = self.machine.log_end();
        self.machine.proposed(self.index, &entry);
        let entry = CommittedEntry {
            index: self.index,
            term: Term(1),
            kind: entry.kind,
            base_offset,
            data: entry.data,
        };
        Ok((Some(entry), response))
    }

    pub(super) fn execute(&mut self, command: Command) -> Response {
        let (entry, response) = self.propose(command).unwrap();
        entry.inspect(|entry| self.machine.apply(entry).unwrap());
        response
    }

    pub(super) fn control(&mut self, generation: u64, action: Action) -> u64 {
        self.confirm(generation, action).generation
    }

    pub(super) fn confirm(&mut self, generation: u64, action: Action) -> Confirmation {
        let control = Control {
            group: GROUP.into(),
            generation,
            is_native: false,
            action,
        };
        match self.execute(Command::ControlQueue(control)) {
            Response::QueueControlled(confirmation) => confirmation,
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn end(&self) -> Offset {
        self.machine.state().next_offset
    }

    /// Appends a batch of records without keys.
    pub(super) fn produce_many(&mut self, count: u32) {
        if count <= 20 {
            return self.produce(&vec![(None, 0, None); count as usize]);
        }
        self.batches
            .push((self.end()..self.end().plus(count), None));
        self.execute(testing::produce(None, count));
    }

    pub(super) fn produce(&mut self, sent: &[Sent<'_>]) {
        let (mut batch, base) = (BatchBuilder::new(), self.end());
        for (key, _, due) in sent {
            let headers = Vec::from_iter(due.map(|due| Header::new("due", due)));
            let record = NewRecord {
                key: key.map(str::as_bytes),
                headers: &headers,
                ..NewRecord::default()
            };
            batch.append(&record).unwrap();
        }
        let count = batch.record_count();
        let records = Records::open(batch.finish(Compression::None, None).unwrap(), usize::MAX);
        let placed = |(record, (_, from_now_ms, _)): (Result<Record, _>, &Sent<'_>)| {
            let mut record: Record = record.unwrap();
            record.offset.0 += base.0;
            record.timestamp_ms = self.now_ms.saturating_add(*from_now_ms);
            record
        };
        let records = records.unwrap().zip(sent).map(placed).collect();
        self.batches.push((base..base.plus(count), Some(records)));
        self.execute(testing::produce(None, count));
    }

    /// Takes a record out, as compaction does.
    pub(super) fn remove(&mut self, offset: u64) {
        for records in self.batches.iter_mut().filter_map(|it| it.1.as_mut()) {
            records.retain(|record| record.offset.0 != offset);
        }
    }

    pub(super) fn trim(&mut self, to: u64) {
        let to = TrimTo::Offset(Offset(to));
        self.execute(Command::Trim { to });
    }

    pub(super) fn queue(&self) -> &Queue {
        self.machine.state().queues.get(GROUP).unwrap()
    }

    pub(super) fn state(&self) -> QueueState {
        let (queues, moment) = (&self.machine.state().queues, self.moment());
        queues.describe(
            self.queue(),
            &self.config,
            (
                moment.end.0.saturating_sub(self.queue().next().0),
                moment.now_ms,
            ),
            false,
            self.max_entries,
        )
    }

    fn moment(&self) -> Moment {
        Moment {
            end: self.end(),
            now_ms: self.is_clock_trusted.then_some(self.now_ms),
            at: Duration::from_millis(self.now_ms.unsigned_abs()),
            has_safe_defaults: self.has_safe_defaults,
            max_entries: self.max_entries,
        }
    }

    pub(super) fn draft<T>(&mut self, work: impl FnOnce(&mut Draft<'_>) -> T) -> (T, Option<Step>) {
        let (queues, moment, group) = (&self.machine.state().queues, self.moment(), GROUP.into());
        let mut draft =
            Draft::new(queues, &group, &self.config, moment, &mut self.deadlines).unwrap();
        draft.expire();
        (work(&mut draft), draft.finish())
    }

    pub(super) fn commit(&mut self, step: Step) {
        let grant = step.grant();
        self.execute(Command::StepQueue(Box::new(step)));
        let until = self.moment().at + Duration::from_millis(self.config.lock_ms.into());
        self.deadlines.applied(grant, &self.queue().clone(), until);
    }

    pub(super) fn step<T>(&mut self, work: impl FnOnce(&mut Draft<'_>) -> T) -> T {
        let (outcome, step) = self.draft(work);
        step.into_iter().for_each(|step| self.commit(step));
        outcome
    }

    pub(super) fn pass_ms(&mut self, time_ms: i64) {
        self.now_ms += time_ms;
        self.step(|_| {});
    }

    pub(super) fn settle(
        &mut self,
        holder: Holder,
        offsets: Range<u64>,
        verdict: Verdict,
    ) -> Option<Unsettled> {
        let failed = self.step(|draft| draft.settle(holder, &[acknowledge(offsets, verdict)]));
        failed.first().map(|(_, why)| *why)
    }

    /// The step that a take makes, and what it grants.
    pub(super) fn draft_take(
        &mut self,
        holder: Holder,
        records: u64,
    ) -> (Vec<Granted>, Option<Step>) {
        let offer = |(offsets, records): &(Range<Offset>, Option<Vec<Record>>)| Offer {
            offsets: offsets.clone(),
            records: match records {
                None => vec![Offered::unopened(offsets.clone())],
                Some(all) => all
                    .iter()
                    .map(|it| Offered::of(it, 1, &self.config))
                    .collect(),
            },
            batch_bytes: 1,
        };
        let offers = Vec::from_iter(self.batches.iter().map(offer));
        let mut demand = Demand {
            records,
            bytes: u64::MAX,
            is_empty: true,
            is_of_batches: true,
            ends_batches: self.ends_batches,
        };
        let (take, step) = self.draft(|draft| {
            let mut take = Take::new(holder);
            draft.end_waits();
            while let Some(from) = draft.wanted(&take).filter(|_| !demand.is_met()) {
                let offer = offers.iter().find(|it| it.offsets.contains(&from));
                draft.serve(&mut take, &mut demand, offer.unwrap());
            }
            take
        });
        self.runs_alone = take.runs_alone;
        (take.granted, step)
    }

    /// What is granted, as `FIRST-LASTxDELIVERIES`.
    pub(super) fn take(&mut self, holder: Holder, records: u64) -> String {
        let (granted, step) = self.draft_take(holder, records);
        step.into_iter().for_each(|step| self.commit(step));
        let show = |it: &Granted| match (it.offsets.start.0, it.offsets.end.0 - 1) {
            (first, last) if first == last => format!("{first}x{}", it.deliveries),
            (first, last) => format!("{first}-{last}x{}", it.deliveries),
        };
        Vec::from_iter(granted.iter().map(show)).join(" ")
    }

    /// Has all dead records copied.
    pub(super) fn post_dead_letters(&mut self) {
        let before = self.queue().courier().cloned();
        let courier = Courier {
            producer: ProducerId(7),
            target: TopicIdPartition {
                topic: TopicId::from_slice(&[1; 16]).unwrap(),
                index: PartitionIndex(0),
            },
            sequence: before.as_ref().map_or(Sequence(0), |it| it.sequence),
            offsets: self.queue().dead().collect(),
        };
        self.step(|draft| draft.address(before.as_ref(), courier.clone()));
        self.step(|draft| draft.posted(&courier));
    }
}
