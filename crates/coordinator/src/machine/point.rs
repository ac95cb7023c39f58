//! What a point of the backup needs to know of a coordinator.

use std::sync::Arc;

use bytes::Bytes;
use highwater_consensus::machine::{Decision, Timestamp};
use highwater_proto::transaction::Outcome;

use super::CoordinatorMachine;
use crate::command::Response;
use crate::group::{Group, Kind};
use crate::share::group::as_share;
use crate::snapshot;
use crate::state::{Entry, State};
use crate::transaction::Phase;

impl CoordinatorMachine {
    /// Whether a transaction is committed, or may be, and some participant may not know it yet.
    pub(crate) fn is_committing(&self) -> bool {
        let mut phases = self.transactions(..).map(|(_, it)| it.phase);
        phases.any(|phase| matches!(phase, Phase::Staging | Phase::Prepare(Outcome::Commit)))
    }

    pub(crate) fn answer_when_applied(&self, response: Response) -> Decision<Response> {
        self.propose(Vec::new(), response)
    }

    /// The snapshot of a coordinator whose members have all left by `now`, and which knows no
    /// transaction.
    pub(crate) fn offsets_snapshot(&self, now: Timestamp) -> Bytes {
        let emptied = |(id, entry): (&Arc<str>, &Entry)| {
            let mut group = Group {
                epoch: entry.group.epoch,
                ..Group::new(entry.group.empty_since_ms.unwrap_or(now.0))
            };
            match as_share(&entry.group) {
                Some(share) => group.kind = Kind::Share(share.without_members()),
                None if entry.offsets.is_empty() => return None,
                None => {}
            }
            let (group, offsets) = (Arc::new(group), entry.offsets.clone());
            Some((Arc::clone(id), Entry { group, offsets }))
        };
        snapshot::encode(&State {
            groups: self.applied.groups.iter().filter_map(emptied).collect(),
            ..State::default()
        })
    }
}
