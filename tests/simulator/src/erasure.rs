//! An erasure amid the faults of a run, with the product's passes, chunk rewrites and rounds.
//!
//! Left out: the controller's log, which loses no report here, and the purge, for which two
//! checkpoints stand. No object is ever deleted, so only the recorded ones are checked.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use highwater_backup::erasure::ChunkErasure;
use highwater_backup::partition_folder;
use highwater_consensus::{self as raft, GroupId, ReplicaId, RewriteStep, ShardOperation};
use highwater_controller::erasure::{Progress, Report};
use highwater_partition::erasure::{Keys, Pass, Selection, Step};
use highwater_partition::remote::{ErasureChecked, Name, Replacement};
use highwater_partition::{Command, PartitionRole};
use highwater_proto::BrokerId;
use highwater_proto::description::ErasureStep;
use highwater_storage::{LogReader, Offset, Rewrite, Term};
use tokio::sync::oneshot::Receiver;

use super::backup::{CLUSTER, partition_of};
use super::bug::Bug;
use super::chance::Chance;
use super::counts::Counter;
use super::durable;
use super::plan::NodeId;
use super::process::Hosted;
use super::schedule::MS;
use super::violation::{Check, Checked, broken};
use super::world::{Event, World};

/// Of the 50 keys that producers use.
const ERASED_KEYS: u8 = 12;

/// What a run knows of its erasure.
#[derive(Debug)]
pub(super) struct Erasing {
    chance: Chance,
    /// `None` until it is requested.
    progress: Option<Progress>,
    work: BTreeMap<NodeId, Work>,
    clean_objects: HashSet<u64>,
}

/// What a broker's process has done in one round.
#[derive(Debug, Default)]
struct Work {
    life: u64,
    round: u64,
    clean: BTreeSet<ReplicaId>,
    passes: BTreeMap<ReplicaId, Rewriting>,
    /// The checkpoints that it has asked for after its search, by their numbers.
    checkpoints: Vec<u64>,
}

/// A pass, with the shard's answer that it waits for.
type Rewriting = (Pass, Option<Receiver<Result<Rewrite, raft::Error>>>);

/// What a broker has found in a replica.
#[derive(PartialEq, Eq)]
enum Found {
    Nothing,
    Match,
    NotYetKnown,
}

impl Erasing {
    pub(super) fn new(chance: Chance) -> Self {
        Self {
            chance,
            progress: None,
            work: BTreeMap::new(),
            clean_objects: HashSet::new(),
        }
    }
}

impl World {
    pub(super) fn begin_erasure(&mut self) {
        for at in (0..self.plan.nodes).filter(|_| self.plan.erases) {
            let event = Event::Erase(NodeId(at));
            self.schedule.after(self.plan.trouble / 3, event);
        }
    }

    pub(super) fn missing_in_erasure(&self) -> Option<String> {
        let progress = &self.erasing.progress;
        let is_over = progress.as_ref().is_some_and(is_over);
        (self.plan.erases && !is_over).then(|| format!("the erasure is at {progress:?}"))
    }

    pub(super) fn step_erasure(&mut self, id: NodeId) -> Checked {
        if self.missing_in_erasure().is_none() {
            return Ok(());
        }
        let pause = self.erasing.chance.within(MS..=100 * MS);
        self.schedule.after(pause, Event::Erase(id));
        if self.is_paused(id) || self.nodes[id.0].process.is_none() {
            return Ok(());
        }
        let Some(progress) = self.erasing.progress.clone() else {
            return self.request_erasure();
        };
        for (group, selection) in self.ledger.erased.clone() {
            self.check_chunks(id, group, &selection, progress.round);
        }
        let life = self.nodes[id.0].life;
        let work = self.erasing.work.remove(&id);
        let work = work.filter(|it| (it.life, it.round) == (life, progress.round));
        let mut work = work.unwrap_or(Work {
            life,
            round: progress.round,
            ..Work::default()
        });
        let found = self.work_on(id, &progress, &mut work);
        self.erasing.work.insert(id, work);
        self.plan_turn(id);
        match found {
            Found::NotYetKnown => Ok(()),
            _ => self.report_erasure(id, &progress, found == Found::Match),
        }
    }

    /// Adds one partition after the other, as soon as the ledger can learn all its batches.
    fn request_erasure(&mut self) -> Checked {
        for group in Vec::from_iter(self.plan.groups.iter().map(|plan| plan.group)) {
            if self.ledger.erased.contains_key(&group) {
                continue;
            }
            let Some(end) = self.read_from_leader(group)? else {
                return Ok(());
            };
            let keys = Keys::new(&[1; 16], (0..ERASED_KEYS).map(|key| [key]));
            self.ledger.erased.insert(group, Selection { keys, end });
        }
        self.note(format_args!("an erasure is requested"));
        let first = Progress::default().next(ErasureStep::Rewrite, self.placement());
        self.erasing.progress = Some(first);
        Ok(())
    }

    /// Returns the high watermark, if all records below it can be read.
    fn read_from_leader(&mut self, group: GroupId) -> Checked<Option<Offset>> {
        let leader = self.leader_of(group).map(|(node, _)| node);
        let Some(hosted) = leader.and_then(|node| self.hosted_on(node, group)).cloned() else {
            self.elect(group);
            return Ok(None);
        };
        let log = self.log_of(&hosted);
        let mut left = log.committed();
        while !left.is_empty() {
            let read = log.read(left.start, left.end, u64::MAX).unwrap_or_default();
            let Some(last) = read.frames.last() else {
                return Ok(None);
            };
            left.start = last.next_offset();
            self.ledger.read(group, &read.frames, &hosted.reader)?;
        }
        Ok(Some(left.end))
    }

    fn elect(&mut self, group: GroupId) {
        for node in (0..self.plan.nodes).map(NodeId) {
            if self.hosted_on(node, group).is_some() && !self.is_paused(node) {
                self.operate(node, ShardOperation::ElectIfNeeded { group });
            }
        }
    }

    /// A leader replaces one object, or logs its check.
    fn check_chunks(&mut self, id: NodeId, group: GroupId, selection: &Selection, round: u64) {
        let Some(hosted) = self.hosted_on(id, group).cloned() else {
            return;
        };
        if hosted.shared.remote().is_checked(round) {
            return;
        }
        let PartitionRole::Serving { term } = hosted.shared.role() else {
            self.operate(id, ShardOperation::ElectIfNeeded { group });
            return;
        };
        let command = match self.first_replacement(group, &hosted, selection, term) {
            Ok(Some(replacement)) => {
                self.counts.add(Counter::ErasedObjects, 1);
                Command::ReplaceObject(Box::new(replacement))
            }
            Ok(None) => Command::NoteErasureChecked(ErasureChecked {
                round,
                term,
                uploaded_end: hosted.shared.remote().end(),
            }),
            Err(_) => return,
        };
        if let Some(process) = &mut self.nodes[id.0].process {
            process.ask(group, command);
        }
    }

    fn first_replacement(
        &mut self,
        group: GroupId,
        hosted: &Hosted,
        selection: &Selection,
        term: Term,
    ) -> Result<Option<Replacement>, highwater_backup::Error> {
        let remote = hosted.shared.remote();
        let first_number = remote.next_number(term);
        let mut numbers = first_number..;
        let chance = &mut self.erasing.chance;
        let mut erasure = ChunkErasure {
            objects: &*self.tiering.bucket(),
            selection,
            names: &mut || Name {
                folder: partition_folder(CLUSTER, partition_of(group)).into(),
                group,
                term,
                number: numbers.next().unwrap_or_default(),
                random: chance.next(),
            },
            log_start: hosted.shared.log_start(),
            chunk_bytes: 16 << 10,
            clean: &mut self.erasing.clean_objects,
            budget_bytes: u64::MAX,
        };
        for object in remote.objects() {
            if let Some(object) = erasure.erase(object)? {
                return Ok(Some(Replacement {
                    object,
                    first_number,
                }));
            }
        }
        Ok(None)
    }

    fn work_on(&mut self, id: NodeId, progress: &Progress, work: &mut Work) -> Found {
        if progress.reported.contains(&broker_of(id)) {
            return Found::NotYetKnown;
        }
        let mut is_known = true;
        for placed in self.placed.clone() {
            let is_own = placed.node == id && !placed.is_removed;
            let Some(selection) = self.ledger.erased.get(&placed.group).cloned() else {
                continue;
            };
            if !is_own || work.clean.contains(&placed.replica) {
                continue;
            }
            let hosted = self.hosted_on(id, placed.group).cloned();
            let hosted = hosted.filter(|hosted| {
                hosted.replica == placed.replica && hosted.shared.remote().is_checked(work.round)
            });
            let search = |hosted| self.search(id, placed.group, &hosted, selection, progress, work);
            match hosted.map_or(Found::NotYetKnown, search) {
                Found::Match => return Found::Match,
                Found::Nothing => drop(work.clean.insert(placed.replica)),
                Found::NotYetKnown => is_known = false,
            }
        }
        if is_known && (progress.step == ErasureStep::Rewrite || self.is_durable(id, work)) {
            return Found::Nothing;
        }
        Found::NotYetKnown
    }

    /// Runs a replica's pass until it needs the shard.
    fn search(
        &mut self,
        id: NodeId,
        group: GroupId,
        hosted: &Hosted,
        selection: Selection,
        progress: &Progress,
        work: &mut Work,
    ) -> Found {
        let new_pass = || {
            let high_watermark = hosted.shared.high_watermark();
            let pass = Pass::new(hosted.reader.clone(), selection, Offset(0), high_watermark);
            (pass, None)
        };
        let (mut pass, answer) = work.passes.remove(&hosted.replica).unwrap_or_else(new_pass);
        if let Some(Ok(Ok(rewrite))) = answer.map(|mut answer| answer.try_recv()) {
            pass.begun(rewrite);
        }
        let mut answer = None;
        loop {
            match pass.step() {
                Ok(Step::Read(_)) => continue,
                Ok(Step::Done) => return Found::Nothing,
                Ok(Step::Match(_)) if progress.step == ErasureStep::Confirm => return Found::Match,
                Ok(Step::Match(segment)) if segment.sealed => {
                    let indexes = segment.first_index..segment.next_index;
                    let begin = |answer| RewriteStep::BeginErasure(indexes, answer);
                    answer = Some(self.ask_to_rewrite(id, hosted, begin));
                }
                Ok(Step::Match(_)) => self.operate(id, ShardOperation::Roll { group }),
                Ok(Step::Install(rewritten)) => {
                    self.counts.add(Counter::ErasedSegments, 1);
                    let install = |answer| RewriteStep::Install(rewritten, answer);
                    drop(self.ask_to_rewrite(id, hosted, install));
                }
                Err(_) => {}
            }
            work.passes.insert(hosted.replica, (pass, answer));
            return Found::NotYetKnown;
        }
    }

    /// Asks for two checkpoints in turn, because a start may fall back on the older one.
    fn is_durable(&mut self, id: NodeId, work: &mut Work) -> bool {
        let Some(process) = &mut self.nodes[id.0].process else {
            return false;
        };
        let last = work.checkpoints.last();
        if last.is_none_or(|last| process.checkpoints.done >= *last) {
            if work.checkpoints.len() == 2 {
                return true;
            }
            work.checkpoints.push(process.ask_for_checkpoint());
        }
        self.plan_checkpoint(id);
        false
    }

    fn report_erasure(&mut self, id: NodeId, progress: &Progress, has_match: bool) -> Checked {
        self.counts.add(Counter::RepeatedErasures, has_match.into());
        let report = Report {
            id: 1,
            round: progress.round,
            broker: broker_of(id),
            has_match,
            at_ms: 0,
        };
        let brokers = (0..self.plan.nodes).map(|at| broker_of(NodeId(at)));
        let Some(mut next) = progress.after(&report, &brokers.collect(), self.placement()) else {
            return Ok(());
        };
        if self.bug == Some(Bug::ErasureNotConfirmed) && next.step == ErasureStep::Confirm {
            next.step = ErasureStep::Backups;
        }
        self.note(format_args!("{id} reports, and the erasure is at {next:?}"));
        self.erasing.progress = Some(next);
        self.check_erased()
    }

    /// Grows whenever a replica is added or removed.
    fn placement(&self) -> u64 {
        let changes = self
            .placed
            .iter()
            .map(|it| it.replica.0 + u64::from(it.is_removed));
        changes.sum()
    }

    /// Once the erasure is over: the running logs, their chunks, and what a power loss would leave.
    pub(super) fn check_erased(&mut self) -> Checked {
        if !self.erasing.progress.as_ref().is_some_and(is_over) {
            return Ok(());
        }
        for node in (0..self.plan.nodes).map(NodeId) {
            let image = self.nodes[node.0].disk.durable_image();
            let on_disk = durable::open(image, &self.plan.storage);
            for placed in self.placed.clone() {
                let selection = self.ledger.erased.get(&placed.group).cloned();
                let is_own = placed.node == node && !placed.is_removed;
                let Some(selection) = selection.filter(|_| is_own) else {
                    continue;
                };
                let mut logs = on_disk.iter().flat_map(|opened| &opened.logs);
                let found = logs.find(|found| found.log.id().0 == placed.replica.0);
                let mut is_left = found.is_some_and(|it| has_match(it.log.reader(), &selection));
                if let Some(hosted) = self.hosted_on(node, placed.group).cloned() {
                    let chunk = self.first_replacement(placed.group, &hosted, &selection, Term(0));
                    // A replica that has just started may not have applied the replacements again.
                    let has_chunk =
                        hosted.shared.role().is_serving() && matches!(chunk, Ok(Some(_)));
                    is_left |= has_chunk || has_match(hosted.reader, &selection);
                }
                if is_left {
                    let detail = format!("replica {} has an erased record", placed.replica.0);
                    return broken(Check::ErasedStaysGone, detail);
                }
            }
        }
        Ok(())
    }
}

fn is_over(progress: &Progress) -> bool {
    progress.step > ErasureStep::Confirm
}

fn broker_of(node: NodeId) -> BrokerId {
    BrokerId(u32::try_from(node.0).expect("a run has few brokers"))
}

/// Whether the readable part of a log has a selected record.
fn has_match(log: LogReader, selection: &Selection) -> bool {
    let mut pass = Pass::new(log, selection.clone(), Offset(0), selection.end);
    loop {
        match pass.step() {
            Ok(Step::Read(_)) => {}
            step => return matches!(step, Ok(Step::Match(_))),
        }
    }
}
