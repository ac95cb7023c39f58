//! Transactions as protobuf messages: in the log, and in *steps*, the requests from other brokers.

use std::sync::Arc;

use highwater_proto::internal::v1 as wire;
use highwater_proto::transaction::{Marker, Outcome, Producer, decode_partition};
use highwater_proto::{ProducerId, Sequence};
use wire::coordinated_transaction::Phase as WirePhase;
use wire::coordinator_event::Event as WireEvent;
use wire::take_step_request::Step;

use super::table::{Change, Staged};
use super::{
    Action, Command, Losses, OffsetsToStage, Owner, Participants, Phase, Protocol, Remnant, Traced,
    Transaction,
};
use crate::command::{Commit, CommitItem};
use crate::group::Epoch;
use crate::wire::{decode_indexes, decode_offset, encode_indexes, encode_offset};

const PHASES: [(Phase, WirePhase); 7] = [
    (Phase::Empty, WirePhase::Empty),
    (Phase::Ongoing, WirePhase::Ongoing),
    (Phase::Staging, WirePhase::Staging),
    (Phase::Prepare(Outcome::Commit), WirePhase::PrepareCommit),
    (Phase::Prepare(Outcome::Abort), WirePhase::PrepareAbort),
    (Phase::Complete(Outcome::Commit), WirePhase::CompleteCommit),
    (Phase::Complete(Outcome::Abort), WirePhase::CompleteAbort),
];

/// The step by which participants enlist in a transaction, or verify that they are enlisted.
pub fn enlist_step(
    owner: &Owner,
    producer: Producer,
    participants: &Participants,
    protocol: Protocol,
    principal: String,
) -> Step {
    Step::Enlist(wire::EnlistStep {
        name: owner.name().to_string(),
        member: encode_member(owner),
        producer: Some(producer.into()),
        participants: Some(encode_participants(participants)),
        verify_only: protocol == Protocol::V1,
        principal,
    })
}

/// The step that stages offsets for the transaction with this producer and number.
pub fn stage_offsets_step(producer_id: ProducerId, number: u64, commit: Commit) -> Step {
    let (member, epoch) = commit.member.unwrap_or_default();
    Step::StageOffsets(wire::StageOffsetsStep {
        group_id: commit.group.to_string(),
        member_id: member.to_string(),
        member_epoch: epoch.0,
        staged: Some(encode_staged(
            producer_id,
            &Staged::new(number, 0, commit.items),
        )),
    })
}

/// The step that asks about remnants.
pub fn trace_step(remnants: &[Remnant]) -> Step {
    let remnants = remnants.iter().map(|remnant| wire::TransactionRemnant {
        producer: Some(remnant.producer.into()),
        partition: remnant.partition.map(Into::into),
        number: remnant.number,
        is_announced: remnant.is_announced,
    });
    Step::Trace(wire::TraceStep {
        remnants: remnants.collect(),
    })
}

/// Encodes a part of the answer to [`trace_step`].
pub fn encode_traced(traced: &Traced) -> wire::TracedTransaction {
    wire::TracedTransaction {
        position: u32::try_from(traced.position).unwrap_or(u32::MAX),
        name: traced.owner.name().to_string(),
        member: encode_member(&traced.owner),
        is_unfinished: traced.is_unfinished,
        marker: traced.marker.map(Into::into),
        is_given_up: traced.is_given_up,
        is_staging: traced.is_staging,
    }
}

/// Decodes what [`encode_traced`] made. A marker that cannot be read counts as unknown.
pub fn decode_traced(traced: wire::TracedTransaction) -> Traced {
    Traced {
        position: traced.position as usize,
        owner: decode_owner(&traced.name, traced.member),
        is_unfinished: traced.is_unfinished,
        marker: Marker::decode(traced.marker).ok(),
        is_given_up: traced.is_given_up,
        is_staging: traced.is_staging,
    }
}

/// Encodes a part of the answer to a `ListUnfinishedStep`.
pub fn encode_unfinished(owner: &Owner, transaction: &Transaction) -> wire::UnfinishedTransaction {
    wire::UnfinishedTransaction {
        name: owner.name().to_string(),
        member: encode_member(owner),
        transaction: Some(encode_transaction(transaction)),
    }
}

/// Decodes what [`encode_unfinished`] made.
///
/// # Errors
/// What is wrong with it.
pub fn decode_unfinished(one: wire::UnfinishedTransaction) -> Result<(Owner, Transaction), String> {
    let transaction = decode_transaction(one.transaction.unwrap_or_default())?;
    Ok((decode_owner(&one.name, one.member), transaction))
}

fn decode_remnant(remnant: wire::TransactionRemnant) -> Result<Remnant, String> {
    let partition = remnant.partition.map(Some).map(decode_partition);
    Ok(Remnant {
        producer: Producer::decode(remnant.producer)?,
        partition: partition.transpose()?,
        number: remnant.number,
        is_announced: remnant.is_announced,
    })
}

/// Decodes a step into a command, for a broker that knows of these losses.
///
/// # Errors
/// What is wrong with the step.
pub fn decode_step(step: Step, losses: impl FnOnce() -> Arc<Losses>) -> Result<Command, String> {
    Ok(match step {
        Step::Enlist(step) => {
            let producer = Producer::decode(step.producer)?;
            let participants = decode_participants(step.participants)?;
            let action = match step.verify_only {
                true => Action::Verify(producer, participants),
                false => Action::Enlist(producer, participants, losses()),
            };
            Command::Act(decode_owner(&step.name, step.member), action)
        }
        Step::StageOffsets(step) => {
            let (producer_id, staged) = decode_staged(step.staged.unwrap_or_default())?;
            let member = Some(step.member_id).filter(|id| !id.is_empty());
            let offsets = OffsetsToStage::Native(Commit {
                group: step.group_id.into(),
                member: member.map(|id| (id.into(), Epoch(step.member_epoch))),
                items: staged.offsets.into_values().collect(),
            });
            Command::StageOffsets {
                producer_id,
                number: staged.number,
                offsets,
            }
        }
        Step::EndInGroup(step) => {
            Command::EndInGroup(step.group_id.into(), Marker::decode(step.marker)?)
        }
        Step::Claim(step) => {
            let decode = |open: wire::OpenInPartition| {
                Ok((
                    Producer::decode(open.producer)?,
                    decode_partition(open.partition)?,
                ))
            };
            Command::Claim(
                step.open
                    .into_iter()
                    .map(decode)
                    .collect::<Result<_, String>>()?,
            )
        }
        Step::Trace(step) => {
            let remnants = step.remnants.into_iter().map(decode_remnant);
            Command::Trace(remnants.collect::<Result<_, String>>()?)
        }
        Step::ListUnfinished(_) => Command::ListUnfinished,
        Step::EndInPartition(_) | Step::Probe(_) => {
            return Err("the step is no command of a coordinator".to_owned());
        }
    })
}

pub(crate) fn encode_change(change: &Change) -> WireEvent {
    match change {
        Change::Set(owner, transaction) => WireEvent::TransactionSet(wire::TransactionSet {
            member: encode_member(owner),
            transaction: transaction.as_deref().map(encode_transaction),
        }),
        Change::Staged(id, staged) => WireEvent::OffsetsStaged(encode_staged(*id, staged)),
        &Change::StagingEnded(marker, at_ms) => WireEvent::StagingEnded(wire::StagingEnded {
            marker: Some(marker.into()),
            at_ms,
        }),
        Change::StagingForgotten(id) => WireEvent::StagingForgotten(id.0),
    }
}

pub(crate) fn decode_change(name: &str, event: WireEvent) -> Result<Change, String> {
    Ok(match event {
        WireEvent::TransactionSet(set) => {
            let transaction = set.transaction.map(decode_transaction).transpose()?;
            Change::Set(decode_owner(name, set.member), transaction.map(Arc::new))
        }
        WireEvent::OffsetsStaged(staged) => {
            let (id, staged) = decode_staged(staged)?;
            Change::Staged(id, staged)
        }
        WireEvent::StagingEnded(ended) => {
            Change::StagingEnded(Marker::decode(ended.marker)?, ended.at_ms)
        }
        WireEvent::StagingForgotten(id) => Change::StagingForgotten(ProducerId(id)),
        _ => return Err("the event is not about a transaction".to_owned()),
    })
}

fn encode_member(owner: &Owner) -> Option<wire::OwningMember> {
    match owner {
        Owner::Id(_) => None,
        Owner::Member { member, lane, .. } => Some(wire::OwningMember {
            member_id: member.to_string(),
            lane: *lane,
        }),
    }
}

fn decode_owner(name: &str, member: Option<wire::OwningMember>) -> Owner {
    match member {
        None => Owner::Id(name.into()),
        Some(wire::OwningMember { member_id, lane }) => Owner::Member {
            group: name.into(),
            member: member_id.into(),
            lane,
        },
    }
}

fn encode_transaction(transaction: &Transaction) -> wire::CoordinatedTransaction {
    let phase = PHASES
        .into_iter()
        .find(|(phase, _)| *phase == transaction.phase);
    let awaited = transaction
        .awaited
        .iter()
        .map(|(partition, next)| wire::AwaitedBatch {
            partition: Some((*partition).into()),
            next_sequence: next.0,
        });
    wire::CoordinatedTransaction {
        producer: Some(transaction.producer.into()),
        previous: transaction.previous.map(Into::into),
        writer: Some(transaction.writer.into()),
        is_native: transaction.is_native,
        timeout_ms: transaction.timeout_ms,
        number: transaction.number,
        phase: phase.expect("the table lists every phase").1.into(),
        participants: Some(encode_participants(&transaction.participants)),
        awaited: awaited.collect(),
        since_ms: transaction.since_ms,
        known_loss: transaction.known_loss,
    }
}

fn decode_transaction(wire: wire::CoordinatedTransaction) -> Result<Transaction, String> {
    let phase = PHASES.into_iter().find(|(_, phase)| *phase == wire.phase());
    let awaited = wire.awaited.into_iter();
    let awaited = awaited.map(|batch| {
        Ok((
            decode_partition(batch.partition)?,
            Sequence(batch.next_sequence),
        ))
    });
    Ok(Transaction {
        producer: Producer::decode(wire.producer)?,
        previous: wire.previous.map(Some).map(Producer::decode).transpose()?,
        writer: Producer::decode(wire.writer)?,
        is_native: wire.is_native,
        timeout_ms: wire.timeout_ms,
        number: wire.number,
        phase: phase.ok_or("a transaction is in an unknown phase")?.0,
        participants: decode_participants(wire.participants)?,
        awaited: awaited.collect::<Result<_, String>>()?,
        since_ms: wire.since_ms,
        known_loss: wire.known_loss,
    })
}

fn encode_participants(participants: &Participants) -> wire::TransactionParticipants {
    wire::TransactionParticipants {
        partitions: encode_indexes(participants.partitions.iter()),
        group_ids: participants
            .groups
            .iter()
            .map(ToString::to_string)
            .collect(),
    }
}

fn decode_participants(
    wire: Option<wire::TransactionParticipants>,
) -> Result<Participants, String> {
    let wire = wire.unwrap_or_default();
    Ok(Participants {
        partitions: decode_indexes(wire.partitions)?.into_iter().collect(),
        groups: wire.group_ids.into_iter().map(Arc::from).collect(),
    })
}

fn encode_staged(id: ProducerId, staged: &Staged) -> wire::StagedOffsets {
    wire::StagedOffsets {
        producer_id: id.0,
        number: staged.number,
        at_ms: staged.at_ms,
        offsets: staged.offsets.values().map(encode_offset).collect(),
    }
}

fn decode_staged(wire: wire::StagedOffsets) -> Result<(ProducerId, Staged), String> {
    let offsets: Result<Vec<CommitItem>, _> = wire.offsets.into_iter().map(decode_offset).collect();
    Ok((
        ProducerId(wire.producer_id),
        Staged::new(wire.number, wire.at_ms, offsets?),
    ))
}
