//! A partition with `write.caching`, its producer, and the promises that survive a power loss.
//!
//! Acknowledged batches may go with the page cache. But no offset is given twice, and a batch that
//! any voter still holds is never lost. A batch's timestamp is its name.

use std::collections::{BTreeMap, BTreeSet};

use highwater_consensus::{GroupId, Outcome};
use highwater_machines::{self as replica, Command, GroupMachine};
use highwater_partition::{self as partition, FirstSequence, PartitionRole, Response};
use highwater_proto::batch::{BatchBuilder, BatchHeader, NewRecord};
use highwater_storage::{FrameKind, LogReader, Offset, Term};

use super::chance::Chance;
use super::counts::Counter;
use super::plan::NodeId;
use super::process::Hosted;
use super::producer::AttemptId;
use super::schedule::MS;
use super::violation::{Check, Checked, broken};
use super::world::{Event, World};

/// The partition that is cached.
pub(super) const CACHED_GROUP: GroupId = GroupId(6);
/// Longest pause between two batches, in microseconds.
const THINK_TIME: u64 = 100 * MS;

/// Batches by their offsets.
type Batches = BTreeMap<Offset, AttemptId>;

/// See the module's documentation.
#[derive(Debug)]
pub(super) struct Caching {
    chance: Chance,
    /// Batches without an answer, each with whether the trouble was over when it was sent.
    sent: BTreeMap<AttemptId, bool>,
    acked: Batches,
    /// The offsets of acknowledged batches that a voter held at its start: they are durable.
    durable: BTreeSet<Offset>,
    /// Whether a batch from after the trouble was acknowledged.
    is_done: bool,
    newest_term: Term,
}

impl Caching {
    pub(super) fn new(chance: Chance) -> Self {
        Self {
            chance,
            sent: BTreeMap::new(),
            acked: Batches::new(),
            durable: BTreeSet::new(),
            is_done: false,
            newest_term: Term(0),
        }
    }

    /// Takes an answer, if it is for a batch of this producer.
    pub(super) fn answered(&mut self, id: AttemptId, outcome: &Outcome<GroupMachine>) -> Checked {
        let Some(was_calm) = self.sent.remove(&id) else {
            return Ok(());
        };
        let Ok(replica::Response::Partition(Response::Produced { base_offset, .. })) = outcome
        else {
            return Ok(());
        };
        self.is_done |= was_calm;
        match self.acked.insert(*base_offset, id) {
            None => Ok(()),
            Some(first) => broken(
                Check::OffsetGivenOnce,
                format!("batches {first} and {id} were acknowledged at offset {base_offset}"),
            ),
        }
    }

    /// The offsets of the acknowledged batches that a replica holds.
    fn held_by(&self, hosted: &Hosted) -> Checked<BTreeSet<Offset>> {
        let mut held = batches(&hosted.reader)?;
        held.retain(|offset, id| self.acked.get(offset) == Some(id));
        Ok(held.into_keys().collect())
    }
}

impl World {
    /// Hands a batch to a replica that may take it, and plans the next.
    pub(super) fn produce_cached(&mut self) {
        if self.plan.cached.is_none() || self.caching.is_done {
            return;
        }
        let pause = self.caching.chance.within(MS..=THINK_TIME);
        self.schedule.after(pause, Event::ProduceCached);
        let mut takers = self.cached_replicas();
        takers.retain(|(node, hosted)| {
            let is_led = matches!(
                hosted.shared.role(),
                PartitionRole::Following {
                    leader: Some(_),
                    ..
                }
            );
            !is_led && !self.is_paused(*node)
        });
        let Some((node, _)) = takers.get(self.caching.chance.place(takers.len())) else {
            return;
        };
        self.next_attempt += 1;
        let id = self.next_attempt;
        self.caching.sent.insert(id, self.calm_since.is_some());
        let bytes = self.caching.chance.place(1000);
        if let Some(process) = &mut self.nodes[node.0].process {
            process.command(CACHED_GROUP, produce(id, bytes), bytes, id);
        }
        self.plan_turn(*node);
    }

    /// Notes what the replica on a broker holds at its start.
    pub(super) fn note_cached_start(&mut self, id: NodeId) -> Checked {
        for (_, hosted) in self.cached_voters().iter().filter(|(node, _)| *node == id) {
            let held = self.caching.held_by(hosted)?;
            self.caching.durable.extend(held);
        }
        Ok(())
    }

    /// The newest leader holds every acknowledged batch that is durable, or that a voter holds.
    pub(super) fn check_cached_leader(&mut self, id: NodeId, term: Term) -> Checked {
        if term < self.caching.newest_term {
            return Ok(());
        }
        self.caching.newest_term = term;
        let (mut left, mut its) = (self.caching.durable.clone(), BTreeSet::new());
        for (node, hosted) in self.cached_voters() {
            let held = self.caching.held_by(&hosted)?;
            match node == id {
                true => its = held,
                false => left.extend(held),
            }
        }
        match left.difference(&its).next() {
            None => Ok(()),
            Some(offset) => broken(
                Check::MostCompleteWins,
                format!("{id} leads term {term} without offset {offset}, which is left elsewhere"),
            ),
        }
    }

    /// What has not come back yet.
    pub(super) fn missing_in_cache(&self) -> Option<String> {
        let waits = self.plan.cached.is_some() && !self.caching.is_done;
        waits.then(|| "the cached partition acknowledges nothing".to_owned())
    }

    /// At the end, all replicas hold the same batches, and none at the offset of another.
    pub(super) fn check_cached(&mut self) -> Checked {
        let mut logs = BTreeSet::new();
        for (_, hosted) in self.cached_voters() {
            logs.insert(batches(&hosted.reader)?);
        }
        let Some(log) = logs.pop_first() else {
            return Ok(());
        };
        if !logs.is_empty() {
            return broken(Check::ReplicasAgree, "the cached replicas differ");
        }
        for (offset, id) in &self.caching.acked {
            match log.get(offset) {
                Some(found) if found == id => {}
                Some(found) => {
                    let detail = format!("batch {found} has offset {offset}, that of batch {id}");
                    return broken(Check::OffsetGivenOnce, detail);
                }
                None if self.caching.durable.contains(offset) => {
                    let detail = format!("offset {offset} was on a disk, and is gone");
                    return broken(Check::MostCompleteWins, detail);
                }
                None => self.counts.add(Counter::LostCachedBatches, 1),
            }
        }
        Ok(())
    }

    fn cached_replicas(&self) -> Vec<(NodeId, Hosted)> {
        let hosted = self.nodes.iter().filter_map(|node| {
            let hosted = node.process.as_ref()?.hosted().get(&CACHED_GROUP)?;
            Some((node.id, hosted.clone()))
        });
        hosted.collect()
    }

    /// Those that take themselves for voters.
    fn cached_voters(&self) -> Vec<(NodeId, Hosted)> {
        let mut replicas = self.cached_replicas();
        replicas.retain(|(node, hosted)| {
            let process = self.nodes[node.0].process.as_ref();
            let status = process.and_then(|process| process.shard.status(CACHED_GROUP));
            status.is_some_and(|status| {
                let members = status.members;
                let mut voters = members.voters.iter().chain(&members.outgoing);
                voters.any(|id| *id == hosted.replica)
            })
        });
        replicas
    }
}

fn produce(id: AttemptId, value_bytes: usize) -> Command {
    let value = vec![b'c'; value_bytes];
    let record = NewRecord {
        timestamp_ms: id.cast_signed(),
        value: Some(&value),
        ..NewRecord::default()
    };
    let mut builder = BatchBuilder::new();
    builder.append(&record).expect("the record is small");
    let batch = builder.finish(Default::default(), None);
    let batch = batch.expect("the batch has a record");
    Command::Partition(partition::Command::Produce {
        header: BatchHeader::parse(&batch).expect("it was just built"),
        batch,
        first_sequence: FirstSequence::Zero,
        transaction: None,
    })
}

/// All batches of a log, committed or not.
fn batches(reader: &LogReader) -> Checked<Batches> {
    let mut found = Batches::new();
    for segment in reader.segments() {
        let mut next = segment.base_offset;
        while next < segment.next_offset {
            let frames = match reader.read(next, segment.next_offset, u64::MAX) {
                Ok(read) if !read.frames.is_empty() => read.frames,
                other => {
                    let detail = format!("log {} at offset {next}: {other:?}", reader.id());
                    return broken(Check::LogsComeBack, detail);
                }
            };
            for frame in frames {
                next = frame.next_offset();
                if frame.kind == FrameKind::Batch {
                    found.insert(frame.base_offset, frame.max_timestamp_ms.cast_unsigned());
                }
            }
        }
    }
    Ok(found)
}
