//! What the controller knows of the cluster's backup: which points are kept, whose objects the
//! cluster may delete, and which topics are being restored. Nothing here is per object.

mod command;
mod event;
mod wire;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;

pub use command::{BackupCommand, RestoreCluster, RestoreTopic};
pub(crate) use event::{BackupEvent, Succession};
use highwater_consensus::GroupId;
use highwater_proto::{CollectTree as _, PartitionIndex, TopicId};
use uuid::Uuid;

/// So many of the newest points are all kept. Of the older ones, one in so many is.
const DENSE: u64 = 12;
/// Extra points that are kept beside the periodic ones.
const MOST_EXTRA: u64 = 48;
/// Tenures that are remembered. What an older one has left in the bucket stays there.
const MOST_TENURES: usize = 4_096;

/// Names a point.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PointId {
    /// The cluster that took it.
    pub cluster: Uuid,
    /// Counts the points that were begun.
    pub number: u64,
    /// Drawn when a broker begins to take points. A copy of the cluster draws another.
    pub tenure: u64,
}

/// A point whose objects stay in the bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeptPoint {
    /// Its name.
    pub id: PointId,
    /// When it was begun, in milliseconds since the Unix epoch.
    pub time_ms: i64,
    /// Whether it has every partition and group as of one moment.
    pub is_exact: bool,
    /// Counts the periodic points that were kept. The controller sets it.
    pub ordinal: u64,
    /// Whether it was taken between two periodic points, for example on request. Such a point
    /// displaces no periodic one.
    pub is_extra: bool,
}

/// Objects that the bucket was found to have lost.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Damage {
    /// The numbers of the points that may name one of them.
    pub points: Vec<u64>,
    /// The partitions whose next point would name one of them.
    pub groups: BTreeSet<GroupId>,
    /// Whether it took a read of every byte to find them.
    pub reads: bool,
}

/// Says that a partition's leader must check its objects before a point can be exact.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Suspect {
    /// The number of the last point that was begun before the latest report. The pieces that this
    /// point and earlier ones have written of the partition are not named again.
    pub since: u64,
    /// Counts the reports, so that a leader can tell a new one.
    pub reports: u64,
    /// Whether every byte must be read.
    pub reads: bool,
}

/// Why nothing is deleted from the bucket. A later one includes what the earlier ones mean.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum HoldCause {
    /// The cluster had its bucket at a feature level that deletes nothing. A fork of that level has
    /// written no claim.
    Upgrade,
    /// A log may have gone back, so the bucket may hold the only copy of some records.
    Recovery,
    /// The cluster goes on under a new id, and the old one may still run.
    NewClusterId,
    /// The cluster was restored. Nothing expires either.
    Restore,
    /// It was restored for a drill, and writes nothing to the bucket.
    Trial,
}

/// Stops all deletion from the bucket until an operator ends it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hold {
    /// Why.
    pub cause: HoldCause,
    /// The number of the last point that was begun before it.
    pub since: u64,
    /// The numbers of the points that it keeps.
    pub points: BTreeSet<u64>,
}

/// A topic whose first replicas begin with what a point has. It lasts until an exact point has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicRestore {
    /// The topic.
    pub topic: TopicId,
    /// Its id in the point.
    pub source: TopicId,
    /// How many partitions it has there.
    pub partitions: u32,
    /// The number of the point, which is kept meanwhile.
    pub point: u64,
    /// The number of the last point that was begun before the restore.
    pub since: u64,
    /// Whether a topic with a new id gets the committed offsets and the queues of its source.
    pub with_groups: bool,
    /// Whether it joins [`Backup::retention_holds`].
    pub holds_retention: bool,
    /// Unless this is empty, the topic gets only what was uploaded after the point: the chunks with
    /// these offsets, by partition. The offsets are fixed here so that all replicas load the same.
    pub later: Vec<Range<u64>>,
    /// When the restore was begun, in milliseconds since the Unix epoch. All replicas work out from
    /// it at which offset they continue. `None` below feature level 10: older brokers skip nothing.
    pub started_ms: Option<i64>,
}

/// The state of the backup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Backup {
    /// The number of the last point that was begun. Only that one can still be kept.
    pub begun: u64,
    /// Whether the next is to be taken now.
    pub is_requested: bool,
    /// Each tenure by the number of its first point.
    pub tenures: BTreeMap<u64, u64>,
    /// By number.
    pub kept: Vec<KeptPoint>,
    /// The clusters whose objects this one may name. Each has a number below which its points
    /// count as this cluster's, whoever took them. It may be among them itself.
    pub inherited: BTreeMap<Uuid, u64>,
    /// What stops deletion.
    pub hold: Option<Hold>,
    /// The restores under way.
    pub restores: BTreeMap<TopicId, TopicRestore>,
    /// The numbers of the kept points that may name a lost object.
    pub damaged: BTreeSet<u64>,
    /// The partitions that have lost objects, until an exact point has them.
    pub suspects: BTreeMap<GroupId, Suspect>,
    /// The deleted topics whose uploaded records are given up, while a kept point may have them.
    /// Each has the number of the last point that was begun before.
    pub pruned_topics: BTreeMap<TopicId, u64>,
    /// Counts the times that the backup was pruned.
    pub prunings: u64,
    /// The restored topics whose records do not expire by age until a release.
    pub retention_holds: BTreeSet<TopicId>,
}

impl Backup {
    /// The kept point of this number.
    pub fn point(&self, number: u64) -> Option<&KeptPoint> {
        self.kept.iter().find(|it| it.id.number == number)
    }

    /// The newest exact point.
    pub fn newest_exact(&self) -> Option<&KeptPoint> {
        self.kept.iter().rfind(|it| it.is_exact)
    }

    /// Whether a point is exact, and the bucket is not known to have lost any of its objects.
    pub fn is_restorable(&self, point: &KeptPoint) -> bool {
        point.is_exact && !self.damaged.contains(&point.id.number)
    }

    /// The newest point that [is restorable](Self::is_restorable).
    pub fn newest_restorable(&self) -> Option<&KeptPoint> {
        self.kept.iter().rfind(|it| self.is_restorable(it))
    }

    /// Whether this cluster took a point, or has taken it over in a release.
    pub fn owns(&self, id: PointId) -> bool {
        let tenure = self.tenures.range(..=id.number).next_back();
        tenure.is_some_and(|(_, tenure)| *tenure == id.tenure)
            || (self.inherited.get(&id.cluster)).is_some_and(|below| id.number < *below)
    }

    /// The restore that a partition begins with, while that lasts.
    pub fn restore_of(&self, topic: TopicId, partition: PartitionIndex) -> Option<&TopicRestore> {
        let restore = self.restores.get(&topic);
        restore.filter(|it| partition.0 < it.partitions)
    }

    /// Whether records and committed offsets stay, however old they are.
    pub fn stops_expiry(&self) -> bool {
        (self.hold.as_ref()).is_some_and(|hold| hold.cause >= HoldCause::Restore)
    }

    /// Whether the cluster must leave the bucket as it is.
    pub fn is_trial(&self) -> bool {
        (self.hold.as_ref()).is_some_and(|hold| hold.cause == HoldCause::Trial)
    }

    /// Begins the next point.
    pub fn begin(&mut self, tenure: u64) {
        (self.begun, self.is_requested) = (self.begun.saturating_add(1), false);
        if self.tenures.values().next_back() != Some(&tenure) {
            self.tenures.insert(self.begun, tenure);
        }
        if self.tenures.len() > MOST_TENURES {
            self.tenures.pop_first();
        }
    }

    /// The point with its ordinal, and the numbers of those that it displaces from the last
    /// `window` periodic points. Only counts decide, so that no clock can drop a point.
    pub fn keeping(&self, mut new: KeptPoint, window: u64) -> (KeptPoint, Vec<u64>) {
        let step = u64::from(!new.is_extra);
        new.ordinal = self
            .kept
            .last()
            .map_or(0, |last| last.ordinal.saturating_add(step));
        let mut pinned = self.in_use();
        if !new.is_exact {
            pinned.extend(self.newest_usable());
        }
        let mut newer_extras = u64::from(new.is_extra);
        let mut dropped = Vec::new();
        for old in self.kept.iter().rev() {
            let age = new.ordinal.saturating_sub(old.ordinal);
            let has_place = if old.is_extra {
                newer_extras < window.min(MOST_EXTRA)
            } else {
                age < DENSE || old.ordinal.is_multiple_of(DENSE)
            };
            newer_extras += u64::from(old.is_extra);
            let stays = age < window && has_place || pinned.contains(&old.id.number);
            if !stays {
                dropped.push(old.id.number);
            }
        }
        dropped.reverse();
        (new, dropped)
    }

    /// The numbers of the points that a hold or a restore needs.
    pub(crate) fn in_use(&self) -> BTreeSet<u64> {
        let held = self.hold.iter().flat_map(|hold| &hold.points).copied();
        held.chain(self.restores.values().map(|restore| restore.point))
            .collect_tree()
    }

    /// The numbers of the newest exact point and of the newest restorable one.
    fn newest_usable(&self) -> impl Iterator<Item = u64> {
        let newest = self
            .newest_exact()
            .into_iter()
            .chain(self.newest_restorable());
        newest.map(|it| it.id.number)
    }

    /// The numbers of the points that pruning gives up.
    pub fn prunable(&self) -> Vec<u64> {
        let mut pinned = self.in_use();
        pinned.extend(self.newest_usable());
        pinned.extend(self.kept.last().map(|it| it.id.number));
        let numbers = self.kept.iter().map(|it| it.id.number);
        numbers.filter(|number| !pinned.contains(number)).collect()
    }

    /// The numbers of the points that a reset gives up: all that no restore needs.
    pub fn dropped_by_reset(&self) -> Vec<u64> {
        let numbers = self.kept.iter().map(|it| it.id.number);
        let is_needed = |number: &u64| self.restores.values().any(|it| it.point == *number);
        numbers.filter(|number| !is_needed(number)).collect()
    }

    /// Keeps a point in place of those that are `dropped`.
    pub fn keep(&mut self, point: KeptPoint, dropped: &[u64]) {
        let number = point.id.number;
        self.kept.push(point);
        self.drop_points(dropped);
        if point.is_exact {
            self.suspects.retain(|_, suspect| suspect.since >= number);
        }
        // It was begun before a report, so it may name what was reported.
        if self
            .suspects
            .values()
            .any(|suspect| suspect.since >= number)
        {
            self.damaged.insert(number);
        }
        let oldest = self.kept.first().map_or(number, |it| it.id.number);
        self.pruned_topics.retain(|_, since| *since >= oldest);
    }

    pub(crate) fn drop_points(&mut self, dropped: &[u64]) {
        self.kept.retain(|old| !dropped.contains(&old.id.number));
        self.damaged.retain(|number| !dropped.contains(number));
    }

    /// Marks the points and the partitions, and asks for a point that has them whole again.
    pub fn note_damage(&mut self, damage: &Damage) {
        for number in &damage.points {
            if self.point(*number).is_some() {
                self.damaged.insert(*number);
            }
        }
        for group in &damage.groups {
            let suspect = self.suspects.entry(*group).or_default();
            suspect.since = self.begun;
            suspect.reports = suspect.reports.saturating_add(1);
            suspect.reads |= damage.reads;
        }
        self.is_requested = true;
    }

    /// Makes sure that the point which is under way is not kept, and asks for another.
    pub(crate) fn abandon_point(&mut self) {
        self.begun = self.begun.saturating_add(1);
        self.is_requested = true;
    }

    /// Begins a hold, or widens the one that there is. It keeps the newest points.
    pub fn hold(&mut self, cause: HoldCause) {
        let newest = self.kept.last().into_iter().chain(self.newest_exact());
        let mut points: BTreeSet<_> = newest.map(|it| it.id.number).collect_tree();
        let before = self.hold.take();
        points.extend(before.iter().flat_map(|hold| &hold.points));
        self.hold = Some(Hold {
            cause: before.map_or(cause, |hold| hold.cause.max(cause)),
            since: self.begun,
            points,
        });
    }
}

impl HoldCause {
    /// Its stable name.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Upgrade => "upgrade",
            Self::Recovery => "recovery",
            Self::NewClusterId => "new_cluster_id",
            Self::Restore => "restore",
            Self::Trial => "trial",
        }
    }
}

impl fmt::Display for PointId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "restore point {} of cluster {}",
            self.number, self.cluster
        )
    }
}
