//! Transactions as protobuf messages: in the log, and in *steps*, the requests from other brokers.

use std::sync::Arc;

use highwater_proto::ProducerId;
use highwater_proto::internal::v1 as wire;
use highwater_proto::transaction::{Marker, Outcome, Producer};
use highwater_proto::wire::{Wire, or_default, records};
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
use crate::wire::partition_set;

records! {
    Transaction as wire::CoordinatedTransaction {
        producer,
        previous,
        writer,
        is_native,
        timeout_ms,
        number,
        phase,
        participants with or_default,
        awaited,
        since_ms,
        known_loss
    }
    Participants as wire::TransactionParticipants {
        partitions with partition_set,
        groups: group_ids
    }
    Remnant as wire::TransactionRemnant { producer, partition, number, is_announced }
}

const PHASES: [(Phase, WirePhase); 7] = [
    (Phase::Empty, WirePhase::Empty),
    (Phase::Ongoing, WirePhase::Ongoing),
    (Phase::Staging, WirePhase::Staging),
    (Phase::Prepare(Outcome::Commit), WirePhase::PrepareCommit),
    (Phase::Prepare(Outcome::Abort), WirePhase::PrepareAbort),
    (Phase::Complete(Outcome::Commit), WirePhase::CompleteCommit),
    (Phase::Complete(Outcome::Abort), WirePhase::CompleteAbort),
];

impl Wire<i32> for Phase {
    fn encode(&self) -> i32 {
        let row = PHASES.iter().find(|(phase, _)| phase == self);
        row.expect("the table lists every phase").1.into()
    }

    fn decode(number: i32) -> Result<Self, String> {
        let row = PHASES.iter().find(|(_, phase)| *phase as i32 == number);
        Ok(row.ok_or("a transaction is in an unknown phase")?.0)
    }
}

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
        participants: Some(participants.encode()),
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
    Step::Trace(wire::TraceStep {
        remnants: remnants.iter().map(Remnant::encode).collect(),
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
        transaction: Some(transaction.encode()),
    }
}

/// Decodes what [`encode_unfinished`] made.
///
/// # Errors
/// What is wrong with it.
pub fn decode_unfinished(one: wire::UnfinishedTransaction) -> Result<(Owner, Transaction), String> {
    let transaction = or_default::decode(one.transaction)?;
    Ok((decode_owner(&one.name, one.member), transaction))
}

/// Decodes a step into a command, for a broker that knows of these losses.
///
/// # Errors
/// What is wrong with the step.
pub fn decode_step(step: Step, losses: impl Fn() -> Arc<Losses>) -> Result<Command, String> {
    // The body is not generic, so that it is compiled here and not in the caller's crate.
    command_of(step, &losses)
}

fn command_of(step: Step, losses: &dyn Fn() -> Arc<Losses>) -> Result<Command, String> {
    Ok(match step {
        Step::Enlist(step) => {
            let producer = Producer::decode(step.producer)?;
            let participants = or_default::decode(step.participants)?;
            let action = if step.verify_only {
                Action::Verify(producer, participants)
            } else {
                Action::Enlist(producer, participants, losses())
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
        Step::Claim(step) => Command::Claim(Wire::decode(step.open)?),
        Step::Trace(step) => Command::Trace(Wire::decode(step.remnants)?),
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
            transaction: transaction.encode(),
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
        WireEvent::TransactionSet(set) => Change::Set(
            decode_owner(name, set.member),
            Wire::decode(set.transaction)?,
        ),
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

fn encode_staged(id: ProducerId, staged: &Staged) -> wire::StagedOffsets {
    wire::StagedOffsets {
        producer_id: id.0,
        number: staged.number,
        at_ms: staged.at_ms,
        offsets: staged.offsets.values().map(CommitItem::encode).collect(),
    }
}

fn decode_staged(wire: wire::StagedOffsets) -> Result<(ProducerId, Staged), String> {
    let offsets: Vec<CommitItem> = Wire::decode(wire.offsets)?;
    Ok((
        ProducerId(wire.producer_id),
        Staged::new(wire.number, wire.at_ms, offsets),
    ))
}
