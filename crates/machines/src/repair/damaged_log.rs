//! What a damaged log holds after its applied state.

use std::collections::BTreeSet;

use bytes::Bytes;
use highwater_consensus::{Members, ReplicaId};
use highwater_partition::LogPart;
use highwater_storage::{
    AppliedState, Finding, LogId, MissingFrames, RaftIndex, RecoveredLog, Repair,
};

pub(super) struct DamagedLog<'a> {
    pub(super) found: &'a RecoveredLog,
    pub(super) parts: Vec<LogPart>,
}

/// The damaged logs that have other voters at their end. The last checkpoint may not know them.
pub fn replicated_logs(repair: &Repair) -> BTreeSet<LogId> {
    let all = repair.damaged_logs();
    let replicated =
        all.filter(|(finding, found)| DamagedLog::read(finding, found).has_other_voters());
    replicated.map(|(finding, _)| finding.log).collect()
}

impl<'a> DamagedLog<'a> {
    /// It ends early at an entry that cannot be read and is not known to be missing.
    pub(super) fn read(finding: &Finding, found: &'a RecoveredLog) -> Self {
        let (mut next, end) = (found.applied.index.next(), finding.last_index.next());
        let mut parts = vec![];
        while next < end {
            let hole = finding.missing.iter().find(|it| it.to > next);
            let hole = hole.filter(|it| it.from < end);
            for frame in found.log.frames(next..hole.map_or(end, |it| it.from)) {
                match frame {
                    Ok(frame) => parts.push(LogPart::Kept(frame)),
                    Err(_) => return Self { found, parts },
                }
            }
            match (parts.last_mut(), hole) {
                (Some(LogPart::Lost(last)), Some(hole)) => {
                    (last.to, last.to_offset) = (hole.to, hole.to_offset);
                }
                _ => parts.extend(hole.copied().map(LogPart::Lost)),
            }
            next = hole.map_or(end, |it| it.to);
        }
        // Most transactions that are open at an unknown end have lost nothing, and their
        // coordinators end them. As a loss without offsets, it puts them in doubt and aborts none.
        if finding.unknown_tail && next == found.log.last_index().next() {
            parts.push(LogPart::Lost(MissingFrames {
                from: next,
                to: next,
                from_offset: found.log.next_offset(),
                to_offset: found.log.next_offset(),
            }));
        }
        Self { found, parts }
    }

    /// The applied state with this snapshot; `None` if `index` may not be committed.
    pub(super) fn applied_up_to(&self, index: RaftIndex, snapshot: Bytes) -> Option<AppliedState> {
        let log = &self.found.log;
        if index > log.hard_state().commit && self.has_other_voters() {
            return None;
        }
        Some(AppliedState {
            index,
            term: log.term_at(index).ok()??,
            snapshot,
            conf_state: self.conf_state_at(index)?,
        })
    }

    fn has_other_voters(&self) -> bool {
        let (log, mut last) = (&self.found.log, self.found.applied.clone());
        last.conf_state = self
            .conf_state_at(log.last_index())
            .unwrap_or(last.conf_state);
        let Members {
            voters, outgoing, ..
        } = Members::as_of(&last);
        voters
            .iter()
            .chain(&outgoing)
            .any(|it| *it != ReplicaId(log.id().0))
    }

    fn conf_state_at(&self, index: RaftIndex) -> Option<Bytes> {
        let frames = self.parts.iter().filter_map(|part| match part {
            LogPart::Kept(frame) if frame.index <= index => Some(frame),
            _ => None,
        });
        Members::conf_state_after(&self.found.applied, frames).ok()
    }
}
