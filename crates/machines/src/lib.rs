//! The state machines and partitions on this broker.
//!
//! All machines share one type, because a shard owns groups of every kind.

#![expect(missing_docs, reason = "only the broker's own crates use it")]

mod erasure_notes;
mod hosted;
mod repair;
mod scrub;
mod tail;
mod verification;

use std::sync::Arc;

use bytes::Bytes;
pub use erasure_notes::{ErasureNote, ErasureNotes};
use highwater_consensus::machine::{
    CommittedEntry, Decision, InvalidEntry, Machine, NewEntry, Refusal, Role, Timestamp,
};
use highwater_consensus::{GroupId, ShardThreads, Shards, ShardsSpec};
use highwater_controller::{self as controller, ControllerReplica};
use highwater_coordinator::{self as coordinator, CoordinatorReplica};
use highwater_partition::{self as partition, PartitionReplica, PartitionShared};
use highwater_proto::batch;
use highwater_storage::{LazySnapshot, Offset, RaftIndex};
pub use hosted::{
    Hosted, HostedCoordinator, HostedPartition, HostedPartitions, HostedTopic, PartitionName,
    no_topic, unknown_topic, unknown_topic_id,
};
pub use repair::{
    Aftermath, Replicated, Settlement, accept_loss, is_sole_voter, latest_image, log_names,
    replicated_logs, trusted_image,
};
pub use scrub::scrub_step;
pub use tail::transactions_after;
use tokio::time::Instant;

/// A replica of some group.
#[derive(Debug)]
pub enum GroupMachine {
    /// Of the controller group.
    Controller(Box<ControllerReplica>),
    /// Of a partition.
    Partition(Box<PartitionReplica>),
    /// Of a coordinator of consumer groups.
    Coordinator {
        /// The state machine.
        replica: Box<CoordinatorReplica>,
        /// Publishes its leadership, as for a partition.
        shared: Arc<PartitionShared>,
    },
}

/// A command for some group.
#[derive(Debug)]
pub enum Command {
    /// For the controller.
    Controller(controller::Command),
    /// For a partition.
    Partition(partition::Command),
    /// For a coordinator.
    Coordinator(coordinator::Command),
}

/// The answer of some group.
#[derive(Debug)]
pub enum Response {
    /// Of the controller.
    Controller(controller::Response),
    /// Of a partition.
    Partition(partition::Response),
    /// Of a coordinator.
    Coordinator(coordinator::Response),
}

/// The refusal of some group.
#[derive(Debug)]
pub enum Error {
    /// Of the controller.
    Controller(controller::Error),
    /// Of a partition.
    Partition(partition::Error),
    /// Of a coordinator.
    Coordinator(coordinator::Error),
    /// The batch was unreadable and never reached its partition.
    Batch(batch::Error),
    /// The batch could not join its transaction and never reached its partition.
    Enlistment(Box<highwater_proto::ApiError>),
    /// Its sender may not write a key of the batch, which never reached its partition.
    Forbidden(Box<highwater_proto::ApiError>),
    /// The batch did not pass the validation of schemas and never reached its partition.
    Schema {
        /// Why.
        error: Box<highwater_proto::ApiError>,
        /// The records at fault, counted from 0: all of them, or none.
        records: Box<[u64]>,
    },
    /// Of the Raft layer, or because the command was for another kind of group.
    Refused(Refusal),
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

/// A command for one kind of group, with its response type.
pub trait CommandOf: Sized {
    type Response;

    fn into_command(self) -> Command;

    /// `None` for the response of another kind of group.
    fn response(response: Response) -> Option<Self::Response>;
}

/// Declares the commands of each kind of group.
macro_rules! commands {
    ($($kind:ident of $module:ident;)*) => {$(
        impl CommandOf for $module::Command {
            type Response = $module::Response;

            fn into_command(self) -> Command {
                Command::$kind(self)
            }

            fn response(response: Response) -> Option<Self::Response> {
                match response {
                    Response::$kind(response) => Some(response),
                    _ => None,
                }
            }
        }
    )*};
}

commands! {
    Controller of controller;
    Partition of partition;
    Coordinator of coordinator;
}

/// Starts the shards. Not generic, so that their loop is compiled and optimised in this crate.
///
/// # Errors
/// Those of [`Shards::start`].
pub fn start_shards(
    spec: ShardsSpec<'_>,
) -> Result<(Shards<GroupMachine>, ShardThreads<GroupMachine>), highwater_consensus::Error> {
    Shards::start(spec)
}

/// Sends a command of `bytes` bytes to a group, and waits for the answer until `by`.
///
/// # Errors
/// The group's error, or [`Refusal::Indefinite`] if no response arrived.
pub async fn execute<C: CommandOf>(
    shards: &Shards<GroupMachine>,
    group: GroupId,
    command: C,
    bytes: usize,
    by: Instant,
) -> Result<C::Response, Error> {
    let command = command.into_command();
    let response = shards.execute(group, command, bytes, by).await?;
    // A group of another kind has refused the command already.
    C::response(response).ok_or(Error::Refused(Refusal::UnknownGroup))
}

/// Dispatches a method call to the replica of any variant.
macro_rules! each {
    ($replica:expr, $machine:ident => $call:expr) => {
        match $replica {
            GroupMachine::Controller($machine) => $call,
            GroupMachine::Partition($machine) => $call,
            GroupMachine::Coordinator {
                replica: $machine, ..
            } => $call,
        }
    };
}

impl Machine for GroupMachine {
    type Command = Command;
    type Response = Response;
    type Error = Error;
    /// Only coordinators use this.
    type Heard = coordinator::Heard;

    fn batch_bytes(command: &Command) -> Option<usize> {
        match command {
            Command::Partition(command) => PartitionReplica::batch_bytes(command),
            Command::Controller(_) | Command::Coordinator(_) => None,
        }
    }

    fn decide(
        &self,
        command: Command,
        next_index: RaftIndex,
        now: Timestamp,
        heard: &mut coordinator::Heard,
    ) -> Result<Decision<Response>, Error> {
        match (self, command) {
            (Self::Controller(machine), Command::Controller(command)) => machine
                .decide(command, next_index, now, &mut ())
                .map(|decision| decided(decision, Response::Controller))
                .map_err(Error::Controller),
            (Self::Partition(machine), Command::Partition(command)) => machine
                .decide(command, next_index, now, &mut ())
                .map(|decision| decided(decision, Response::Partition))
                .map_err(Error::Partition),
            (Self::Coordinator { replica, .. }, Command::Coordinator(command)) => replica
                .decide(command, next_index, now, heard)
                .map(|decision| decided(decision, Response::Coordinator))
                .map_err(Error::Coordinator),
            _ => Err(Error::Refused(Refusal::UnknownGroup)),
        }
    }

    fn refuses_after(&self) -> Option<RaftIndex> {
        each!(self, machine => machine.refuses_after())
    }

    fn may_be_stale(outcome: Result<&Response, &Error>) -> bool {
        match outcome {
            Ok(Response::Partition(response)) => PartitionReplica::may_be_stale(Ok(response)),
            Err(Error::Partition(error)) => PartitionReplica::may_be_stale(Err(error)),
            Ok(Response::Coordinator(response)) => CoordinatorReplica::may_be_stale(Ok(response)),
            Err(Error::Coordinator(error)) => CoordinatorReplica::may_be_stale(Err(error)),
            // A controller is confirmed before it gets a client's command. No machine gives the
            // other errors.
            Ok(Response::Controller(_)) | Err(_) => false,
        }
    }

    fn heard(&mut self, heard: coordinator::Heard) {
        if let Self::Coordinator { replica, .. } = self {
            replica.heard(heard);
        }
    }

    fn proposed(&mut self, index: RaftIndex, entry: &NewEntry) {
        each!(self, machine => machine.proposed(index, entry));
    }

    fn retract(&mut self, from: RaftIndex) {
        each!(self, machine => machine.retract(from));
    }

    fn apply(&mut self, entry: &CommittedEntry) -> Result<(), InvalidEntry> {
        each!(self, machine => machine.apply(entry))
    }

    fn apply_lost(
        &mut self,
        index: RaftIndex,
        base_offset: Offset,
        offset_count: u32,
    ) -> Result<(), InvalidEntry> {
        each!(self, machine => machine.apply_lost(index, base_offset, offset_count))
    }

    fn events_after_recovery(&self) -> Vec<Bytes> {
        each!(self, machine => machine.events_after_recovery())
    }

    fn snapshot(&self) -> Bytes {
        each!(self, machine => machine.snapshot())
    }

    fn lazy_snapshot(&self) -> LazySnapshot {
        each!(self, machine => machine.lazy_snapshot())
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), String> {
        each!(self, machine => machine.restore(snapshot))
    }

    fn next_offset(&self) -> Option<Offset> {
        each!(self, machine => machine.next_offset())
    }

    fn check(&self) -> Result<(), String> {
        each!(self, machine => machine.check())
    }

    fn log_start(&self) -> Offset {
        each!(self, machine => machine.log_start())
    }

    fn offloaded(&self) -> Offset {
        each!(self, machine => machine.offloaded())
    }

    fn offloaded_in(&self, snapshot: &[u8]) -> Offset {
        each!(self, machine => machine.offloaded_in(snapshot))
    }

    fn evicted_below(&self) -> Offset {
        each!(self, machine => machine.evicted_below())
    }

    fn log_opened(&mut self, log_start: Offset) {
        each!(self, machine => machine.log_opened(log_start));
    }

    fn stopped_short(&mut self) {
        each!(self, machine => machine.stopped_short());
    }

    fn snapshot_replaces_log(&self) -> bool {
        each!(self, machine => machine.snapshot_replaces_log())
    }

    /// Nothing repairs the controller's log: a start replaces it.
    fn tolerates_damage(&self) -> bool {
        !matches!(self, Self::Controller(_))
    }

    fn role_changed(&mut self, role: Role) {
        if let Self::Coordinator { shared, .. } = self {
            // Set the role first: tasks woken below read it.
            shared.set_role(role);
        }
        each!(self, machine => machine.role_changed(role));
    }

    fn publish(&mut self) {
        each!(self, machine => machine.publish());
    }

    fn has_readers(&self) -> bool {
        each!(self, machine => machine.has_readers())
    }
}

fn decided<R>(decision: Decision<R>, wrap: impl FnOnce(R) -> Response) -> Decision<Response> {
    match decision {
        Decision::Propose { entries, response } => Decision::Propose {
            entries,
            response: wrap(response),
        },
        Decision::Answer { response, after } => Decision::Answer {
            response: wrap(response),
            after,
        },
    }
}
