//! What a damaged log holds after its applied state.

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_consensus::Members;
use highwater_controller::{ClusterImage, is_controller_log};
use highwater_partition::LogPart;
use highwater_proto::CollectTree as _;
use highwater_storage::{
    AppliedState, Finding, Frame, LogId, MissingFrames, RaftIndex, RecoveredLog, Repair,
};

use super::members::{is_alone, members_after, replica_of};
use super::{controller_log, trusted_image};

pub(super) struct DamagedLog<'a> {
    pub(super) found: &'a RecoveredLog,
    pub(super) parts: Vec<LogPart>,
}

/// Whether a damaged log has other replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replicated {
    /// The log says so, or the controller.
    Certainly,
    /// A move adds some. Until it is cancelled, they would keep what a repair gives up.
    Moving,
    /// That move is cancelled, but the entry that gave them a vote may be lost.
    CancelledMove,
    /// The controller's log cannot tell, because it has lost entries too.
    Perhaps,
}

/// The damaged logs that may have other replicas at their end. The last checkpoint may not know
/// them, and neither may the entries that are left.
pub fn replicated_logs(repair: &Repair) -> BTreeMap<LogId, Replicated> {
    let shared = trusted_image(repair.logs()).as_ref().map(shared_logs);
    let unknown = controller_log(repair.logs()).map(|_| Replicated::Perhaps);
    let judge = |log: &DamagedLog<'_>| {
        let told = (shared.as_ref()).map_or(unknown, |it| it.get(&log.found.log.id()).copied());
        match (log.has_lost_entries(), !is_alone(log.found)) {
            _ if log.has_other_voters() => Some(Replicated::Certainly),
            // Its learners may have become voters. Repaired, it would pass for a whole one.
            (has_lost, has_learners) if is_controller_log(log.found) => {
                (has_lost && has_learners).then_some(Replicated::Certainly)
            }
            (true, _) => told,
            // Its members are known, and those of a cancelled move are deleted.
            (false, true) => told.filter(|it| *it != Replicated::CancelledMove),
            (false, false) => None,
        }
    };
    let all = repair.damaged_logs();
    all.filter_map(|(it, found)| Some((it.log, judge(&DamagedLog::read(it, found))?)))
        .collect_tree()
}

/// The logs of the partitions that have several replicas, or are getting them.
fn shared_logs(image: &ClusterImage) -> BTreeMap<LogId, Replicated> {
    let mut shared = BTreeMap::new();
    for partition in image.topics().flat_map(|it| &it.partitions) {
        let replicated = match &partition.reassignment {
            _ if partition.replicas.len() > 1 => Replicated::Certainly,
            _ if partition.adding().next().is_none() => continue,
            Some(moving) if moving.is_cancelled => Replicated::CancelledMove,
            _ => Replicated::Moving,
        };
        shared.extend((partition.everybody()).map(|it| (LogId(it.id.0), replicated)));
    }
    shared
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

    /// The applied state with this snapshot. The entry at `index` need not be committed: a log with
    /// other voters continues only in a recovery, which takes all its entries as committed.
    pub(super) fn applied_up_to(&self, index: RaftIndex, snapshot: Bytes) -> Option<AppliedState> {
        let log = &self.found.log;
        Some(AppliedState {
            index,
            term: log.term_at(index).ok()??,
            snapshot,
            conf_state: self.conf_state_at(index)?,
        })
    }

    fn has_lost_entries(&self) -> bool {
        self.parts.iter().any(|it| matches!(it, LogPart::Lost(_)))
    }

    fn has_other_voters(&self) -> bool {
        let members = members_after(self.found, self.frames());
        let members = members.unwrap_or_else(|| Members::as_of(&self.found.applied));
        let mut voters = members.voters.iter().chain(&members.outgoing);
        voters.any(|it| *it != replica_of(self.found))
    }

    fn conf_state_at(&self, index: RaftIndex) -> Option<Bytes> {
        let frames = self.frames().filter(|frame| frame.index <= index);
        Members::conf_state_after(&self.found.applied, frames).ok()
    }

    fn frames(&self) -> impl Iterator<Item = &Frame> {
        self.parts.iter().filter_map(|part| match part {
            LogPart::Kept(frame) => Some(frame),
            LogPart::Lost(_) => None,
        })
    }
}
