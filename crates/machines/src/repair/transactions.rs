//! The transactions whose commit or abort a repair may give up.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use highwater_controller::ClusterImage;
use highwater_coordinator::transaction::Owner;
use highwater_coordinator::{CoordinatorMachine, Limits};
use highwater_partition::LostEnds;
use highwater_proto::{CollectTree as _, ProducerId};
use highwater_storage::{AppliedState, LogId, Offset, Repair};

use super::damaged_log::DamagedLog;
use super::{coordinator_logs, events, readable};

/// How a repair ends the transactions that are open at its losses. It changes nothing yet.
#[derive(Debug, Default)]
pub struct Settlement {
    /// The transactions in doubt: where their records are, and their producers.
    pub in_doubt: Vec<(LogId, Range<Offset>, ProducerId)>,
    /// The logs in which no transaction can be ended, because their members are not known.
    pub unsettled: BTreeSet<LogId>,
    /// Whether a partition loses entries. A producer that went on could then commit a part of a
    /// transaction, or an aborted one with its next.
    pub fences_producers: bool,
    pub(super) states: BTreeMap<LogId, AppliedState>,
}

impl Settlement {
    /// `committed` has the first offsets of the transactions in doubt that the operator commits.
    pub fn plan(repair: &Repair, committed: &[(LogId, Offset)]) -> Self {
        let mut settlement = Self::default();
        for (finding, found) in repair.damaged_logs() {
            // The controller and the coordinators have no offsets.
            if found.log.next_offset() > Offset(0) {
                settlement.fences_producers = true;
                settlement.add(&DamagedLog::read(finding, found), committed);
            }
        }
        settlement
    }

    /// The owners that the coordinators on this broker know, if any transaction is in doubt.
    pub fn owners(
        &self,
        plan: &Repair,
        image: Option<&ClusterImage>,
    ) -> BTreeMap<ProducerId, Owner> {
        let logs = image
            .filter(|_| !self.in_doubt.is_empty())
            .and_then(coordinator_logs);
        let logs = logs.unwrap_or_default();
        let coordinators = plan.logs().iter().filter(|it| logs.contains(&it.log.id()));
        let known = coordinators.filter_map(|found| {
            let machine = CoordinatorMachine::new(&found.applied.snapshot, Limits::default());
            Some(machine.ok()?.owners_after(events(&readable(found))))
        });
        known.flatten().collect_tree()
    }

    fn add(&mut self, damaged: &DamagedLog<'_>, committed: &[(LogId, Offset)]) {
        let (found, log) = (damaged.found, damaged.found.log.id());
        let is_committed = |first| committed.contains(&(log, first));
        // A start reports a snapshot that cannot be used.
        let ends = LostEnds::settle(&found.applied.snapshot, &damaged.parts, is_committed);
        let LostEnds { in_doubt, snapshot } = ends.unwrap_or_default();
        let in_doubt = in_doubt
            .into_iter()
            .map(|(first, (end, id))| (log, first..end, id));
        self.in_doubt.extend(in_doubt);
        match snapshot.map(|(index, snapshot)| damaged.applied_up_to(index, snapshot)) {
            Some(Some(applied)) => _ = self.states.insert(log, applied),
            Some(None) => _ = self.unsettled.insert(log),
            None => {}
        }
    }
}
