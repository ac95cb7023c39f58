//! A coordinator's transaction commands and their answers.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_consensus::machine::Timestamp;
use highwater_proto::transaction::{Marker, Outcome, Producer};
use highwater_proto::{ProducerId, Sequence, TopicIdPartition};

use super::{Losses, Owner, Participants, Remnant, Traced, Transaction};
use crate::command::{Commit, KafkaCommit};

/// A request about transactions.
#[derive(Clone, Debug)]
pub enum Command {
    /// Act on the transaction of one owner.
    Act(Owner, Action),
    /// Keep a group's offsets until the marker of their transaction arrives.
    StageOffsets {
        /// The transaction's producer.
        producer_id: ProducerId,
        /// The number that its coordinator gave when it enlisted the group.
        number: u64,
        /// The offsets.
        offsets: OffsetsToStage,
    },
    /// Commit or drop the staged offsets of a group.
    EndInGroup(Arc<str>, Marker),
    /// Report which of these transactions, each open in a partition, this coordinator will end.
    Claim(Vec<(Producer, TopicIdPartition)>),
    /// Report what is known of the transactions that left these remnants.
    Trace(Vec<Remnant>),
    /// Describe one owner's transaction.
    Describe(Owner),
    /// Describe all transactions.
    List,
    /// Describe those that are unfinished.
    ListUnfinished,
    /// Forget owners that have had no transaction for a long time.
    Expire {
        /// How long a transactional id is kept.
        retention_ms: u64,
        /// When the wall clock was last verified.
        trusted: Timestamp,
    },
}

/// A step of an owner's transaction.
#[derive(Clone, Debug)]
pub enum Action {
    /// Initialize a producer, and fence the owner's previous one.
    Init(Init),
    /// Add participants, and begin the transaction if none is open. These losses do not hit
    /// what is written to them afterwards.
    Enlist(Producer, Participants, Arc<Losses>),
    /// Check that participants were added.
    Verify(Producer, Participants),
    /// Commit or abort.
    End(End),
    /// Validate a commit or abort without performing it. Answers [`Answer::Number`] unless the
    /// transaction has already been ended.
    CheckEnd(End),
    /// Abort the transaction with this number if it is open, and end its epoch.
    Abort(u64),
    /// Abort the open transaction if one of these losses has hit it, or else note that none has.
    Review(Arc<Losses>),
    /// Decide the parallel commit with this number.
    Settle(u64, Outcome),
    /// All participants of the transaction with this number have their marker.
    Complete(u64),
}

/// A request to initialize a producer, like Kafka's `InitProducerId`.
#[derive(Clone, Copy, Debug)]
pub struct Init {
    /// The identity of a producer that continues after an error.
    pub previous: Option<Producer>,
    /// How long its transactions may stay open.
    pub timeout_ms: u32,
    /// Whether it uses the gRPC API.
    pub is_native: bool,
    /// An unused producer id, for a new owner or one whose epochs are used up.
    pub spare_id: ProducerId,
}

/// The version of Kafka's transaction protocol. The gRPC API follows version 2.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// The client enlists participants, and keeps its epoch from one transaction to the next.
    V1,
    /// Participants enlist themselves, and each transaction has its own epoch.
    V2,
}

/// A request to commit or abort a transaction, like Kafka's `EndTxn`.
#[derive(Clone, Debug)]
pub struct End {
    /// The producer id and epoch of the transaction.
    pub producer: Producer,
    /// Whether to commit or abort.
    pub outcome: Outcome,
    /// Which rules apply.
    pub protocol: Protocol,
    /// An unused producer id. Needed if the next epoch is the last.
    pub spare_id: Option<ProducerId>,
    /// Offsets of the member that owns the transaction.
    pub offsets: Option<Commit>,
    /// For a parallel commit, the sequence number that follows the last batch in each partition.
    pub awaited: BTreeMap<TopicIdPartition, Sequence>,
}

/// Offsets of a transaction, and the rules by which their sender is checked.
#[derive(Clone, Debug)]
pub enum OffsetsToStage {
    /// Checked by the rules of the gRPC API.
    Native(Commit),
    /// Checked by Kafka's rules.
    Kafka(KafkaCommit),
}

/// The answer to a [`Command`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The command took effect.
    Done,
    /// The command does not apply any more, or there is nothing to do.
    Unchanged,
    /// The producer id and epoch to continue with.
    Producer(Producer),
    /// The number of the transaction.
    Number(u64),
    /// For each transaction of a claim, whether this coordinator is going to end it.
    Claimed(Vec<bool>),
    /// The remnants of a trace whose producer ids this coordinator knows.
    Traced(Vec<Traced>),
    /// Transactions, by owner.
    Transactions(Vec<(Owner, Arc<Transaction>)>),
    /// A refusal. Clients take it as final, so it waits like any answer until the state that it is
    /// based on is committed.
    Refused(crate::Error),
}

impl End {
    /// Creates a request without offsets that is not a parallel commit.
    pub fn new(producer: Producer, outcome: Outcome, protocol: Protocol) -> Self {
        Self {
            producer,
            outcome,
            protocol,
            spare_id: None,
            offsets: None,
            awaited: BTreeMap::new(),
        }
    }
}

impl From<Command> for crate::Command {
    fn from(command: Command) -> Self {
        Self::Transaction(Box::new(command))
    }
}
