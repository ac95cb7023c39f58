//! What the controller knows of the cluster's backup: which points are kept, whose objects the
//! cluster may delete, and which topics are being restored. Nothing here is per object.

mod command;
mod event;
mod wire;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

pub use command::{BackupCommand, RestoreCluster, RestoreTopic};
pub(crate) use event::{BackupEvent, Succession};
use highwater_proto::{PartitionIndex, TopicId};
use uuid::Uuid;

/// So many of the newest points are all kept. Of the older ones, one in so many is.
const DENSE: u64 = 12;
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
    /// Counts the points that were kept. The controller sets it.
    pub ordinal: u64,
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
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
    /// `window`. Only counts decide, so that no clock can drop a point.
    pub fn keeping(&self, mut new: KeptPoint, window: u64) -> (KeptPoint, Vec<u64>) {
        let last = self.kept.last();
        new.ordinal = last.map_or(0, |last| last.ordinal.saturating_add(1));
        let exact = self.newest_exact().filter(|_| !new.is_exact);
        let mut pinned = BTreeSet::from_iter(exact.map(|it| it.id.number));
        pinned.extend(self.hold.iter().flat_map(|hold| &hold.points));
        pinned.extend(self.restores.values().map(|restore| restore.point));
        let goes = |old: &&KeptPoint| {
            let age = new.ordinal.saturating_sub(old.ordinal);
            let stays = age < window && (age < DENSE || old.ordinal.is_multiple_of(DENSE));
            !stays && !pinned.contains(&old.id.number)
        };
        let dropped = self.kept.iter().filter(goes).map(|old| old.id.number);
        (new, dropped.collect())
    }

    /// Keeps a point in place of those that are `dropped`.
    pub fn keep(&mut self, point: KeptPoint, dropped: &[u64]) {
        self.kept.retain(|old| !dropped.contains(&old.id.number));
        self.kept.push(point);
    }

    /// Begins a hold, or widens the one that there is. It keeps the newest points.
    pub fn hold(&mut self, cause: HoldCause) {
        let newest = self.kept.last().into_iter().chain(self.newest_exact());
        let mut points = BTreeSet::from_iter(newest.map(|it| it.id.number));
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
        write!(f, "point {} of cluster {}", self.number, self.cluster)
    }
}
