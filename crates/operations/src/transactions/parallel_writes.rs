//! Sends the batches and the coordinator's entry of a parallel commit.
//!
//! They can leave only when the coordinator has checked the commit and returned the transaction's
//! number. The coordinator's shard sends small ones itself, at the end of that check. This saves a
//! hand-over to the request's thread and back, and what is for that shard arrives in one turn and
//! so shares one sync.

use std::sync::{Arc, Mutex};

use highwater_cluster::{NumberHook, SentCommand};
use highwater_coordinator::transaction::{Action, Command, End, Owner};
use highwater_machines::HostedCoordinator;
use highwater_net::budget::Charge;
use highwater_proto::batch::Compression;
use highwater_storage::mutex::lock;
use highwater_topic::Validation;

use super::memory_of;
use crate::produce::Appender;
use crate::{Acks, AdmittedBatch, Lanes, Pending};

/// Bytes of batches that a shard may send. Sending reads the keys if the topic is compacted.
const MAX_SHARD_BYTES: usize = 32 << 10;

/// Writes that wait for the transaction's number.
pub(super) struct Unsent {
    pub(super) appender: Arc<Appender>,
    pub(super) coordinator: HostedCoordinator,
    pub(super) owner: Owner,
    pub(super) end: End,
    pub(super) batches: Vec<AdmittedBatch>,
    pub(super) charge: Option<Arc<Charge>>,
}

/// Writes that are on their way.
pub(super) struct Sent {
    pub(super) end: SentCommand,
    pub(super) batches: Vec<Pending>,
}

/// Writes that either the request or the coordinator's shard sends, once.
pub(super) struct ParallelWrites(Arc<Mutex<State>>);

struct State {
    unsent: Option<Unsent>,
    sent: Option<Sent>,
}

impl ParallelWrites {
    pub(super) fn new(unsent: Unsent) -> Self {
        Self(Arc::new(Mutex::new(State {
            unsent: Some(unsent),
            sent: None,
        })))
    }

    /// Lets a shard send them unless the request is gone. `None` if that would hold the shard up.
    pub(super) fn hook(&self) -> Option<NumberHook> {
        if !lock(&self.0).unsent.as_ref().is_some_and(Unsent::is_small) {
            return None;
        }
        let state = Arc::downgrade(&self.0);
        Some(Arc::new(move |number: u64| {
            if let Some(state) = state.upgrade() {
                lock(&state).send(number);
            }
        }))
    }

    /// Sends them, unless the hook has done so.
    pub(super) fn send(self, number: u64) -> Sent {
        let mut state = lock(&self.0);
        state.send(number);
        state
            .sent
            .take()
            .expect("they are sent, and taken only here")
    }
}

impl State {
    fn send(&mut self, number: u64) {
        if let Some(unsent) = self.unsent.take() {
            self.sent = Some(unsent.send(number));
        }
    }
}

impl Unsent {
    /// Whether sending takes microseconds and starts no task, which a shard cannot do.
    fn is_small(&self) -> bool {
        let batches = || self.batches.iter().map(|batch| &batch.checked);
        (self.batches.iter()).all(|batch| batch.to.config.validation() == Validation::None)
            && batches().all(|one| one.is_readable && one.header.compression == Compression::None)
            && batches().map(|one| one.batch.len()).sum::<usize>() <= MAX_SHARD_BYTES
    }

    fn send(self, number: u64) -> Sent {
        let (lanes, mut batches) = (Lanes::default(), Vec::new());
        for mut batch in self.batches {
            if let Some(enlistment) = &mut batch.checked.transaction {
                enlistment.number = Some(number);
            }
            let charge = self.charge.clone();
            batches.push(self.appender.append(&lanes, batch, Acks::All, charge));
        }
        let action = Action::End(self.end);
        let bytes = memory_of(&action);
        let command = Command::Act(self.owner, action);
        let end = SentCommand::new(&self.coordinator, command, bytes, None);
        Sent { end, batches }
    }
}
