//! What befalls the simulated cluster.

use std::ops::RangeInclusive;

use highwater_consensus::ShardOperation;
use highwater_storage::fs::{CrashMode, Fault, FsOperation};

use super::chance::Chance;
use super::counts::Counter;
use super::plan::{NodeId, Peril};
use super::process::Process;
use super::schedule::{MS, SECOND};
use super::violation::{Check, Checked, Happened, broken};
use super::world::{Event, World};

/// Changes of the disk that a dying process may still make.
const LAST_STEPS: u64 = 8;

pub(super) const POWER_LOSSES: [CrashMode; 3] = [
    CrashMode::PowerKept,
    CrashMode::PowerDropped,
    CrashMode::PowerTorn,
];

/// The perils of a run, which are numbered from 1.
pub(super) struct Perils {
    /// Gives each a generator of its own, so that leaving one out does not change the others.
    pub(super) chance: Chance,
    last: u32,
    /// Those that may happen; `None`: all.
    only: Option<Vec<u32>>,
    pub(super) happened: Vec<Happened>,
}

impl Perils {
    pub(super) fn new(chance: Chance, only: Option<Vec<u32>>) -> Self {
        Self {
            chance,
            last: 0,
            only,
            happened: Vec::new(),
        }
    }
}

impl World {
    /// Lets one of the plan's perils happen, and plans the next.
    pub(super) fn peril(&mut self) -> Checked {
        if self.calm_since.is_some() || self.plan.perils.is_empty() {
            return Ok(());
        }
        self.fate = self.perils.chance.split();
        let gap = self
            .fate
            .within(self.plan.peril_gap / 4..=self.plan.peril_gap);
        self.schedule.after(gap, Event::Peril);
        self.perils.last += 1;
        let (number, time) = (self.perils.last, self.now());
        if (self.perils.only.as_ref()).is_some_and(|only| !only.contains(&number)) {
            return Ok(());
        }
        let peril = *self.fate.pick(&self.plan.perils);
        let node = NodeId(self.fate.place(self.plan.nodes));
        let what = format!("{peril:?} {node}");
        self.note(format_args!("peril {number}: {what}"));
        self.perils.happened.push(Happened { number, time, what });
        match peril {
            Peril::ProcessCrash => self.go_down(node, CrashMode::Process),
            Peril::PowerLoss => {
                let mode = *self.fate.pick(&POWER_LOSSES);
                self.go_down(node, mode);
            }
            Peril::PowerLossOfAll => self.lose_power(),
            Peril::Partition => self.cut_off(node, true),
            Peril::OneWayPartition => self.cut_off(node, false),
            Peril::Pause => self.pause(node, 100 * MS..=6 * SECOND),
            Peril::SlowDisk => {
                let until = self.now().plus(self.fate.within(SECOND..=10 * SECOND));
                self.nodes[node.0].slow_until = until;
            }
            Peril::DiskError => self.fail_disk(node),
            Peril::DiskFull => self.fill_disk(node),
            Peril::LeaderLost => self.lose_leader(node),
            Peril::TransferLeader => self.transfer_leader(),
            Peril::ReplicaMove => self.begin_move(),
            Peril::Damage => self.damage(),
            Peril::DamageWhileFilling => self.damage_before_filling(),
            Peril::DiskLost => self.lose_disk(),
            Peril::ClockSet => self.set_clock(),
            Peril::Operator => self.manage(node),
            Peril::Backlog => self.deliver_backlog(),
            Peril::LateHeartbeats => self.delay_heartbeats(node),
            Peril::Cloning => self.start_clone(node)?,
        }
        Ok(())
    }

    /// A process hangs for so many microseconds.
    pub(super) fn pause(&mut self, id: NodeId, lasts: RangeInclusive<u64>) {
        let until = self.now().plus(self.fate.within(lasts));
        self.nodes[id.0].paused_until = until;
        self.schedule.at(until, Event::Resume(id));
    }

    /// The power of all brokers goes, and comes back.
    pub(super) fn lose_power(&mut self) {
        let mode = *self.fate.pick(&POWER_LOSSES);
        for at in 0..self.plan.nodes {
            self.go_down(NodeId(at), mode);
        }
    }

    /// Ends a process that runs, and plans the next.
    fn go_down(&mut self, id: NodeId, mode: CrashMode) {
        if self.nodes[id.0].process.is_none() {
            return;
        }
        self.crash(id, mode);
        let pause = self.fate.within(20 * MS..=4 * SECOND);
        self.schedule.after(pause, Event::Restart(id));
    }

    /// Ends a process, half of the time in the middle of something.
    pub(super) fn crash(&mut self, id: NodeId, mode: CrashMode) {
        let now = self.now();
        let steps = self.fate.within(0..=LAST_STEPS);
        let in_the_middle = self.fate.place(4);
        let node = &mut self.nodes[id.0];
        let clock = node.clock(now);
        if let Some(process) = &mut node.process {
            node.disk.die_after(steps);
            // Its output is discarded from now on.
            match in_the_middle {
                0 => drop(process.turn(clock)),
                1 if process.sync.is_none() => drop(process.store.sync()),
                2 if process.sync.is_none() => drop(process.step_checkpoint()),
                _ => {}
            }
        }
        node.crash(mode);
        // The next process is not paused.
        node.paused_until = now;
        self.disconnect(id);
        self.note(format_args!("{id} crashed: {mode:?}"));
    }

    pub(super) fn restart(&mut self, id: NodeId) -> Checked {
        let node = &mut self.nodes[id.0];
        if node.process.is_some() || self.management.keeps_off(id, self.schedule.now()) {
            return Ok(());
        }
        let marked = &self.damaged | &self.range_repairs.replicas;
        if !node.start(&self.plan, &self.placed, &marked)? {
            self.note(format_args!("{id} cannot start"));
            self.schedule.after(SECOND, Event::Restart(id));
            return Ok(());
        }
        let (life, tick) = (node.life, node.tick_interval);
        let first_tick = self.jitter.within(MS..=tick);
        self.begin_upkeep(id);
        self.note(format_args!("{id} started"));
        self.schedule.after(first_tick, Event::Tick(id, life));
        if self.plan.is_managed {
            self.schedule.after(0, Event::Tend(id, life));
        }
        self.start_replicas(id)
    }

    /// The first turn of a process: its replicas start, in no term before one that they spoke of.
    fn start_replicas(&mut self, id: NodeId) -> Checked {
        self.turn(id)?;
        self.note_cached_start(id)?;
        let Some(process) = &self.nodes[id.0].process else {
            return Ok(());
        };
        for (group, hosted) in process.hosted() {
            let status = process.shard.status(*group);
            // One that is quarantined speaks no more.
            if let Some(status) = status.filter(|status| status.failure.is_none()) {
                self.witness.started(hosted.replica, status.term)?;
            }
        }
        Ok(())
    }

    /// Cuts one broker, or some brokers, off from the others, in both directions or in one.
    fn cut_off(&mut self, node: NodeId, both_ways: bool) {
        let among = self.fate.next();
        let is_inside = |other: NodeId| other == node || (among >> other.0) & 3 == 0;
        let all = (0..self.plan.nodes).map(NodeId);
        let (inside, outside): (Vec<_>, Vec<_>) = all.partition(|other| is_inside(*other));
        let is_outward = among >> 40 & 1 == 0;
        for (one, other) in inside
            .iter()
            .flat_map(|one| outside.iter().map(move |other| (*one, *other)))
        {
            if both_ways || is_outward {
                self.network.cut(one, other);
            }
            if both_ways || !is_outward {
                self.network.cut(other, one);
            }
        }
        let lasts = self.fate.within(200 * MS..=6 * SECOND);
        self.schedule.after(lasts, Event::Repair);
    }

    /// The disk fails at something, once or from then on. The broker is started anew after a while,
    /// on a disk that works.
    fn fail_disk(&mut self, id: NodeId) {
        let mut operation = *self.fate.pick(&[
            FsOperation::SyncData,
            FsOperation::SyncData,
            FsOperation::Write,
            FsOperation::Create,
            FsOperation::SyncDir,
            FsOperation::Rename,
        ]);
        let mut place = *self.fate.pick(&["journal", "topics", "checkpoint", ""]);
        let (mut spared, mut lasts) = (self.fate.within(0..=20), self.fate.percent(50));
        // One lost sync of a segment is the most treacherous, and would hardly ever be drawn.
        if self.fate.percent(25) {
            (operation, place, spared, lasts) = (FsOperation::SyncData, "topics", 0, false);
        }
        let mut fault = Fault::new(operation, place).after(spared);
        if lasts {
            fault = fault.lasting();
        }
        self.note(format_args!("{id} fails at {operation} {place:?}"));
        let node = &mut self.nodes[id.0];
        node.disk.inject(fault);
        node.is_excused = true;
    }

    /// Room, file handles or memory run out. This is not damage: all replicas resume when the
    /// shortage ends.
    fn fill_disk(&mut self, id: NodeId) {
        let free = self.fate.within(0..=128 << 10);
        // With a generator of its own, so that what comes next is the same whatever runs out.
        let runs_out = self.fate.clone().split().place(4);
        let node = &mut self.nodes[id.0];
        match runs_out {
            0 => {
                let fault = Fault::new(FsOperation::Create, "");
                node.disk.inject(fault.no_handles().lasting());
            }
            1 => {
                let fault = Fault::new(FsOperation::Write, "");
                node.disk.inject(fault.no_memory().lasting());
            }
            _ => node.disk.leave_free(free),
        }
        node.is_full = true;
        let lasts = self.fate.within(500 * MS..=5 * SECOND);
        self.schedule.after(lasts, Event::EndShortage(id));
    }

    pub(super) fn end_shortage(&mut self, id: NodeId) {
        self.trim_ahead(id);
        self.note(format_args!("{id} has room again"));
        let node = &mut self.nodes[id.0];
        node.disk.end_shortage();
        node.is_full = false;
    }

    /// The replicas of a broker without room learn where their leaders' logs start.
    fn trim_ahead(&mut self, id: NodeId) {
        let hosted = |id: NodeId| self.nodes[id.0].process.as_ref().map(Process::hosted);
        let trims = (hosted(id).into_iter().flatten()).filter_map(|(group, here)| {
            let (leader, _) = self.leader_of(*group)?;
            let start = hosted(leader)?.get(group)?.shared.log_start();
            let (replica, below) = (here.replica, start.min(here.shared.high_watermark()));
            (below > here.shared.log_start())
                .then_some(ShardOperation::TrimAhead { replica, below })
        });
        for trim in Vec::from_iter(trims) {
            self.counts.add(Counter::TrimsAhead, 1);
            self.operate(id, trim);
        }
    }

    /// The brokers that `node` looks for a leader on are taken for gone.
    fn lose_leader(&mut self, node: NodeId) {
        let Some(process) = &mut self.nodes[node.0].process else {
            return;
        };
        let groups: Vec<_> = process.hosted().keys().copied().collect();
        for group in groups {
            process.operate(ShardOperation::LeaderLost { group });
        }
        self.plan_turn(node);
    }

    /// Asks a group's leader to hand over to a random replica.
    pub(super) fn transfer_leader(&mut self) {
        if self.placed.is_empty() {
            return;
        }
        let to = self.fate.pick(&self.placed).clone();
        for at in 0..self.plan.nodes {
            if let Some(process) = &mut self.nodes[at].process {
                process.operate(ShardOperation::TransferLeader {
                    group: to.group,
                    to: to.replica,
                });
                self.plan_turn(NodeId(at));
            }
        }
    }

    /// Reports a promise that concerns the whole cluster.
    pub(super) fn not_live<T>(&self, detail: String) -> Checked<T> {
        broken(Check::Liveness, detail)
    }
}
