//! Partitions that lose their majority and are recovered from one replica, in the runs that ask
//! for it.
//!
//! The operator is impatient: it asks as soon as a majority is down, and the controller has to
//! refuse until that is lost. It gives a recovered partition its replicas again. The brokers that
//! were given up come back later, with their logs.
//!
//! Left out: the controller's own recovery, and clients of a recovered coordinator.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_consensus::{Error, FoundLog, GroupId, LogSource, ReplicaId, ShardOperation};
use highwater_controller::reconcile::{Presence, StartReplica};
use highwater_controller::{
    ClusterImage, Command, Partition, RecoverPartition, RecoveryReport, ReplicaAssignment,
    SetReplicationFactor, Topic, Trace,
};
use highwater_proto::{BrokerId, PartitionIndex};
use highwater_storage::Offset;
use tokio::sync::oneshot::{self, Receiver};

use super::{SEGMENT_BYTES, broker_of, node_of, since};
use crate::bug::Bug;
use crate::counts::Counter;
use crate::durable;
use crate::node::Placed;
use crate::plan::NodeId;
use crate::schedule::{SECOND, Time};
use crate::violation::{Check, Checked, broken};
use crate::world::{Event, World};

/// How many times sooner than in a real cluster a silent broker is lost.
const PACE: u32 = 10;
/// After so much silence, at that pace, the operator takes a broker for lost.
const ASKS_AFTER: Duration = Duration::from_secs(10);
/// The silence that the manual promises to wait for, and the same for a decommissioned broker.
const PROMISED: [Duration; 2] = [Duration::from_secs(60), Duration::from_secs(5)];

/// What the simulator knows of recoveries.
#[derive(Debug, Default)]
pub(super) struct Recoveries {
    /// What the operator saw of each replica that it wanted to keep, by its old group.
    inspected: BTreeMap<(GroupId, ReplicaId), Inspection>,
    /// The replicas that were given up.
    pub(super) abandoned: BTreeSet<ReplicaId>,
    /// The new groups that were started.
    begun: BTreeSet<GroupId>,
    /// Those that were reported to the controller.
    reported: BTreeSet<GroupId>,
    /// When the next majority may be lost, in the runs that lose one at a time.
    pub(super) next_loss_at: Option<Time>,
}

#[derive(Debug, Default)]
struct Inspection {
    /// Below it the replica held all that is committed.
    agreed_end: Offset,
    /// The longest silence of each broker that was to be given up.
    silences: BTreeMap<BrokerId, Duration>,
}

/// How far a process is with one recovery.
pub(super) enum Recovering {
    /// The replica leaves its old group.
    Unloading(Receiver<Result<FoundLog, Error>>),
    /// It runs in the new one, which the checkpoint of this number makes durable.
    Running(u64),
}

impl World {
    /// One replica of some partition is cut off from the others, whose brokers then go down for
    /// long.
    pub(super) fn lose_majority(&mut self) {
        if Some(self.now()) < self.management.recoveries.next_loss_at {
            return;
        }
        let group = self.fate.pick(&self.placed).group;
        let holders = self.placed.iter().filter(|placed| placed.group == group);
        let mut holders = Vec::from_iter(holders.map(|placed| placed.node));
        // The controller needs its majority, so one of its voters is spared.
        let voters = self.controller().map(|(_, members)| members.voters);
        let voters = Vec::from_iter(voters.iter().flatten().filter_map(|id| self.node_of(*id)));
        let first = self.fate.place(holders.len());
        holders.rotate_left(first);
        let spared = holders.iter().position(|node| voters.contains(node));
        let survivor = holders.remove(spared.unwrap_or(0));
        let apart = self.fate.within(0..=4 * SECOND);
        for node in holders {
            self.network.cut(survivor, node);
            self.network.cut(node, survivor);
            let until = self.now().plus(self.fate.within(8 * SECOND..=25 * SECOND));
            self.schedule.after(apart, Event::SwitchOff(node, until));
            if let Some(next) = &mut self.management.recoveries.next_loss_at {
                *next = until.max(*next);
            }
        }
        self.schedule.after(apart, Event::Repair);
    }

    /// The operator looks at the partitions of one broker.
    pub(super) fn look_for_recoveries(&mut self, id: NodeId) {
        let image = Arc::clone(&self.management.newest);
        for topic in image.topics() {
            for (index, partition) in topic.numbered() {
                if self.calm_since.is_none() {
                    self.inspect(id, topic, index, partition);
                }
                let is_kept_here = partition.replicas[0].broker == broker_of(id);
                let is_short = partition.recovery.is_some() && !partition.is_changing();
                if is_short && is_kept_here && !topic.is_internal() {
                    let command = Command::SetReplicationFactor(SetReplicationFactor {
                        topic: topic.name.clone(),
                        topic_id: None,
                        replication_factor: topic.replication_factor,
                        avoid: self.absence(id).down,
                        validate_only: false,
                    });
                    self.ask(id, &command);
                }
            }
        }
    }

    /// Asks for a recovery if the partition lacks a majority and its best replica is here.
    fn inspect(
        &mut self,
        id: NodeId,
        topic: &Topic,
        index: PartitionIndex,
        partition: &Partition,
    ) -> Option<()> {
        let silence = |at: &ReplicaAssignment| {
            let seen_at = self.management.seen_at.get(&node_of(at.broker))?;
            Some((at.broker, since(*seen_at, self.now()) * PACE))
        };
        let mut silent = BTreeMap::from_iter(partition.one_per_broker().filter_map(silence));
        silent.retain(|_, silence| *silence >= ASKS_AFTER);
        silent.first_key_value()?;
        let left = partition
            .everybody()
            .filter(|at| !silent.contains_key(&at.broker));
        let (left, group) = (Vec::from_iter(left), partition.group);
        let statuses = left.iter().filter_map(|at| {
            let status = self.nodes[node_of(at.broker).0]
                .process
                .as_ref()?
                .shard
                .status(group)?;
            let is_new = !partition.replicas.contains(at);
            let is_of_use = status.members.votes(at.id) || is_new && status.last.0 > 0;
            (status.replica == at.id && is_of_use).then_some((at.broker, status))
        });
        let (broker, best) = statuses.max_by_key(|(_, it)| (it.last_term, it.last))?;
        let process = self.nodes[id.0].process.as_ref()?;
        let is_durable = process.sync.is_none() && !process.store.has_unsynced();
        let has_majority =
            (best.members).have_majority(|voter| left.iter().any(|at| at.id == *voter));
        if broker != broker_of(id) || has_majority || !is_durable {
            return None;
        }
        let hosted = process.hosted().get(&group)?;
        let (start, end) = (self.log_of(hosted).start_on_disk(), best.next_offset);
        let frames = hosted.reader.read(start, end, u64::MAX).ok()?.frames;
        let inspected = &mut self.management.recoveries.inspected;
        let inspection = inspected.entry((group, best.replica)).or_default();
        inspection.agreed_end = self.ledger.agreed_end(group, start, &frames);
        for (broker, silence) in &silent {
            let longest = inspection.silences.entry(*broker).or_default();
            *longest = (*silence).max(*longest);
        }
        let command = Command::RecoverPartition(RecoverPartition {
            topic: topic.name.clone(),
            topic_id: Some(topic.id),
            partition: index,
            epoch: partition.epoch,
            survivor: best.replica,
            lost: silent.keys().copied().collect(),
            log_end_offset: end.0,
            is_lossy: true,
            traces: (silent
                .into_iter()
                .map(|(id, silence)| (id, Trace::Silent(silence))))
            .collect(),
        });
        self.ask(id, &command);
        Some(())
    }

    /// Judges the recoveries between the newest image and the next, and has the clients follow.
    pub(super) fn witness_recoveries(&mut self, image: &ClusterImage) -> Checked {
        for (topic, index, recovery) in image.recovered() {
            let before = self.management.newest.partition(topic.id, index);
            let both = before.cloned().zip(topic.partition(index));
            let Some((before, now)) = both.filter(|(before, now)| before.group != now.group) else {
                continue;
            };
            let (recoveries, survivor) = (&mut self.management.recoveries, now.replicas[0].id);
            let others = before
                .everybody()
                .map(|at| at.id)
                .filter(|id| *id != survivor);
            recoveries.abandoned.extend(others);
            let inspection = &recoveries.inspected[&(before.group, survivor)];
            for broker in &recovery.lost {
                let is_named = self.management.leaving.contains(&node_of(*broker));
                let silence = inspection.silences[broker];
                if silence < PROMISED[usize::from(is_named)] {
                    let detail =
                        format!("broker {broker} of {before:?} was silent for {silence:?}");
                    return broken(Check::OnlyLostAbandoned, detail);
                }
            }
            let agreed_end = inspection.agreed_end;
            let lost = self.ledger.recover(before.group, now.group, agreed_end);
            self.note_only_copies(before.group, agreed_end);
            self.counts.add(Counter::Recoveries, 1);
            (self.counts).add(
                Counter::RecoveriesAmidMoves,
                before.reassignment.is_some().into(),
            );
            self.counts.add(Counter::AbandonedBatches, lost);
            for plan in self
                .plan
                .groups
                .iter_mut()
                .filter(|it| it.group == before.group)
            {
                plan.group = now.group;
            }
            for producer in self
                .producers
                .iter_mut()
                .filter(|it| it.group == before.group)
            {
                producer.begin_anew(now.group);
            }
        }
        Ok(())
    }

    /// Now and then the power goes soon after a recovery has begun, which perils would seldom hit.
    fn interrupt_some(&mut self, id: NodeId) {
        if self.calm_since.is_none() && self.fate.percent(25) {
            let soon = self.fate.within(0..=SECOND);
            let back_at = self.now().plus(soon + SECOND / 2);
            self.schedule.after(soon, Event::SwitchOff(id, back_at));
        }
    }

    /// Takes the next step of a broker's reconciler towards a replica that is alone in a new group.
    pub(super) fn recover_as_sole_voter(&mut self, id: NodeId, start: &StartReplica) -> Checked {
        let Some(process) = &mut self.nodes[id.0].process else {
            return Ok(());
        };
        let (location, group, replica) = (start.location, start.group, start.location.replica);
        let placed = Placed {
            is_coordinator: start.is_coordinator,
            ..Placed::new(group, replica, id, SEGMENT_BYTES)
        };
        let runs_in = process.group_of(replica);
        let (next, found) = match process.agent.reconciling.recovering.remove(&group) {
            Some(Recovering::Unloading(mut unloaded)) => match unloaded.try_recv() {
                Ok(found) => (None, found.ok()),
                Err(_) => (Some(Recovering::Unloading(unloaded)), None),
            },
            Some(running) => (Some(running), None),
            None if runs_in == Some(group) => {
                process.operate(ShardOperation::ElectIfNeeded { group });
                let is_hasty = self.bug == Some(Bug::RecoveryReportedEarly);
                let number = if is_hasty {
                    0
                } else {
                    process.ask_for_checkpoint()
                };
                (Some(Recovering::Running(number)), None)
            }
            None if let Some(old) = runs_in => {
                let (answer, unloaded) = oneshot::channel();
                process.operate(ShardOperation::Unload {
                    group: old,
                    replica,
                    answer,
                });
                process.no_longer_host(&Placed {
                    group: old,
                    ..placed.clone()
                });
                (Some(Recovering::Unloading(unloaded)), None)
            }
            None => (None, process.take_aside(replica)),
        };
        let Some(next) = next else {
            let Some(found) = found else {
                return broken(
                    Check::LogsComeBack,
                    format!("{id} lacks the log of {start:?}"),
                );
            };
            let is_lossy = start.is_lossy && self.bug != Some(Bug::RecoveryReusesOffsets);
            process.start_from(&placed, LogSource::UncleanRecovery { found, is_lossy });
            process
                .agent
                .reconciling
                .running
                .insert(location, Presence::Running);
            let is_repeated = !self.management.recoveries.begun.insert(group);
            self.counts
                .add(Counter::RepeatedRecoveries, is_repeated.into());
            self.interrupt_some(id);
            return Ok(());
        };
        let is_done =
            matches!(next, Recovering::Running(number) if process.checkpoints.done >= number);
        process.agent.reconciling.recovering.insert(group, next);
        match is_done {
            true => self.report_recovery(id, start),
            false => Ok(()),
        }
    }

    /// After the report no start repeats the recovery, so the disk must hold it.
    fn report_recovery(&mut self, id: NodeId, start: &StartReplica) -> Checked {
        let (location, group) = (start.location, start.group);
        let image = || self.nodes[id.0].disk.durable_image();
        if self.management.recoveries.reported.insert(group)
            && !durable::is_alone(image(), &self.plan.storage, location.replica)
        {
            let detail = format!("a power loss of {id} would undo the recovery of {location:?}");
            return broken(Check::RecoveryIsDurable, detail);
        }
        let report = RecoveryReport {
            topic_id: location.topic_id,
            partition: location.partition,
            group,
        };
        self.ask(id, &Command::ReportRecovery(report));
        Ok(())
    }
}
