//! Queues in events and snapshots.

use std::ops::Range;
use std::sync::Arc;

use highwater_proto::internal::v1::partition_event::Event as WireEvent;
use highwater_proto::internal::v1::{self as wire, queue_run};
use highwater_proto::wire::{
    Pair, Wire, flat_partition, newtype, omit_default, or_default, records, variants,
};
use highwater_storage::Offset;

use super::dead_letters::Cause;
use super::deferred::{BLOCK_OFFSETS, Block};
use super::event_bytes::EventBytes;
use super::progress::{Courier, Queue, Step, Totals};
use super::run::{Holder, Key, Lock, RecordState, Status, count};
use super::settle::MAX_MESSAGE_BYTES;
use super::{Dropped, Event, Queues};

records! {
    Step as wire::QueueStep {
        group,
        version,
        next: next_offset with newtype,
        forgets_keys,
        changes: runs with runs,
        dead_letters with dead_letters,
        deferred,
        totals with omit_default,
        courier
    }
    Totals as wire::QueueTotals { accepted, rejected, exhausted, lost }
    Cause as wire::DeadLetterCause { deliveries, reason, timestamp_ms }
    Dropped as wire::DroppedQueue { generation, at_ms: timestamp_ms; ignoring group }
    Courier as wire::QueueCourier {
        producer: producer_id, sequence, offsets with offsets;
        (target): (topic_id, partition) with flat_partition
    }
}

variants! {
    Event as WireEvent {
        Controlled { control, at_ms: timestamp_ms } as wire::QueueControlled => QueueControlled;
        Stepped(step) => QueueStep;
        _ => "the event is not about a queue";
    } else "it holds an event of an unknown kind"
}

impl Queues {
    /// `None` if the partition has never had a queue.
    pub(crate) fn encode(&self) -> Option<wire::PartitionQueues> {
        let dropped =
            |(group, dropped): (&Arc<str>, &Dropped)| Pair::join(group.encode(), dropped.encode());
        let mark = |(offset, bytes): &(Offset, u64)| wire::EventMark {
            offset: offset.0,
            bytes: *bytes,
        };
        (!self.is_unused()).then(|| wire::PartitionQueues {
            queues: self.iter().map(encode_queue).collect(),
            dropped: self.dropped.iter().map(dropped).collect(),
            event_bytes: self.event_bytes.total,
            event_marks: self.event_bytes.marks.iter().map(mark).collect(),
        })
    }

    pub(crate) fn decode(stored: Option<wire::PartitionQueues>) -> Result<Self, String> {
        let Some(stored) = stored else {
            return Ok(Self::default());
        };
        let marks = stored.event_marks.iter();
        let marks: Vec<_> = marks
            .map(|mark| (Offset(mark.offset), mark.bytes))
            .collect();
        let total = stored.event_bytes;
        if !marks.is_sorted_by(|a, b| a.0 < b.0 && a.1 <= b.1)
            || marks.last().map_or(0, |(_, bytes)| *bytes) > total
            || total == 0
        {
            return Err("the bytes of its queues' events do not rise".to_owned());
        }
        let dropped: Vec<(Arc<str>, Dropped)> = Wire::decode(stored.dropped)?;
        let marks = Arc::new(marks);
        Ok(Self {
            by_group: (stored.queues.into_iter().map(decode_queue)).collect::<Result<_, _>>()?,
            dropped: dropped.into_iter().collect(),
            event_bytes: EventBytes { total, marks },
        })
    }
}

fn encode_queue((group, queue): (&Arc<str>, &Queue)) -> wire::StoredQueue {
    let runs = queue.unfinished();
    wire::StoredQueue {
        group: group.to_string(),
        generation: queue.generation,
        is_native: queue.is_native,
        version: queue.version,
        next_offset: queue.next.0,
        runs: (runs.map(|run| encode_run(&run.offsets, Some(&run.state)))).collect(),
        totals: Some(queue.totals.encode()),
        courier: queue.courier.encode(),
        dead_letters: (queue.dead_letters.iter())
            .map(|run| encode_dead_letters(&run.offsets, Some(&run.cause)))
            .collect(),
        initial_offset: queue.initial.0,
        deferred: queue.deferred.iter().map(|block| block.encode()).collect(),
    }
}

fn decode_queue(stored: wire::StoredQueue) -> Result<(Arc<str>, Queue), String> {
    let next = Offset(stored.next_offset);
    let mut queue = Queue::new(stored.generation, stored.is_native, stored.version, next);
    let mut end = Offset(0);
    for run in stored.runs {
        let (offsets, state) = decode_run(run)?;
        if offsets.start < end || offsets.end > next || state.is_none() {
            return Err(format!(
                "the runs of group {} are in no order",
                stored.group
            ));
        }
        end = offsets.end;
        queue.unfinished.set(offsets, state.as_ref());
    }
    let misplaced = |what| format!("the {what} of group {} are misplaced", stored.group);
    let mut end = Offset(0);
    for run in stored.dead_letters {
        let (offsets, cause) = decode_dead_letters(run)?;
        let cause = cause.filter(|_| offsets.start >= end && offsets.end <= next);
        let cause = cause.ok_or_else(|| misplaced("dead letters"))?;
        end = offsets.end;
        queue.dead_letters.insert(offsets, &cause);
    }
    for block in stored.deferred {
        let block = Block::decode(block)?;
        if block.end() > next {
            return Err(misplaced("delayed records"));
        }
        queue.deferred.set(block);
    }
    queue.initial = Offset(stored.initial_offset);
    queue.totals = or_default::decode(stored.totals)?;
    queue.courier = Wire::decode(stored.courier)?;
    Ok((stored.group.into(), queue))
}

fn encode_run(offsets: &Range<Offset>, state: Option<&RecordState>) -> wire::QueueRun {
    let status = match state.map(|state| &state.status) {
        None => Some(queue_run::Status::Done(true)),
        Some(Status::Available) => None,
        Some(Status::Locked(lock)) => Some(queue_run::Status::Locked(wire::QueueLock {
            member: lock.holder.member,
            in_session: lock.holder.in_session,
            grant: lock.grant,
        })),
        Some(Status::Waiting(due_ms)) => Some(queue_run::Status::WaitingUntilMs(*due_ms)),
        Some(Status::Paused(pause_ms)) => Some(queue_run::Status::PausedForMs(*pause_ms)),
        Some(Status::Dead(message)) => Some(queue_run::Status::Dead(message.to_string())),
    };
    wire::QueueRun {
        offset: offsets.start.0,
        length: count(offsets),
        deliveries: state.map_or(0, |state| state.deliveries),
        has_timed_out: state.is_some_and(|state| state.has_timed_out),
        key: state.and_then(|state| match state.key {
            Key::Unknown => None,
            Key::Null => Some(queue_run::Key::Keyless(true)),
            Key::Hash(hash) => Some(queue_run::Key::KeyHash(hash)),
        }),
        status,
    }
}

fn decode_run(run: wire::QueueRun) -> Result<(Range<Offset>, Option<RecordState>), String> {
    let key = match run.key {
        None => Key::Unknown,
        Some(queue_run::Key::Keyless(_)) => Key::Null,
        Some(queue_run::Key::KeyHash(hash)) => Key::Hash(hash),
    };
    let is_lawful = run.length == 1 || (run.length > 1 && !matches!(key, Key::Hash(_)));
    let end = run.offset.checked_add(run.length).filter(|_| is_lawful);
    let end = end.ok_or_else(|| format!("a run of a queue has {} records", run.length))?;
    let status = match run.status {
        Some(queue_run::Status::Done(_)) => None,
        None => Some(Status::Available),
        Some(queue_run::Status::Locked(lock)) => Some(Status::Locked(Lock {
            holder: Holder {
                member: lock.member,
                in_session: lock.in_session,
            },
            grant: lock.grant,
        })),
        Some(queue_run::Status::WaitingUntilMs(due_ms)) => Some(Status::Waiting(due_ms)),
        Some(queue_run::Status::PausedForMs(pause_ms)) => Some(Status::Paused(pause_ms)),
        Some(queue_run::Status::Dead(message)) if message.len() > MAX_MESSAGE_BYTES => {
            return Err(format!(
                "a dead record's message has {} bytes",
                message.len()
            ));
        }
        Some(queue_run::Status::Dead(message)) => Some(Status::Dead(message.into())),
    };
    let state = status.map(|status| RecordState {
        deliveries: run.deliveries,
        has_timed_out: run.has_timed_out,
        key,
        status,
    });
    Ok((Offset(run.offset)..Offset(end), state))
}

fn encode_dead_letters(offsets: &Range<Offset>, cause: Option<&Cause>) -> wire::DeadLetterRun {
    wire::DeadLetterRun {
        offset: offsets.start.0,
        length: count(offsets),
        cause: cause.map(Cause::encode),
    }
}

fn decode_dead_letters(run: wire::DeadLetterRun) -> Result<(Range<Offset>, Option<Cause>), String> {
    let end = run
        .offset
        .checked_add(run.length)
        .filter(|_| run.length > 0);
    let end = end.ok_or_else(|| format!("a run of dead letters has {} records", run.length))?;
    let reason_bytes = run.cause.as_ref().map_or(0, |it| it.reason.len());
    if reason_bytes > MAX_MESSAGE_BYTES {
        return Err(format!("a dead letter's reason has {reason_bytes} bytes"));
    }
    let cause = Wire::decode(run.cause)?;
    Ok((Offset(run.offset)..Offset(end), cause))
}

impl Wire<wire::DeferredBlock> for Block {
    #[expect(clippy::cast_possible_truncation, reason = "the bits are cut in two")]
    fn encode(&self) -> wire::DeferredBlock {
        wire::DeferredBlock {
            offset: self.start.0,
            low_bits: self.bits as u64,
            high_bits: (self.bits >> u64::BITS) as u64,
            due_ms: self.due_ms,
        }
    }

    fn decode(block: wire::DeferredBlock) -> Result<Self, String> {
        let offset = block.offset;
        if !offset.is_multiple_of(BLOCK_OFFSETS) || offset.checked_add(BLOCK_OFFSETS).is_none() {
            return Err(format!("a block of delayed records begins at {offset}"));
        }
        Ok(Self {
            start: Offset(offset),
            bits: u128::from(block.high_bits) << u64::BITS | u128::from(block.low_bits),
            due_ms: block.due_ms,
        })
    }
}

/// A field adapter for a list of offsets.
mod offsets {
    use super::Offset;

    pub(super) fn encode(offsets: &[Offset]) -> Vec<u64> {
        offsets.iter().map(|offset| offset.0).collect()
    }

    pub(super) fn decode(offsets: Vec<u64>) -> Result<Vec<Offset>, String> {
        Ok(offsets.into_iter().map(Offset).collect())
    }
}

/// A field adapter for the new states of records. `None` means that they are done.
mod runs {
    use super::{Offset, Range, RecordState, decode_run, encode_run, wire};

    type Run = (Range<Offset>, Option<RecordState>);

    pub(super) fn encode(runs: &[Run]) -> Vec<wire::QueueRun> {
        let encode = |(offsets, state): &Run| encode_run(offsets, state.as_ref());
        runs.iter().map(encode).collect()
    }

    pub(super) fn decode(runs: Vec<wire::QueueRun>) -> Result<Vec<Run>, String> {
        runs.into_iter().map(decode_run).collect()
    }
}

/// A field adapter for the changes of dead letters. `None` means that they are removed.
mod dead_letters {
    use super::{Cause, Offset, Range, decode_dead_letters, encode_dead_letters, wire};

    type Run = (Range<Offset>, Option<Cause>);

    pub(super) fn encode(runs: &[Run]) -> Vec<wire::DeadLetterRun> {
        let encode = |(offsets, cause): &Run| encode_dead_letters(offsets, cause.as_ref());
        runs.iter().map(encode).collect()
    }

    pub(super) fn decode(runs: Vec<wire::DeadLetterRun>) -> Result<Vec<Run>, String> {
        runs.into_iter().map(decode_dead_letters).collect()
    }
}
