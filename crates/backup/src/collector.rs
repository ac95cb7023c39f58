//! Deletes the objects that no kept point names, and that nothing can ever name again.
//!
//! - An object that a point has written can be named only by that point, or by one that takes it
//!   over from the kept point before. So it is dead once its point is over and no kept point
//!   names it.
//! - A partition records names in rising order. So its object is dead if every kept point has the
//!   group past that name, and none names it; or if the group had ended before an exact point.
//!
//! That stays true unless a log goes back, which begins a hold. So a crash or a deposed collector
//! does no harm. What is not understood is kept, and any failed read ends the pass.
//!
//! Another cluster that needs the objects writes a *claim*, and then checks that its point is still
//! there. A pass deletes roots, and then looks for claims again. So one of the two sees the other.
//!
//! A copy with the same cluster id shows itself only with its first root, and may upload before. So
//! a pass waits between its listing and its last look for other clusters.
//!
//! The memory of a pass does not grow with the bucket. It has the names of a few partitions at a
//! time, and deletes a bounded number of objects.

mod kept;
mod partition;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use highwater_consensus::GroupId;
use highwater_controller::backup::{Backup, PointId};
use highwater_proto::TopicId;
use uuid::Uuid;

use self::kept::Kept;
use self::partition::Recorded;
use crate::layout::{self, CLAIMS, POINTS, ROOTS, TOPICS, claim_path, partition_folder};
use crate::objects::{Error, Listed, Objects, side_by_side};
use crate::root::points_of;

/// Objects that one pass deletes at most. Each takes about 200 bytes until then.
const MOST_DELETED: usize = 250_000;
/// Partitions whose entries of all kept points are in memory at a time.
const PARTITIONS_AT_ONCE: usize = 1_000;

/// The signs that another cluster uses the objects of this one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sharing {
    /// The paths of its claims.
    pub claims: Vec<String>,
    /// The points that this cluster has not taken, the oldest of each cluster first.
    pub foreign: Vec<PointId>,
}

/// How a pass has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// There is a hold, or the points do not tell yet what is needed.
    Held,
    /// It has stopped for the sake of another cluster.
    Shared(Sharing),
    /// It is complete.
    Done(Collected),
}

/// What a complete pass has found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Collected {
    /// The objects that it has deleted.
    pub deleted: u64,
    /// Their bytes.
    pub deleted_bytes: u64,
    /// Those that a kept point names, and that are absent or too short.
    pub absent: Absent,
    /// Those that no kept point names, and that stay for now.
    pub unnamed: u64,
    /// Whether it has found more to delete than one pass does.
    pub has_more: bool,
}

/// The objects that kept points name and the bucket lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Absent {
    /// How many they are.
    pub count: u64,
    /// The lowest of their paths.
    pub example: Option<String>,
    /// The numbers of the points that name them.
    pub points: BTreeSet<u64>,
    /// The partitions whose next point would name one again.
    pub groups: BTreeSet<GroupId>,
}

impl Absent {
    fn note(&mut self, path: String, points: Vec<u64>, groups: impl IntoIterator<Item = GroupId>) {
        self.merge(Self {
            count: 1,
            example: Some(path),
            points: points.into_iter().collect(),
            groups: groups.into_iter().collect(),
        });
    }

    fn merge(&mut self, other: Self) {
        self.count += other.count;
        self.example = self.example.take().into_iter().chain(other.example).min();
        self.points.extend(other.points);
        self.groups.extend(other.groups);
    }
}

impl Sharing {
    /// Looks at the bucket as the cluster `own`.
    ///
    /// # Errors
    /// [`Error::Unavailable`].
    pub fn find(objects: &dyn Objects, own: Uuid, backup: &Backup) -> Result<Self, Error> {
        let (mut found, clusters) = (Self::default(), lineage(own, backup));
        for &cluster in &clusters {
            let is_own =
                |path: &String| clusters.iter().any(|by| *path == claim_path(cluster, *by));
            let claims = objects.list(&format!("{cluster}/{CLAIMS}"))?.into_iter();
            (found.claims).extend(claims.map(|it| it.path).filter(|path| !is_own(path)));
            let points = points_of(objects, cluster)?.into_iter();
            found.foreign.extend(points.filter(|id| !backup.owns(*id)));
        }
        Ok(found)
    }

    /// Whether there is no such sign.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// Keeps the clusters `origins` from deleting anything, for the sake of the cluster `own`.
///
/// # Errors
/// [`Error::Unavailable`].
pub fn claim(
    objects: &dyn Objects,
    own: Uuid,
    origins: impl IntoIterator<Item = Uuid>,
) -> Result<(), Error> {
    let text = format!(
        "Highwater cluster {own} needs the objects of this cluster, which therefore deletes none. \
         Delete this object only if {own} is permanently gone.\n"
    );
    let mut others = origins.into_iter().filter(|origin| *origin != own);
    others.try_for_each(|origin| objects.put(&claim_path(origin, own), text.clone().into()))
}

/// For each cluster whose objects `own` may name, a number above those of all points that have
/// written there.
///
/// # Errors
/// [`Error::Unavailable`].
pub fn adoption(
    objects: &dyn Objects,
    own: Uuid,
    backup: &Backup,
) -> Result<BTreeMap<Uuid, u64>, Error> {
    let mut adopted = BTreeMap::new();
    for cluster in lineage(own, backup) {
        let mut listed = objects.list(&format!("{cluster}/{POINTS}"))?;
        listed.extend(objects.list(&format!("{cluster}/{ROOTS}"))?);
        let points = listed.iter().filter_map(|it| layout::point_at(&it.path));
        let newest = points
            .filter(|id| !backup.owns(*id))
            .map(|id| id.number)
            .max();
        adopted.extend(newest.map(|newest| (cluster, newest.saturating_add(1))));
    }
    Ok(adopted)
}

/// One pass of the cluster `own`. `backup` may be old, but `is_held` must ask the controller
/// whether there is a hold by now. `wait` gives a copy of the cluster the time for a point.
///
/// # Errors
/// Any. [`Error::Lost`] names what a kept point lacks to tell which objects it needs.
pub fn collect(
    objects: &dyn Objects,
    own: Uuid,
    backup: &Backup,
    wait: impl Fn(),
    is_held: impl Fn() -> bool,
) -> Result<Outcome, Error> {
    collect_at_most(objects, own, backup, MOST_DELETED, wait, is_held)
}

fn collect_at_most(
    objects: &dyn Objects,
    own: Uuid,
    backup: &Backup,
    most_deleted: usize,
    wait: impl Fn(),
    is_held: impl Fn() -> bool,
) -> Result<Outcome, Error> {
    // The roots of adopted points must go before the objects that they name.
    let newest = backup.kept.last().map_or(0, |it| it.id.number);
    let is_early = backup.inherited.values().any(|below| newest < *below);
    if backup.hold.is_some() || backup.newest_exact().is_none() || is_early {
        return Ok(Outcome::Held);
    }
    // After each listing, so that a copy of the cluster which has written any of it is seen.
    let obstacle = || {
        let sharing = Sharing::find(objects, own, backup)?;
        if !sharing.is_empty() {
            return Ok(Some(Outcome::Shared(sharing)));
        }
        Ok(is_held().then_some(Outcome::Held))
    };
    let mut pass = Pass {
        objects,
        clusters: lineage(own, backup),
        kept: Kept::read(objects, backup)?,
        most_deleted,
        dead: Vec::new(),
        borrowed: HashSet::new(),
        done: Collected::default(),
    };
    pass.sweep_roots()?;
    if let Some(outcome) = obstacle()? {
        return Ok(outcome);
    }
    pass.delete()?;
    if pass.done.has_more {
        return Ok(Outcome::Done(pass.done));
    }
    pass.sweep_points()?;
    pass.sweep_topics()?;
    if !pass.dead.is_empty() {
        wait();
    }
    if let Some(outcome) = obstacle()? {
        return Ok(outcome);
    }
    pass.done.has_more &= !pass.dead.is_empty();
    pass.delete()?;
    Ok(Outcome::Done(pass.done))
}

/// The state of a pass.
struct Pass<'a> {
    objects: &'a dyn Objects,
    /// The clusters whose folders are swept.
    clusters: Vec<Uuid>,
    kept: Kept<'a>,
    most_deleted: usize,
    /// The objects that are to be deleted.
    dead: Vec<Listed>,
    /// The hashes of the paths that a partition names in the folder of another, as a restored topic
    /// does.
    borrowed: HashSet<u64>,
    done: Collected,
}

impl Pass<'_> {
    fn sweep_roots(&mut self) -> Result<(), Error> {
        for cluster in self.clusters.clone() {
            self.sweep_of_points(&format!("{cluster}/{ROOTS}"))?;
        }
        Ok(())
    }

    fn sweep_points(&mut self) -> Result<(), Error> {
        for cluster in self.clusters.clone() {
            for folder in self.objects.folders(&format!("{cluster}/{POINTS}"))? {
                self.sweep_of_points(&folder)?;
            }
        }
        for (path, need) in std::mem::take(&mut self.kept.needs) {
            if is_swept(&self.clusters, &path) {
                self.kept.note_absent(&mut self.done.absent, path, &need);
            }
        }
        Ok(())
    }

    /// Sweeps a folder with objects that points have written.
    fn sweep_of_points(&mut self, folder: &str) -> Result<(), Error> {
        for listed in self.objects.list(folder)? {
            match self.kept.needs.remove(&listed.path) {
                Some(need) if listed.bytes < need.bytes => {
                    self.kept
                        .note_absent(&mut self.done.absent, listed.path, &need);
                }
                Some(_) => {}
                None if self.kept.has_ended_point(&listed.path) => self.condemn(listed),
                None => self.done.unnamed += 1,
            }
        }
        Ok(())
    }

    /// Sweeps the folders of the partitions that kept points have, the youngest first, and then all
    /// others. So a restored topic usually comes before the topic whose objects it borrows.
    fn sweep_topics(&mut self) -> Result<(), Error> {
        let of_points = self.dead.len();
        let folders = partition_folders(self.objects, &self.clusters)?;
        let mut others = folders.clone();
        let mut has_lost_page = false;
        for partitions in self.kept.partitions().chunks(PARTITIONS_AT_ONCE) {
            let mut all = self.kept.recorded(self.objects, partitions)?;
            for (partition, recorded) in partitions.iter().zip(&mut all) {
                for cluster in &self.clusters {
                    let folder = partition_folder(*cluster, *partition);
                    others.remove(&folder);
                    recorded.own_folders.push(folder);
                }
            }
            has_lost_page |= self.sweep_partitions(&all, &folders)?;
        }
        let others: Vec<_> = others.into_iter().map(Recorded::nothing_in).collect();
        self.sweep_partitions(&others, &folders)?;
        // A lost page may list any of them, and may be brought back.
        if has_lost_page {
            self.done.unnamed += self.dead.drain(of_points..).count() as u64;
        }
        self.dead
            .retain(|it| !self.borrowed.contains(&hash_of(&it.path)));
        Ok(())
    }

    /// Returns whether a page is lost.
    fn sweep_partitions(
        &mut self,
        all: &[Recorded],
        folders: &BTreeSet<String>,
    ) -> Result<bool, Error> {
        let mut has_lost_page = false;
        for some in all.chunks(self.objects.parallelism()) {
            let sweep = |it: &Recorded| it.sweep(self.objects, &self.kept, &self.clusters, folders);
            for swept in side_by_side(self.objects, some, sweep) {
                let swept = swept?;
                has_lost_page |= swept.has_lost_page;
                self.borrowed.extend(swept.borrowed);
                self.done.absent.merge(swept.absent);
                self.done.unnamed += swept.unnamed;
                for listed in swept.dead {
                    if !self.borrowed.contains(&hash_of(&listed.path)) {
                        self.condemn(listed);
                    }
                }
            }
        }
        Ok(has_lost_page)
    }

    fn condemn(&mut self, listed: Listed) {
        if self.dead.len() < self.most_deleted {
            self.dead.push(listed);
        } else {
            self.done.has_more = true;
            self.done.unnamed += 1;
        }
    }

    fn delete(&mut self) -> Result<(), Error> {
        self.done.deleted += self.dead.len() as u64;
        self.done.deleted_bytes += self.dead.iter().map(|it| it.bytes).sum::<u64>();
        let paths: Vec<_> = self.dead.drain(..).map(|it| it.path).collect();
        self.objects.delete(&paths)
    }
}

/// A fork of an older version names objects under an id that it does not know as its own.
fn is_swept(clusters: &[Uuid], path: &str) -> bool {
    let cluster = path.split('/').next().and_then(|it| it.parse().ok());
    cluster.is_some_and(|cluster| clusters.contains(&cluster))
}

/// Two paths with the same hash only keep an object that could go.
fn hash_of(path: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    path.hash(&mut hasher);
    hasher.finish()
}

fn topic_folders(objects: &dyn Objects, clusters: &[Uuid]) -> Result<Vec<String>, Error> {
    let mut folders = Vec::new();
    for cluster in clusters {
        folders.extend(objects.folders(&format!("{cluster}/{TOPICS}"))?);
    }
    Ok(folders)
}

fn partition_folders(objects: &dyn Objects, clusters: &[Uuid]) -> Result<BTreeSet<String>, Error> {
    let mut folders = BTreeSet::new();
    for topics in topic_folders(objects, clusters)?.chunks(objects.parallelism()) {
        for found in side_by_side(objects, topics, |topic| objects.folders(topic)) {
            folders.extend(found?);
        }
    }
    Ok(folders)
}

/// The topic in whose folder a path is.
fn topic_at(path: &str) -> Option<TopicId> {
    path.split('/').nth(2)?.parse().ok().map(TopicId)
}

/// The topics that have uploaded objects which the cluster `own` may delete.
///
/// # Errors
/// [`Error::Unavailable`].
pub fn uploaded_topics(
    objects: &dyn Objects,
    own: Uuid,
    backup: &Backup,
) -> Result<BTreeSet<TopicId>, Error> {
    let folders = topic_folders(objects, &lineage(own, backup))?;
    Ok(folders
        .iter()
        .filter_map(|folder| topic_at(folder))
        .collect())
}

/// The cluster, and those whose objects it may name.
pub fn lineage(own: Uuid, backup: &Backup) -> Vec<Uuid> {
    let others = backup.inherited.keys().filter(|cluster| **cluster != own);
    others.copied().chain([own]).collect()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use highwater_partition::remote::SimBucket;

    use super::*;
    use crate::{Draft, Root};

    const CLUSTER: Uuid = Uuid::nil();

    /// A point of a cluster whose groups below 9 have ended.
    fn take_point(bucket: &SimBucket, number: u64, tenure: u64) -> Root {
        let draft = Draft {
            id: PointId {
                cluster: CLUSTER,
                number,
                tenure,
            },
            time_ms: 0,
            interval_ms: 0,
            previous: None,
            image: Bytes::from_static(b"image"),
            next_group: GroupId(9),
            parts: Vec::new(),
            missing: BTreeMap::new(),
            flaws: Vec::new(),
        };
        draft.complete(bucket, 1 << 10, number).unwrap()
    }

    #[test]
    fn what_a_copy_uploads_before_its_first_point_stays() {
        for has_copy in [false, true] {
            let (bucket, mut backup) = (SimBucket::default(), Backup::default());
            backup.begin(1);
            backup.keep(take_point(&bucket, 1, 1).kept(), &[]);
            let chunk = format!("{CLUSTER}/topics/t/0/0-5-1-0-ab.chunk");
            bucket.put(&chunk, Bytes::from_static(b"frames")).unwrap();
            let wait = || {
                if has_copy {
                    take_point(&bucket, 2, 2);
                }
            };
            let outcome = collect(&bucket, CLUSTER, &backup, wait, || false).unwrap();
            assert_eq!(matches!(outcome, Outcome::Shared(_)), has_copy);
            assert_eq!(bucket.get(&chunk, None).is_ok(), has_copy);
        }
    }

    #[test]
    fn a_pass_deletes_a_bounded_number_of_objects_and_the_next_one_goes_on() {
        let bucket = SimBucket::default();
        let mut backup = Backup::default();
        backup.begin(1);
        backup.keep(take_point(&bucket, 1, 1).kept(), &[]);
        for number in 0..25 {
            let chunk = format!("{CLUSTER}/topics/t/{}/0-5-1-{number}-ab.chunk", number % 4);
            bucket.put(&chunk, Bytes::from_static(b"frames")).unwrap();
        }
        for expected in [(10, true), (10, true), (5, false), (0, false)] {
            let outcome = collect_at_most(&bucket, CLUSTER, &backup, 10, || (), || false);
            let Ok(Outcome::Done(done)) = outcome else {
                panic!("{outcome:?}");
            };
            assert_eq!((done.deleted, done.has_more), expected);
        }
    }

    #[test]
    fn what_failed_points_have_written_goes_without_a_later_point() {
        let bucket = SimBucket::default();
        let mut backup = Backup::default();
        backup.begin(1);
        backup.keep(take_point(&bucket, 1, 1).kept(), &[]);
        for number in [2, 3] {
            backup.begin(1);
            take_point(&bucket, number, 1);
        }
        collect(&bucket, CLUSTER, &backup, || (), || false).unwrap();
        let left = points_of(&bucket, CLUSTER).unwrap();
        assert_eq!(left.iter().map(|id| id.number).collect::<Vec<_>>(), [1, 3]);
    }
}
