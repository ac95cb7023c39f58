//! The transactions whose commit or abort a repair may give up.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use highwater_partition::{LogPart, LostEnds};
use highwater_storage::{
    AppliedState, Finding, FrameKind, LogId, Offset, RaftIndex, RecoveredLog, Repair, Result,
};

use super::is_sole_member;

/// How a repair ends the transactions that are open at its losses. It changes nothing yet.
#[derive(Debug, Default)]
pub struct Settlement {
    /// The first offsets of the transactions in doubt, and up to where their records go.
    pub in_doubt: Vec<(LogId, Range<Offset>)>,
    /// The logs in which no transaction can be ended, because other replicas have a say.
    pub unsettled: BTreeSet<LogId>,
    pub(super) states: BTreeMap<LogId, AppliedState>,
}

impl Settlement {
    /// `committed` has the first offsets of the transactions in doubt that the operator commits.
    ///
    /// # Errors
    /// When the disk cannot read.
    pub fn plan(repair: &Repair, committed: &[(LogId, Offset)]) -> Result<Self> {
        let mut settlement = Self::default();
        for (finding, found) in repair.damaged_logs() {
            // The controller and the coordinators have no offsets.
            if finding.missing.iter().any(|it| it.to_offset > Offset(0)) {
                settlement.add(finding, found, committed)?;
            }
        }
        Ok(settlement)
    }

    fn add(
        &mut self,
        finding: &Finding,
        found: &RecoveredLog,
        committed: &[(LogId, Offset)],
    ) -> Result<()> {
        let (log, parts) = (finding.log, unapplied_parts(finding, found)?);
        let is_committed = |first| committed.contains(&(log, first));
        // A start reports a snapshot that cannot be used.
        let ends = LostEnds::settle(&found.applied.snapshot, &parts, is_committed);
        let LostEnds { in_doubt, snapshot } = ends.unwrap_or_default();
        let in_doubt = in_doubt.into_iter().map(|(first, end)| (log, first..end));
        self.in_doubt.extend(in_doubt);
        let Some((index, snapshot)) = snapshot else {
            return Ok(());
        };
        match found.log.term_at(index)? {
            Some(term) if may_apply(found, &parts, index) => {
                let applied = AppliedState {
                    index,
                    term,
                    snapshot,
                    conf_state: found.applied.conf_state.clone(),
                };
                self.states.insert(log, applied);
            }
            _ => _ = self.unsettled.insert(log),
        }
        Ok(())
    }
}

/// Whether the entries up to `last` are committed, and leave the members as they are.
fn may_apply(found: &RecoveredLog, parts: &[LogPart], last: RaftIndex) -> bool {
    let changes_members = |part: &LogPart| match part {
        LogPart::Kept(frame) => frame.kind == FrameKind::ConfChange && frame.index <= last,
        LogPart::Lost(_) => false,
    };
    (is_sole_member(found) || last <= found.log.hard_state().commit)
        && !parts.iter().any(changes_members)
}

fn unapplied_parts(finding: &Finding, found: &RecoveredLog) -> Result<Vec<LogPart>> {
    let (mut next, end) = (found.applied.index.next(), finding.last_index.next());
    let mut parts = vec![];
    while next < end {
        let hole = finding.missing.iter().find(|it| it.to > next);
        let hole = hole.filter(|it| it.from < end);
        for frame in found.log.frames(next..hole.map_or(end, |it| it.from)) {
            parts.push(LogPart::Kept(frame?));
        }
        let Some(hole) = hole else { break };
        match parts.last_mut() {
            Some(LogPart::Lost(last)) => (last.to, last.to_offset) = (hole.to, hole.to_offset),
            _ => parts.push(LogPart::Lost(*hole)),
        }
        next = hole.to;
    }
    Ok(parts)
}
