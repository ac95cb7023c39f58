//! The snapshots and events of the state machines, which come from the disk and from leaders.
//!
//! The parts of an input are a snapshot and the entries that follow it. A partition's leader then
//! works on its `queues`.

mod commands;
mod queues;
mod workers;

use std::sync::Arc;

use bytes::Bytes;
use highwater_consensus::machine::{CommittedEntry, EntryKind, Machine};
use highwater_controller::ControllerMachine;
use highwater_coordinator::CoordinatorReplica;
use highwater_partition::PartitionMachine;
use highwater_proto::batch::BatchHeader;
use highwater_storage::{Offset, RaftIndex, Term};

pub(crate) use self::commands::{controller_seeds, coordinator_seeds, partition_seeds};
pub(crate) use self::workers::{acknowledgement, acknowledgement_seeds, due_time, due_time_seeds};
use crate::parts;

/// What the three machines have in common.
trait Replicated: Sized {
    fn open(snapshot: &[u8]) -> Result<Self, String>;
    /// Whether the entry was valid.
    fn take(&mut self, index: u64, data: &[u8]) -> bool;
    fn save(&self) -> Bytes;
}

fn events(index: u64, data: &[u8]) -> CommittedEntry {
    CommittedEntry {
        index: RaftIndex(index),
        term: Term(1),
        kind: EntryKind::Events,
        base_offset: Offset(0),
        data: Bytes::copy_from_slice(data),
    }
}

impl Replicated for PartitionMachine {
    fn open(snapshot: &[u8]) -> Result<Self, String> {
        Self::new(snapshot, Default::default()).map_err(|error| error.reason)
    }

    fn take(&mut self, index: u64, data: &[u8]) -> bool {
        let mut entry = events(index, data);
        entry.base_offset = self.state().next_offset;
        if let Ok(header) = BatchHeader::parse(data) {
            // A log takes no frame beyond Kafka's offsets.
            let end = entry.base_offset.0.checked_add(header.offset_count.into());
            if end.is_none_or(|end| i64::try_from(end).is_err()) {
                return false;
            }
            entry.kind = EntryKind::Batch((&header).into());
        }
        self.apply(&entry).is_ok()
    }

    fn save(&self) -> Bytes {
        self.snapshot()
    }
}

impl Replicated for ControllerMachine {
    fn open(snapshot: &[u8]) -> Result<Self, String> {
        Self::new(snapshot, Default::default()).map_err(|error| error.reason)
    }

    fn take(&mut self, index: u64, data: &[u8]) -> bool {
        self.apply(&events(index, data)).is_ok()
    }

    fn save(&self) -> Bytes {
        self.snapshot()
    }
}

impl Replicated for CoordinatorReplica {
    fn open(snapshot: &[u8]) -> Result<Self, String> {
        Self::new(snapshot, Default::default(), Arc::default()).map_err(|error| error.reason)
    }

    fn take(&mut self, index: u64, data: &[u8]) -> bool {
        self.apply(&events(index, data)).is_ok()
    }

    fn save(&self) -> Bytes {
        self.snapshot()
    }
}

/// The machine after an input, if it takes all of that.
fn reach<M: Replicated>(input: &[u8]) -> Option<M> {
    let parts = parts::split(input);
    let mut machine = M::open(parts[0]).ok()?;
    let mut entries = (1..).zip(&parts[1..]);
    if !entries.all(|(index, data)| machine.take(index, data)) {
        return None;
    }
    check_snapshot(&machine);
    Some(machine)
}

/// A state that was reached can be restored from its snapshot, or its broker could not start.
fn check_snapshot<M: Replicated>(machine: &M) {
    let snapshot = machine.save();
    let restored = M::open(&snapshot).expect("our own snapshot");
    assert_eq!(restored.save(), snapshot);
}

pub(crate) fn partition_state(input: &[u8]) -> bool {
    let Some(mut machine) = reach::<PartitionMachine>(input) else {
        return false;
    };
    queues::lead(&mut machine);
    check_snapshot(&machine);
    true
}

pub(crate) fn controller_state(input: &[u8]) -> bool {
    reach::<ControllerMachine>(input).is_some()
}

pub(crate) fn coordinator_state(input: &[u8]) -> bool {
    reach::<CoordinatorReplica>(input).is_some()
}
