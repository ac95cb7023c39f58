//! What a seed makes of the cluster: its shape, its limits, and what may befall it.

use std::fmt;
use std::time::Duration;

use highwater_consensus::{self as raft, GroupId, ReplicaId};
use highwater_storage as storage;

use super::caching::CACHED_GROUP;
use super::chance::Chance;
use super::queues::DEAD_LETTER_GROUP;
use super::schedule::{MS, SECOND};
use super::schemas::SCHEMA_GROUP;

/// Batches that the producers of a run make, about, at most.
const MOST_BATCHES: u64 = 2_500;
/// Milliseconds in a minute.
const MINUTE_MS: u64 = 60_000;
/// The group of the coordinator: partitions have lower numbers.
pub(super) const COORDINATOR_GROUP: u64 = 9;
/// In the runs that write some batches once.
pub(super) const WRITE_ONCE_BYTES: u64 = 512;
/// The partitions that only transactions write to.
pub(super) const TRANSACTIONAL_GROUPS: [GroupId; 2] = [GroupId(7), GroupId(8)];

/// Whether the ledger knows the records of this group. The others have judges of their own.
pub(super) fn is_plain(group: GroupId) -> bool {
    let others = [
        GroupId(COORDINATOR_GROUP),
        CACHED_GROUP,
        SCHEMA_GROUP,
        DEAD_LETTER_GROUP,
    ];
    !others.contains(&group) && !TRANSACTIONAL_GROUPS.contains(&group)
}

/// A broker: its place among the simulated ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct NodeId(pub(super) usize);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.0 + 1)
    }
}

/// A group and where its first replicas are.
#[derive(Clone, Debug)]
pub(super) struct GroupPlan {
    pub(super) group: GroupId,
    pub(super) replicas: Vec<(ReplicaId, NodeId)>,
    pub(super) segment_bytes: u64,
}

/// What may happen. Each is on or off for a whole run, so that some runs focus on a few.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Peril {
    ProcessCrash,
    PowerLoss,
    PowerLossOfAll,
    Partition,
    OneWayPartition,
    Pause,
    SlowDisk,
    DiskError,
    DiskFull,
    LeaderLost,
    TransferLeader,
    ReplicaMove,
    /// Drawn apart from the others.
    Damage,
    /// Damage in a leader, which then has to fill a new replica. Only where there is damage.
    DamageWhileFilling,
    /// A whole disk is lost and replaced, and soon after the power of all. Only where there is
    /// damage, which is repaired.
    DiskLost,
    /// A clock is set days off, or right again. Only where records grow old.
    ClockSet,
    /// A second process starts on a copy of a broker's disk. Only in the runs that ask for it.
    Cloning,
    /// Brokers come and go, and partitions are moved. Only in managed runs.
    Operator,
    /// A leader hangs, and old appends wait for it. In one run of eight.
    Backlog,
    /// A broker counts as down while it runs. Only where groups quiesce.
    LateHeartbeats,
}

impl Peril {
    /// Those that are drawn together.
    const ALL: [Self; 12] = [
        Self::ProcessCrash,
        Self::PowerLoss,
        Self::PowerLossOfAll,
        Self::Partition,
        Self::OneWayPartition,
        Self::Pause,
        Self::SlowDisk,
        Self::DiskError,
        Self::DiskFull,
        Self::LeaderLost,
        Self::TransferLeader,
        Self::ReplicaMove,
    ];

    /// Whether it is none of those that make a disk fail, fill up or lose data, or that move a
    /// replica without the controller.
    pub(super) fn suits_management(self) -> bool {
        (Self::ALL.contains(&self) || self == Self::LateHeartbeats)
            && !matches!(self, Self::DiskError | Self::DiskFull | Self::ReplicaMove)
    }
}

/// How the network behaves between two brokers that are not cut off from each other.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct NetworkPlan {
    /// Longest delay of an ordinary message in microseconds.
    pub(super) delay: u64,
    /// Messages in a thousand that are lost.
    pub(super) lost_per_mille: u64,
    /// Messages in a thousand that come twice.
    pub(super) doubled_per_mille: u64,
    /// Messages in a thousand that take up to a hundred times as long.
    pub(super) late_per_mille: u64,
}

/// See the module's documentation.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) nodes: usize,
    /// The partitions.
    pub(super) groups: Vec<GroupPlan>,
    /// A coordinator of consumer groups, in some runs.
    pub(super) coordinator: Option<GroupPlan>,
    /// The partitions of transactions, in some runs with a coordinator.
    pub(super) transactional: Vec<GroupPlan>,
    /// A partition with `write.caching`, in the runs that ask for it.
    pub(super) cached: Option<GroupPlan>,
    /// The log of the schema registry, in the runs that ask for it.
    pub(super) schemas: Option<GroupPlan>,
    /// The partition of dead letters, in the runs with queues.
    pub(super) dead_letters: Option<GroupPlan>,
    /// Whether the queues are reset and dropped.
    pub(super) resets_queues: bool,
    pub(super) producers_per_group: usize,
    pub(super) readers: usize,
    /// Longest pause between two batches of a producer in microseconds.
    pub(super) think_time: u64,
    pub(super) max_value_bytes: u64,
    pub(super) network: NetworkPlan,
    /// Longest sync of a journal in microseconds, while the disk is not slow.
    pub(super) sync_time: u64,
    pub(super) perils: Vec<Peril>,
    /// Longest time between two perils in microseconds.
    pub(super) peril_gap: u64,
    /// How long perils last, in microseconds.
    pub(super) trouble: u64,
    pub(super) trims: bool,
    /// Whether records have keys and the partitions are compacted.
    pub(super) compacts: bool,
    /// Whether the partitions move their records to a bucket.
    pub(super) tiers: bool,
    /// Whether records have keys, some of which are erased.
    pub(super) erases: bool,
    /// For how long the topics keep records, by the clocks; in some runs, in which those go faster.
    pub(super) retention_ms: Option<u64>,
    /// Whether checkpoints write only what differs from an earlier one.
    pub(super) is_differential: bool,
    /// Whether the controller places the replicas.
    pub(super) is_managed: bool,
    /// Whether the coordinator, if there is one, has a group with members.
    pub(super) has_members: bool,
    /// Whether the states of replicas are compared, which takes their snapshots.
    pub(super) compares_states: bool,
    pub(super) raft: raft::Config,
    pub(super) storage: storage::Config,
}

impl Plan {
    pub(super) fn draw(chance: &mut Chance) -> Self {
        let nodes = *chance.pick(&[3, 3, 3, 4, 5]);
        let group_count = chance.within(1..=4);
        let mut plan = Self {
            nodes,
            groups: Vec::new(),
            coordinator: None,
            transactional: Vec::new(),
            cached: None,
            schemas: None,
            dead_letters: None,
            resets_queues: false,
            producers_per_group: chance.place(3) + 1,
            readers: chance.place(3) + 1,
            think_time: chance.within(10..=400) * MS,
            max_value_bytes: *chance.pick(&[16, 100, 1000, 6000]),
            network: Self::draw_network(chance),
            sync_time: *chance.pick(&[300, 2 * MS, 20 * MS]),
            perils: Peril::ALL
                .into_iter()
                .filter(|_| chance.percent(40))
                .collect(),
            peril_gap: chance.within(300..=4_000) * MS,
            trouble: chance.within(8..=25) * SECOND,
            trims: chance.percent(40),
            compacts: false,
            tiers: false,
            erases: false,
            retention_ms: None,
            is_differential: false,
            is_managed: false,
            has_members: true,
            compares_states: true,
            raft: Self::draw_raft(chance),
            storage: Self::draw_storage(chance),
        };
        for group in 1..=group_count {
            plan.groups.push(Self::draw_group(chance, nodes, group));
        }
        plan.draw_apart(chance.clone());
        let producers = (plan.groups.len() * plan.producers_per_group) as u64;
        let least = 2 * plan.trouble * producers / MOST_BATCHES;
        plan.think_time = plan.think_time.max(least);
        plan
    }

    /// What only some runs have. Each is drawn with a generator of its own, so that it does not
    /// change the runs without it.
    fn draw_apart(&mut self, mut chance: Chance) {
        let mut damage = chance.split();
        if damage.clone().percent(40) {
            self.perils.push(Peril::Damage);
            if damage.split().percent(50) {
                self.perils.push(Peril::DiskLost);
            }
            if damage.split().percent(50) {
                self.perils.push(Peril::DamageWhileFilling);
            }
        }
        let mut coordinator = chance.split();
        if coordinator.percent(35) {
            let group = Self::draw_group(&mut coordinator, self.nodes, COORDINATOR_GROUP);
            self.coordinator = Some(group);
        }
        let mut retention = chance.split();
        if retention.percent(30) {
            self.retention_ms = Some(retention.within(2..=8) * MINUTE_MS);
            self.perils.push(Peril::ClockSet);
        }
        // Their check reads whole logs.
        if self.coordinator.is_some() && self.retention_ms.is_none() {
            let draw = |group: GroupId| Self::draw_group(&mut coordinator, self.nodes, group.0);
            self.transactional = TRANSACTIONAL_GROUPS.map(draw).into();
        }
        self.compacts = chance.split().place(5) == 2;
        if chance.split().percent(25) {
            self.raft.time_slice = Duration::ZERO;
        }
    }

    /// Adds the cached partition. A cached log that meets a failing disk must be rebuilt, so only
    /// power fails.
    pub(super) fn add_cached(&mut self, chance: &mut Chance) {
        self.cached = Some(Self::draw_group(chance, self.nodes, CACHED_GROUP.0));
        let spares_disks = |peril: &Peril| Peril::ALL.contains(peril) && *peril != Peril::DiskError;
        self.perils.retain(spares_disks);
        self.perils
            .extend([Peril::PowerLoss, Peril::PowerLossOfAll]);
        (self.compacts, self.retention_ms) = (false, None);
    }

    /// Adds the log of the schema registry, and keeps one partition beside it.
    pub(super) fn add_schemas(&mut self, chance: &mut Chance) {
        self.schemas = Some(Self::draw_group(chance, self.nodes, SCHEMA_GROUP.0));
        self.groups.truncate(1);
        self.trouble += 10 * SECOND;
        self.think_time = self.think_time.max(200 * MS);
        self.transactional.clear();
        (self.coordinator, self.retention_ms, self.compacts) = (None, None, true);
        self.perils.retain(|peril| *peril != Peril::ClockSet);
    }

    /// Adds the partition of dead letters, and keeps one with no more records than the workers of
    /// its queue can take.
    pub(super) fn add_queues(&mut self, chance: &mut Chance) {
        self.dead_letters = Some(Self::draw_group(chance, self.nodes, DEAD_LETTER_GROUP.0));
        self.groups.truncate(1);
        self.think_time = self.think_time.max(300 * MS);
        self.has_members = false;
    }

    pub(super) fn has_queues(&self) -> bool {
        self.dead_letters.is_some()
    }

    /// Adds a bucket. Unless records grow old there are transactions, and often compaction.
    pub(super) fn add_backups(&mut self, chance: &mut Chance) {
        (self.tiers, self.compacts) = (true, chance.percent(40));
        if self.retention_ms.is_none() {
            let mut draw = |group| Self::draw_group(chance, self.nodes, group);
            self.coordinator = Some(draw(COORDINATOR_GROUP));
            self.transactional = TRANSACTIONAL_GROUPS.map(|it| draw(it.0)).into();
        }
    }

    /// Makes backlogs two perils of three. Many do nothing, so perils come often.
    pub(super) fn add_backlogs(&mut self) {
        let count = 1 + 2 * self.perils.len();
        self.perils
            .extend(std::iter::repeat_n(Peril::Backlog, count));
        self.peril_gap = self.peril_gap.min(SECOND);
    }

    /// Every group: the partitions, and the coordinator where there is one.
    pub(super) fn all_groups(&self) -> impl Iterator<Item = &GroupPlan> {
        self.groups
            .iter()
            .chain(&self.coordinator)
            .chain(&self.transactional)
            .chain(&self.cached)
            .chain(&self.schemas)
            .chain(&self.dead_letters)
    }

    fn draw_group(chance: &mut Chance, nodes: usize, group: u64) -> GroupPlan {
        let most = if nodes == 5 && chance.percent(40) {
            5
        } else {
            3
        };
        let first = chance.place(nodes);
        let voters = if chance.percent(10) { 1 } else { most };
        let replicas = (0..voters).map(|at| {
            let node = NodeId((first + at) % nodes);
            (ReplicaId(group * 100 + at as u64 + 1), node)
        });
        GroupPlan {
            group: GroupId(group),
            replicas: replicas.collect(),
            segment_bytes: *chance.pick(&[8 << 10, 16 << 10, 64 << 10]),
        }
    }

    fn draw_network(chance: &mut Chance) -> NetworkPlan {
        NetworkPlan {
            delay: *chance.pick(&[300, 2 * MS, 20 * MS]),
            lost_per_mille: *chance.pick(&[0, 0, 10, 50]),
            doubled_per_mille: *chance.pick(&[0, 10, 50]),
            late_per_mille: *chance.pick(&[0, 5, 30]),
        }
    }

    fn draw_raft(chance: &mut Chance) -> raft::Config {
        let append_message_bytes = *chance.pick(&[128, 2 << 10, 1 << 20]);
        raft::Config {
            append_message_bytes,
            inflight_messages: *chance.pick(&[2, 8, 64]),
            uncommitted_bytes: append_message_bytes.max(*chance.pick(&[8 << 10, 1 << 20])),
            apply_bytes: *chance.pick(&[256, 16 << 20]),
            // Quiescence needs a failure detector, which only some runs have.
            quiesce_ticks: 0,
            log_copy_ticks: 20,
            log_copy_bytes: *chance.pick(&[16 << 10, 256 << 20]),
            time_slice: Duration::MAX,
            ..raft::Config::default()
        }
    }

    fn draw_storage(chance: &mut Chance) -> storage::Config {
        storage::Config {
            journal_file_bytes: *chance.pick(&[32 << 10, 128 << 10, 512 << 10]),
            checkpoint_interval_bytes: *chance.pick(&[32 << 10, 128 << 10, 1 << 20]),
            write_once_bytes: 0,
            min_free_bytes: 4 << 10,
            reserve_bytes: *chance.pick(&[0, 64 << 10]),
            first_segment_bytes: 8 << 10,
            head_bytes: *chance.pick(&[0, 512, 4 << 10]),
            open_segments: *chance.pick(&[2, 64]),
            pool_bytes: *chance.pick(&[0, 256 << 10]),
            // No run purges, and shared files are reused more often.
            shares_segment_files: true,
            inline_snapshot_bytes: *chance.pick(&[64, 4 << 10]),
            max_payload_bytes: 1 << 20,
        }
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{} brokers, perils {:?}", self.nodes, self.perils)?;
        for group in self.all_groups() {
            let replicas: Vec<_> = group
                .replicas
                .iter()
                .map(|(replica, node)| format!("{} on {node}", replica.0))
                .collect();
            let group = group.group.0;
            writeln!(f, "group {group}: {}", replicas.join(", "))?;
        }
        write!(
            f,
            "{:?}, trims {}, compacts {}, retention.ms {:?}, {:?}",
            self.network, self.trims, self.compacts, self.retention_ms, self.storage
        )
    }
}
