//! The end of a run: the trouble stops, everything starts anew, and what is left is looked at.

use highwater_consensus::{GroupId, ReplicaStatus};
use highwater_partition::{PartitionLog, PartitionRole};
use highwater_storage::Offset;
use highwater_storage::fs::CrashMode;

use super::durable;
use super::ledger::{BatchNumber, Seen};
use super::node::Placed;
use super::plan::{NodeId, is_plain};
use super::schedule::{MS, SECOND};
use super::violation::{Check, Checked, broken};
use super::world::{Event, World};

/// The interval between checks whether the cluster has recovered, in microseconds.
const LOOK: u64 = 250 * MS;
/// How long the cluster may take to recover, in microseconds. A managed one gets twice that.
const PATIENCE: u64 = 60 * SECOND;

impl World {
    /// Heals the network and the disks and starts every broker anew: after an orderly crash, or
    /// after the power went.
    pub(super) fn end_trouble(&mut self) -> Checked {
        self.calm_since = Some(self.now());
        self.note(format_args!("the trouble is over"));
        self.network.heal();
        self.fate = self.perils.chance.split();
        let mode = *self.fate.pick(&[
            None,
            Some(CrashMode::Process),
            Some(CrashMode::PowerDropped),
        ]);
        for at in 0..self.plan.nodes {
            let id = NodeId(at);
            let node = &mut self.nodes[at];
            (node.paused_until, node.slow_until) = (self.schedule.now(), self.schedule.now());
            node.disk.clear_faults();
            node.disk.end_shortage();
            // A process that met a failing disk does not recover by itself.
            let mode = mode.or(node.is_excused.then_some(CrashMode::Process));
            if let Some(mode) = mode.filter(|_| node.process.is_some()) {
                self.crash(id, mode);
            }
            self.nodes[at].is_excused = false;
            self.nodes[at].is_full = false;
            self.restart(id)?;
            self.resume(id);
        }
        for producer in 0..self.producers.len() {
            self.make_batch(producer);
            self.send_batches(producer);
        }
        if let Some(committer) = &mut self.committer {
            committer.begin_end();
        }
        self.schedule.after(LOOK, Event::Judge);
        Ok(())
    }

    /// Checks whether the cluster has recovered, and then runs all final checks.
    pub(super) fn judge(&mut self) -> Checked {
        match self.what_is_missing() {
            None => {
                self.is_done = true;
                self.note(format_args!("all is well again"));
                self.check_transactions()?;
                self.check_points()?;
                self.check_cached()?;
                self.check_disks()?;
                self.check_erased()?;
                self.drain()
            }
            Some(missing) => {
                let since = self.calm_since.unwrap_or_default();
                if self.now() > since.plus(PATIENCE << u8::from(self.plan.is_managed)) {
                    return self.not_live(missing);
                }
                self.note(format_args!("not yet: {missing}"));
                self.nudge();
                self.schedule.after(LOOK, Event::Judge);
                Ok(())
            }
        }
    }

    /// Producers that send a batch once send another, and so do those without a leader: an
    /// unstarted group of one voter wakes up only on a request.
    fn nudge(&mut self) {
        for number in 0..self.producers.len() {
            let producer = &self.producers[number];
            let is_due = !producer.is_idempotent() || self.leader_of(producer.group).is_none();
            if is_due && producer.pending.is_empty() {
                self.make_batch(number);
                self.send_batches(number);
            }
        }
    }

    /// What has not come back yet.
    fn what_is_missing(&self) -> Option<String> {
        for producer in &self.producers {
            if let Some(pending) = producer.pending.front() {
                return Some(format!(
                    "batch {} of group {} is not acknowledged",
                    pending.number.0, producer.group.0
                ));
            }
        }
        if let Some(moving) = self.moves.first() {
            return Some(format!("a replica of group {} still moves", moving.group.0));
        }
        if self.plan.is_managed
            && let Some(missing) = self.missing_in_management()
        {
            return Some(missing);
        }
        let mut groups = self.plan.all_groups().map(|plan| plan.group);
        let missing = groups.find_map(|group| self.missing_in(group));
        let missing = missing.or_else(|| self.find_damage());
        let missing = missing.or_else(|| self.actors.missing());
        let missing = missing.or_else(|| self.missing_in_erasure());
        let missing = missing.or_else(|| self.missing_in_cache());
        missing.or_else(|| self.committer.as_ref()?.missing())
    }

    fn missing_in(&self, group: GroupId) -> Option<String> {
        let mut statuses = Vec::new();
        let mut leads = false;
        let is_in = |placed: &&Placed| placed.group == group && !placed.is_removed;
        for placed in self.placed.iter().filter(is_in) {
            let process = self.nodes[placed.node.0].process.as_ref();
            let hosted = process.and_then(|process| process.hosted().get(&group));
            let status = process.and_then(|process| process.shard.status(group));
            let (Some(hosted), Some(status)) = (hosted, status) else {
                return Some(format!("replica {} does not run", placed.replica.0));
            };
            if status.failure.is_some() {
                return Some(format!("replica {} is quarantined", placed.replica.0));
            }
            leads |= matches!(hosted.shared.role(), PartitionRole::Serving { .. });
            statuses.push(status);
        }
        if !leads {
            return Some(format!("group {} has no leader: {statuses:?}", group.0));
        }
        let place = |status: &ReplicaStatus| (status.last, status.commit, status.applied);
        let first = place(&statuses[0]);
        let is_settled = first.0 == first.1 && first.1 == first.2;
        if !is_settled || statuses.iter().any(|status| place(status) != first) {
            return Some(format!(
                "the replicas of group {} differ: {statuses:?}",
                group.0
            ));
        }
        None
    }

    /// If the power went now, each log that was durable and never damaged would come back whole.
    fn check_disks(&self) -> Checked {
        let marked = &self.damaged | &self.range_repairs.replicas;
        for node in self.nodes.iter().filter(|node| node.process.is_some()) {
            let whole = durable::survey(node.disk.durable_image(), &self.plan.storage).whole;
            let own = self
                .placed
                .iter()
                .filter(|it| it.node == node.id && !it.is_removed);
            let mut due = own.map(|it| it.replica).filter(|it| node.was_durable(*it));
            if let Some(lost) = due.find(|it| !whole.contains(it) && !marked.contains(it)) {
                let detail = format!(
                    "a power loss of {} would damage replica {}",
                    node.id, lost.0
                );
                return broken(Check::LogsComeBack, detail);
            }
        }
        Ok(())
    }

    /// Reads every replica from end to end.
    fn drain(&mut self) -> Checked {
        for placed in self.placed.clone() {
            if placed.is_removed || placed.is_coordinator || !is_plain(placed.group) {
                continue;
            }
            let process = self.nodes[placed.node.0].process.as_ref();
            let hosted = process.and_then(|process| process.hosted().get(&placed.group));
            let Some(hosted) = hosted.cloned() else {
                continue;
            };
            if hosted.reader.cleaned().compacted_below.0 > 0 {
                if self.check_compacted(placed.group, &hosted)? {
                    continue;
                }
                return broken(
                    Check::NoAckedLoss,
                    format!("replica {} cannot be read", placed.replica.0),
                );
            }
            let marks = (hosted.shared.log_start(), hosted.shared.high_watermark());
            let found = self.drain_one(placed.group, &self.log_of(&hosted), marks)?;
            self.ledger
                .check_nothing_lost(placed.group, marks.0.0, &found)?;
            self.ledger.check_producers(placed.group, &found)?;
            self.note(format_args!(
                "replica {} holds {} batches from {} to {}",
                placed.replica.0,
                found.len(),
                marks.0,
                marks.1
            ));
        }
        Ok(())
    }

    /// The batches from the log start to the high watermark; they follow one another without a gap.
    fn drain_one(
        &mut self,
        group: GroupId,
        log: &PartitionLog,
        (start, high): (Offset, Offset),
    ) -> Checked<Vec<(u64, BatchNumber)>> {
        let mut found = Vec::new();
        let mut next = start;
        while next < high {
            let read = match log.read(next, high, durable::READ_BYTES) {
                Ok(read) => read,
                Err(error) => {
                    let detail = format!("group {} cannot be read at {next}: {error}", group.0);
                    return broken(Check::NoAckedLoss, detail);
                }
            };
            let before = next;
            for frame in &read.frames {
                // The first batch may begin below the log start.
                if frame.base_offset > next || frame.base_offset < next && next > start {
                    let detail = format!("group {} has a gap at {next}", group.0);
                    return broken(Check::ReplicasAgree, detail);
                }
                next = frame.next_offset();
                let number = self.ledger.found(group, frame, Seen::Drained)?;
                found.extend(number.map(|number| (frame.base_offset.0, number)));
            }
            if next == before {
                let detail = format!("group {} ends at {next}, below {high}", group.0);
                return broken(Check::NoAckedLoss, detail);
            }
        }
        Ok(found)
    }
}
