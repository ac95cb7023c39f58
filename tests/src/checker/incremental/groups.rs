//! What the members of a group read and committed.

use std::collections::BTreeMap;

use super::Offsets;
use super::ledger::Ledger;
use super::log::{Log, Run};
use super::round::PARTITIONS;
use crate::checker::{Rule, Violation};

/// A group reads every committed record at least once. It reads one again only after an
/// assignment, and never one below an offset that it had committed by then.
#[derive(Debug, Default)]
pub(super) struct Group {
    /// What was read and is not settled yet.
    runs: [Vec<Run>; PARTITIONS],
    /// The least offset that may come next, by member and partition.
    positions: BTreeMap<(u32, usize), u64>,
    reached: Offsets,
    committed: Offsets,
}

impl Group {
    pub(super) fn assigned(&mut self, member: u32, partition: usize) {
        (self.positions).insert((member, partition), self.committed[partition]);
    }

    pub(super) fn read(&mut self, member: u32, run: Run) -> Option<Violation> {
        self.runs[run.partition].push(run);
        self.reached[run.partition] = self.reached[run.partition].max(run.end());
        let least = self.positions.insert((member, run.partition), run.end())?;
        (run.offset < least).then(|| {
            Rule::PositionRises.broken(format!("member {member} was at {least}, and got {run:?}"))
        })
    }

    pub(super) fn committed(&mut self, partition: usize, offset: u64) {
        self.committed[partition] = self.committed[partition].max(offset);
    }

    pub(super) fn reached(&self) -> Offsets {
        self.reached
    }

    /// The highest offsets that it is known to have committed.
    pub(super) fn offsets(&self) -> Offsets {
        self.committed
    }

    /// The cluster showed committed offsets, at a time when those in `known` had been reached.
    pub(super) fn shown(&mut self, known: Offsets, shown: Offsets, wrong: &mut Vec<Violation>) {
        if (0..PARTITIONS).any(|at| shown[at] < known[at]) {
            let what = format!("committed offsets fell from {known:?} to {shown:?}");
            wrong.push(Rule::PositionRises.broken(what));
        }
        (0..PARTITIONS).for_each(|at| self.committed(at, shown[at]));
    }

    /// Compares what it read with the logs, which are new from `starts` on. Returns the number of
    /// records.
    pub(super) fn judge(
        &mut self,
        logs: &[Log; PARTITIONS],
        starts: Offsets,
        ledger: &Ledger,
        wrong: &mut Vec<Violation>,
    ) -> u64 {
        let mut records = 0;
        for ((log, start), runs) in logs.iter().zip(starts).zip(&mut self.runs) {
            let part = |offsets| Vec::from_iter(runs.iter().filter_map(|run| run.within(&offsets)));
            let (due, later) = (part(0..log.end()), part(log.end()..u64::MAX));
            *runs = later;
            records += due.iter().map(|run| run.count).sum::<u64>();
            if let Some(run) = due.iter().find(|run| !log.holds(run)) {
                let rule = match ledger.is_aborted(run.round) {
                    true => Rule::AbortedIsHidden,
                    false => Rule::ReadIsKept,
                };
                wrong.push(rule.broken(format!("it got {run:?}, which the log does not have")));
            }
            if let Some(run) = log.first_missing(start..log.end(), &due) {
                wrong.push(Rule::GroupReadsAll.broken(format!("it never got {run:?}")));
            }
        }
        records
    }
}
