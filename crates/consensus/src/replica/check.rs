//! Checks that Raft, the log and the machine agree, before a disagreement is stored or shown.

use highwater_storage::{Error as StorageError, Log, Offset, RaftIndex};

use super::{Consensus, GroupReplica};
use crate::Error;
use crate::effects::Write;
use crate::machine::Machine;

impl<M: Machine> GroupReplica<M> {
    /// Checks that the machine and the log count offsets as the applied entries do.
    pub(super) fn check_offsets(&self) -> Result<(), Error> {
        let Consensus::Running(group) = &self.consensus else {
            return Ok(());
        };
        let applied = (group.applied().0, group.next_offset());
        check_offsets(applied, self.machine.next_offset(), group.log()).map_err(|reason| {
            Error::Damaged {
                replica: self.id,
                reason,
            }
        })
    }
}

/// `next` is the offset after the entry at `index`, and `machine` what the machine takes it for.
fn check_offsets(
    (index, next): (RaftIndex, Offset),
    machine: Option<Offset>,
    log: &Log,
) -> Result<(), String> {
    let stored = (index == log.last_index()).then(|| log.next_offset());
    for (whose, offset) in [("state", machine), ("log", stored)] {
        if let Some(offset) = offset.filter(|offset| *offset != next) {
            return Err(format!(
                "its entries up to {index} end at offset {next}, but its {whose} at {offset}"
            ));
        }
    }
    Ok(())
}

/// Checks a write against its log, which holds a proposal up to `written_ahead` already.
pub(super) fn check_write(
    log: &Log,
    write: &Write,
    written_ahead: Option<RaftIndex>,
) -> Result<(), StorageError> {
    let refuse = |reason| Err(StorageError::Invalid { reason });
    let term = write.hard_state.unwrap_or(log.hard_state()).term;
    if let Some(last) = write.frames.last().filter(|last| last.term > term) {
        return refuse(format!(
            "entry {} is of term {}, but its replica is in term {term}",
            last.index, last.term
        ));
    }
    if let Some(index) = written_ahead {
        // Entries of one index and term are equal, and so are all before them.
        let at = write.frames.binary_search_by_key(&index, |one| one.index);
        if at.ok().map(|at| write.frames[at].term) != log.term_at(index)? {
            return refuse(format!(
                "the log holds a proposal at index {index}, but Raft has not taken it"
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use highwater_storage::{HardState, NewFrame, Term};

    use super::*;
    use crate::testing::log::{frame, log_of};

    fn refusal(log: &Log, frames: &[NewFrame], term: u64, ahead: Option<u64>) -> Option<String> {
        let write = Write {
            frames: frames.to_vec(),
            hard_state: (term > 0).then(|| HardState {
                term: Term(term),
                ..HardState::default()
            }),
            ..Write::default()
        };
        let checked = check_write(log, &write, ahead.map(RaftIndex));
        checked.err().map(|error| error.to_string())
    }

    #[test]
    fn an_entry_is_not_written_before_its_term() {
        let log = log_of(&[1]);
        assert_eq!(refusal(&log, &[frame(2, 1)], 0, None), None);
        assert_eq!(refusal(&log, &[frame(2, 2)], 2, None), None);
        assert_eq!(
            refusal(&log, &[frame(2, 1), frame(3, 2)], 0, None).unwrap(),
            "refused: entry 3 is of term 2, but its replica is in term 1"
        );
    }

    #[test]
    fn a_proposal_in_the_log_must_be_the_one_that_raft_has() {
        let log = log_of(&[1, 1]);
        assert_eq!(refusal(&log, &[frame(2, 1), frame(3, 1)], 0, Some(2)), None);
        for frames in [&[frame(2, 2)][..], &[]] {
            assert_eq!(
                refusal(&log, frames, 2, Some(2)).unwrap(),
                "refused: the log holds a proposal at index 2, but Raft has not taken it"
            );
        }
    }

    #[test]
    fn machine_and_log_end_at_the_offset_of_the_applied_entries() {
        let log = log_of(&[1, 1]);
        let check = |index, next, machine: Option<u64>| {
            check_offsets((RaftIndex(index), Offset(next)), machine.map(Offset), &log)
        };
        assert_eq!(check(1, 1, Some(1)), Ok(()));
        assert_eq!(check(2, 2, None), Ok(()));
        assert_eq!(
            check(1, 1, Some(2)).unwrap_err(),
            "its entries up to 1 end at offset 1, but its state at 2"
        );
        assert_eq!(
            check(2, 3, Some(3)).unwrap_err(),
            "its entries up to 2 end at offset 3, but its log at 2"
        );
    }
}
