//! The entries of a log that its machine has not applied. A recovery or a repair commits them.

use highwater_consensus::machine::{CommittedEntry, EntryKind};
use highwater_coordinator::transaction::PublishedTransactions;
use highwater_coordinator::{CoordinatorMachine, Limits};
use highwater_storage::{Frame, FrameKind};

/// The transactions of a coordinator that has this snapshot, once it has applied these frames.
pub fn transactions_after(
    snapshot: &[u8],
    frames: impl Iterator<Item = Vec<Frame>>,
) -> Option<PublishedTransactions> {
    let machine = CoordinatorMachine::new(snapshot, Limits::default()).ok()?;
    Some(machine.transactions_after(frames.flat_map(|some| Vec::from_iter(events(&some)))))
}

pub(crate) fn events(frames: &[Frame]) -> impl Iterator<Item = CommittedEntry> {
    let events = frames.iter().filter(|it| it.kind == FrameKind::Events);
    events.map(|frame| CommittedEntry {
        index: frame.index,
        term: frame.term,
        kind: EntryKind::Events,
        base_offset: frame.base_offset,
        data: frame.payload.clone(),
    })
}

#[cfg(test)]
mod tests {
    use highwater_consensus::machine::{Decision, Timestamp};
    use highwater_coordinator::transaction::{
        Action, Command, End, Init, Owner, Participants, Phase, Protocol,
    };
    use highwater_proto::ProducerId;
    use highwater_proto::transaction::{Outcome, Producer};
    use highwater_storage::{Offset, RaftIndex, Term};

    use super::*;

    #[test]
    fn a_decision_that_has_reached_no_majority_counts() {
        let (owner, producer) = (Owner::Id("x".into()), Producer::new(1, 0));
        let actions = [
            Action::Init(Init {
                previous: None,
                timeout_ms: 1_000,
                is_native: false,
                spare_id: ProducerId(1),
            }),
            Action::Enlist(producer, Participants::group("g".into()), <_>::default()),
            Action::End(End::new(producer, Outcome::Commit, Protocol::V2)),
        ];
        let mut leader = CoordinatorMachine::new(&[], Limits::default()).unwrap();
        let mut frames = Vec::new();
        for (index, action) in (1..).map(RaftIndex).zip(actions) {
            let command = Command::Act(owner.clone(), action).into();
            let Ok(Decision::Propose { entries, .. }) = leader.decide(command, Timestamp(0)) else {
                panic!("entry {index:?} is not proposed");
            };
            let entry = entries.into_iter().next().unwrap();
            leader.proposed(index, &entry);
            frames.push(vec![Frame {
                index,
                term: Term(1),
                kind: FrameKind::Events,
                base_offset: Offset(0),
                offset_count: 0,
                max_timestamp_ms: -1,
                payload: entry.data,
            }]);
        }
        let phase_after = |count| {
            let found = transactions_after(&[], frames.iter().take(count).cloned());
            found.unwrap().of(&owner).map(|it| it.phase)
        };
        let decided = Phase::Prepare(Outcome::Commit);
        assert_eq!(
            [1, 2, 3].map(phase_after),
            [None, Some(Phase::Ongoing), Some(decided)]
        );
    }
}
