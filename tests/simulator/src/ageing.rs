//! Records that expire by age, while the clocks of a minority of the brokers are days off.
//!
//! What the product's upkeep and timekeeping do is done here at its virtual times, with the
//! product's rules: which clock is trusted, when a log notes the time, and which segments may
//! leave. In runs with retention the time of day and the steady time go [`PACE`] times as fast as
//! the rest, so that within seconds records grow old, and clocks are doubted and trusted again.
//!
//! Left out: that others lead in the place of a broker whose clock is wrong, and clocks that are
//! trusted though no majority was heard for an hour, which is longer than a run.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_cluster::trusted_clock::{Judgement, LastTime};
use highwater_consensus::Reading;
use highwater_consensus::machine::Timestamp;
use highwater_consensus::{GroupId, ShardOperation};
use highwater_machines::Command;
use highwater_partition::retention::{
    Appended, SegmentAges, new_log_start, should_roll, wants_note,
};
use highwater_partition::{Command as PartitionCommand, PartitionLog, PartitionRole, TrimTo};
use highwater_proto::BrokerId;
use highwater_storage::Offset;

use super::bug::Bug;
use super::chance::Chance;
use super::counts::Counter;
use super::node::Node;
use super::plan::{COORDINATOR_GROUP, NodeId};
use super::process::{Hosted, Process};
use super::producer::AttemptId;
use super::schedule::{MS, Time};
use super::violation::Checked;
use super::world::{Event, World};

/// How many times as fast as everything else the clocks go, where records grow old.
pub(super) const PACE: u64 = 100;
/// Clocks that are right differ by so much from the true time, in milliseconds.
pub(super) const MOST_RIGHT_SKEW_MS: i64 = 10_000;
/// Days that a clock is off.
const DAYS_OFF: [i64; 6] = [-400, -3, -1, 1, 3, 400];
const DAY_MS: i64 = 24 * 3_600_000;
/// Longer than any run, by the clocks.
const FOREVER_MS: u64 = 1 << 40;

/// Time between two heartbeats, in microseconds: three seconds by the clocks.
const BEAT: u64 = 30 * MS;
/// Longest time between two looks at what is too old, in microseconds: a minute by the clocks.
const LOOK: u64 = 600 * MS;
/// The percentage of retention checks that also expire silent producers.
const EXPIRY_PERCENT: u64 = 10;
/// Memory of a command, for the shard.
const COMMAND_BYTES: usize = 64;
/// The attempt id of upkeep's requests, for which no client waits.
const NOBODY: AttemptId = 0;

/// What a run knows of records that grow old.
#[derive(Debug)]
pub(super) struct Ageing {
    chance: Chance,
    /// The highest log start that any replica showed.
    log_starts: BTreeMap<GroupId, Offset>,
    /// The highest log start that a client asked for: what is below it may leave at any age.
    asked: BTreeMap<GroupId, Offset>,
}

/// What a process knows of the time.
#[derive(Debug)]
pub(super) struct Timekeeping {
    judgement: Judgement,
    ages: BTreeMap<GroupId, SegmentAges>,
}

/// What is to be done in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Due {
    Note(Timestamp),
    Roll,
    Trim(Offset),
}

impl Ageing {
    pub(super) fn new(chance: Chance) -> Self {
        Self {
            chance,
            log_starts: BTreeMap::new(),
            asked: BTreeMap::new(),
        }
    }

    /// A client asks for another log start.
    pub(super) fn trim_asked(&mut self, group: GroupId, to: Offset) {
        let asked = self.asked.entry(group).or_default();
        *asked = to.max(*asked);
    }
}

impl World {
    /// Lets records grow old from now on, in runs with retention. Some clocks are wrong from the
    /// first start on.
    pub(super) fn begin_ageing(&mut self) {
        if self.plan.retention_ms.is_some() {
            for _ in 0..self.ageing.chance.place(self.plan.nodes) {
                self.set_clock();
            }
            self.schedule.after(BEAT, Event::Beat);
        }
    }

    /// Sets the clock of some broker right if it is wrong, and days off if it is right and enough
    /// others are.
    pub(super) fn set_clock(&mut self) {
        let id = NodeId(self.ageing.chance.place(self.plan.nodes));
        let days = *self.ageing.chance.pick(&DAYS_OFF);
        let is_off = |node: &&Node| node.clock_off_ms != 0;
        let off = self.nodes.iter().filter(is_off).count();
        let may_be_off = off < (self.plan.nodes - 1) / 2;
        let node = &mut self.nodes[id.0];
        node.clock_off_ms = if node.clock_off_ms == 0 && may_be_off {
            days * DAY_MS
        } else {
            0
        };
        let off_days = node.clock_off_ms / DAY_MS;
        self.note(format_args!("the clock of {id} is {off_days} days off"));
    }

    pub(super) fn set_clocks_right(&mut self) {
        for node in &mut self.nodes {
            node.clock_off_ms = 0;
        }
    }

    /// The time of day at a broker, unless its clock is in doubt. Nothing is promised for a wrong
    /// one that nobody could contradict, so that counts as doubted.
    pub(super) fn trusted_ms(&mut self, id: NodeId) -> Option<i64> {
        let node = &mut self.nodes[id.0];
        let reading = node.reading(self.schedule.now());
        let time = node.process.as_mut()?.timekeeping.as_mut();
        let doubt = time.and_then(|time| time.judgement.judge(reading));
        (doubt.is_none() && node.clock_off_ms == 0).then_some(reading.day_ms)
    }

    /// A process begins to watch its clock, and what is too old by it.
    pub(super) fn begin_upkeep(&mut self, id: NodeId) {
        if self.plan.retention_ms.is_none() {
            return;
        }
        let node = &mut self.nodes[id.0];
        let reading = node.reading(self.schedule.now());
        let Some(process) = &mut node.process else {
            return;
        };
        let last = match process.store.last_time_ms() {
            Some(last_ms) => LastTime::At(last_ms),
            None if process.began_empty => LastTime::Empty,
            None => LastTime::Unknown,
        };
        let mut judgement = Judgement::new(last, reading);
        let others = (0..self.plan.nodes).map(NodeId).filter(|at| *at != id);
        judgement.set_others(&others.map(broker_id).collect::<Vec<_>>());
        process.timekeeping = Some(Timekeeping {
            judgement,
            ages: BTreeMap::new(),
        });
        let soon = self.ageing.chance.within(MS..=LOOK / 2);
        self.schedule.after(soon, Event::Upkeep(id, node.life));
    }

    /// Every broker tells the others its time, and looks whether its clock can be trusted.
    pub(super) fn beat(&mut self) {
        self.schedule.after(BEAT, Event::Beat);
        let now = self.now();
        let ids = (0..self.plan.nodes).map(NodeId);
        let awake = ids.filter(|id| !self.is_paused(*id));
        let awake: Vec<_> = awake
            .filter(|id| self.nodes[id.0].process.is_some())
            .map(|id| (id, self.nodes[id.0].reading(now)))
            .collect();
        for (to, reading) in &awake {
            let process = self.nodes[to.0].process.as_mut();
            let Some(time) = process.and_then(|process| process.timekeeping.as_mut()) else {
                continue;
            };
            for (from, said) in &awake {
                if from != to && !self.network.is_cut(*from, *to) {
                    time.judgement
                        .heard(broker_id(*from), said.day_ms, *reading);
                }
            }
            time.judgement.judge(*reading);
        }
    }

    /// A broker writes the time to its logs and, if it trusts its clock, deletes expired records.
    pub(super) fn keep_up(&mut self, id: NodeId) {
        let pause = self.ageing.chance.within(LOOK / 2..=LOOK);
        let expires = self.ageing.chance.percent(EXPIRY_PERCENT);
        let now = self.now();
        let node = &mut self.nodes[id.0];
        self.schedule.after(pause, Event::Upkeep(id, node.life));
        let reading = node.reading(now);
        let is_believed = self.bug == Some(Bug::ClockBelieved);
        if let Some(process) = &mut node.process
            && self.calm_since.is_none()
        {
            let trusted = process.trusted_time(reading, is_believed);
            process.retain(trusted);
            if let Some(trusted) = trusted.filter(|_| expires) {
                process.expire_producers(trusted);
            }
            self.plan_turn(id);
        }
    }

    /// Checks that all records which a broker's replicas deleted had expired or were trimmed.
    pub(super) fn check_ages(&mut self, id: NodeId) -> Checked {
        // With a bucket, eviction must not pass for a trim.
        let forever = (self.plan.tiers && !self.plan.is_managed).then_some(FOREVER_MS);
        let (Some(retention_ms), Some(process)) = (
            self.plan.retention_ms.or(forever),
            &self.nodes[id.0].process,
        ) else {
            return Ok(());
        };
        // Two clocks may differ by that: the one that dated a record and the one by which it goes.
        let least_ms = retention_ms.saturating_sub(2 * MOST_RIGHT_SKEW_MS.unsigned_abs());
        let least = least_ms * MS / PACE;
        let now = self.schedule.now();
        for (group, hosted) in process.hosted() {
            let log_start = hosted.shared.log_start();
            let shown = self.ageing.log_starts.entry(*group).or_default();
            if log_start <= *shown {
                continue;
            }
            let before = std::mem::replace(shown, log_start);
            let asked = self.ageing.asked.get(group).copied().unwrap_or_default();
            let by_age = before.max(asked)..log_start;
            let gone = self.ledger.check_ages(*group, by_age, now, least)?;
            self.counts.add(Counter::AgedBatches, gone);
        }
        Ok(())
    }
}

impl Process {
    /// The time of day, if it can be trusted. It is noted for the next start.
    fn trusted_time(&mut self, reading: Reading, is_believed: bool) -> Option<Timestamp> {
        let doubt = self.timekeeping.as_mut()?.judgement.judge(reading);
        if doubt.is_some() && !is_believed {
            return None;
        }
        // A disk that is full or fails keeps an older one.
        drop(self.store.note_time(reading.day_ms));
        Some(Timestamp(reading.day_ms))
    }

    fn retain(&mut self, now: Option<Timestamp>) {
        let Some(time) = &mut self.timekeeping else {
            return;
        };
        let mut ages = std::mem::take(&mut time.ages);
        let (mut kept, mut all_due) = (BTreeMap::new(), Vec::new());
        for (group, hosted) in self.hosted() {
            if group.0 != COORDINATOR_GROUP {
                let mut seen = ages.remove(group).unwrap_or_default();
                let due = due(&mut seen, hosted, now);
                all_due.extend(due.into_iter().map(|due| (*group, due)));
                kept.insert(*group, seen);
            }
        }
        if let Some(time) = &mut self.timekeeping {
            time.ages = kept;
        }
        for (group, due) in all_due {
            match due {
                Due::Note(trusted) => self.ask(group, PartitionCommand::NoteTime { trusted }),
                Due::Roll => self.operate(ShardOperation::Roll { group }),
                Due::Trim(to) => {
                    let to = TrimTo::Offset(to);
                    self.ask(group, PartitionCommand::Trim { to });
                }
            }
        }
    }

    fn expire_producers(&mut self, trusted: Timestamp) {
        let serving = self.hosted().iter().filter(|(group, hosted)| {
            group.0 != COORDINATOR_GROUP && hosted.shared.role().is_serving()
        });
        for group in serving.map(|(group, _)| *group).collect::<Vec<_>>() {
            self.ask(group, PartitionCommand::ExpireProducers { trusted });
        }
    }

    pub(super) fn ask(&mut self, group: GroupId, command: PartitionCommand) {
        self.command(group, Command::Partition(command), COMMAND_BYTES, NOBODY);
    }
}

/// What the broker's upkeep does with a partition, in its order.
fn due(ages: &mut SegmentAges, hosted: &Hosted, now: Option<Timestamp>) -> Vec<Due> {
    let shared = &hosted.shared;
    let (config, marks, high_watermark) =
        (shared.config(), shared.marks(), shared.high_watermark());
    let may_lead = matches!(
        shared.role(),
        PartitionRole::Serving { .. }
            | PartitionRole::Opening { .. }
            | PartitionRole::Following { leader: None, .. }
    );
    let segments = hosted.reader.segments();
    if let Some(now) = now {
        ages.observe(&segments, high_watermark, now);
    }
    let appended = Appended {
        ages,
        marks: &marks,
    };
    let wants_note =
        |now: &Timestamp| may_lead && wants_note(&marks, &config, *now, high_watermark);
    let rolls = |now: &Timestamp| should_roll(&segments, appended, &config, *now);
    let log_start = new_log_start(
        &segments,
        appended,
        &config,
        now,
        shared.log_start(),
        high_watermark,
    );
    let log = PartitionLog::new(Arc::clone(shared), hosted.reader.clone(), None);
    let log_start = log_start.or_else(|| log.start_by_retention(&config, now));
    let note = now.filter(wants_note).map(Due::Note);
    let roll = now.filter(rolls).map(|_| Due::Roll);
    let trim = log_start.filter(|_| may_lead).map(Due::Trim);
    note.into_iter().chain(roll).chain(trim).collect()
}

fn broker_id(node: NodeId) -> BrokerId {
    BrokerId(u32::try_from(node.0 + 1).unwrap_or(u32::MAX))
}

/// How long ago something was by the clocks, in seconds.
pub(super) fn seconds_since(then: Time, now: Time) -> u64 {
    (now.0 - then.0) * PACE / (1_000 * MS)
}
