//! Deletes the objects that no kept point names, and that nothing can ever name again.
//!
//! - An object that a point has written can be named only by that point, or by one that takes it
//!   over from the point before. So it is dead once a later point is kept and none names it.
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

use std::collections::{BTreeMap, HashMap};

use highwater_consensus::GroupId;
use highwater_controller::backup::{Backup, PointId};
use highwater_partition::remote::{Name, Object};
use highwater_storage::{Offset, Term};
use uuid::Uuid;

use crate::entry::Piece;
use crate::layout::{self, CLAIMS, POINTS, ROOTS, TOPICS, claim_path};
use crate::objects::{Error, Listed, Objects};
use crate::root::{Root, points_of};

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
    /// The paths of those that a kept point names, and that are absent or too short.
    pub absent: Vec<String>,
    /// Those that no kept point names, and that stay for now.
    pub unnamed: u64,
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
         Delete this object only if {own} is gone for good.\n"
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
    // The roots of adopted points must go before the objects that they name.
    let newest = backup.kept.last().map_or(0, |it| it.id.number);
    let is_early = backup.inherited.values().any(|below| newest < *below);
    if backup.hold.is_some() || backup.newest_exact().is_none() || is_early {
        return Ok(Outcome::Held);
    }
    let mut needs = Needs::of(objects, backup)?;
    let mut done = Collected::default();
    for folders in [&[ROOTS][..], &[POINTS, TOPICS]] {
        let mut dead = Vec::new();
        for cluster in lineage(own, backup) {
            for folder in folders {
                for listed in objects.list(&format!("{cluster}/{folder}"))? {
                    if let Some(least) = needs.named.remove(&listed.path) {
                        done.absent
                            .extend((listed.bytes < least).then_some(listed.path));
                    } else if needs.is_past(folder, &listed.path, backup) {
                        dead.push(listed);
                    } else {
                        done.unnamed += 1;
                    }
                }
            }
        }
        if folders.contains(&TOPICS) && !dead.is_empty() {
            wait();
        }
        // After the listing, so that a copy of the cluster which has written any of it is seen.
        let sharing = Sharing::find(objects, own, backup)?;
        if !sharing.is_empty() {
            return Ok(Outcome::Shared(sharing));
        }
        if is_held() {
            return Ok(Outcome::Held);
        }
        done.deleted += dead.len() as u64;
        done.deleted_bytes += dead.iter().map(|it| it.bytes).sum::<u64>();
        let paths = dead.into_iter().map(|Listed { path, .. }| path);
        objects.delete(&Vec::from_iter(paths))?;
    }
    // A fork of an older version names objects under an id that it does not know as its own.
    let folders = Vec::from_iter(lineage(own, backup).iter().map(Uuid::to_string));
    let is_listed = |path: &String| folders.iter().any(|folder| path.starts_with(folder));
    done.absent
        .extend(needs.named.into_keys().filter(is_listed));
    done.absent.sort_unstable();
    Ok(Outcome::Done(done))
}

/// The cluster, and those whose objects it may name.
pub fn lineage(own: Uuid, backup: &Backup) -> Vec<Uuid> {
    let others = backup.inherited.keys().filter(|cluster| **cluster != own);
    others.copied().chain([own]).collect()
}

/// What the kept points say of the objects.
#[derive(Debug, Default)]
struct Needs {
    /// Those that they name, each with its least size.
    named: HashMap<String, u64>,
    /// The lowest log start from which on each page's objects are named.
    pages: HashMap<String, Offset>,
    /// The lowest last name of each group that some point has.
    watermarks: HashMap<GroupId, (Term, u64)>,
    /// The first group id that was not used at the newest exact point.
    next_group: Option<GroupId>,
    /// The number of the newest point.
    newest: u64,
}

impl Needs {
    fn of(objects: &dyn Objects, backup: &Backup) -> Result<Self, Error> {
        let mut needs = Self::default();
        for kept in &backup.kept {
            let root = Root::read(objects, kept.id)?;
            needs.newest = kept.id.number;
            if kept.is_exact {
                needs.next_group = Some(root.next_group);
            }
            needs.named.insert(layout::path_in(ROOTS, kept.id), 0);
            let parts = root.parts.iter().chain([&root.image]);
            needs
                .named
                .extend(parts.map(|it| (it.path.clone(), it.bytes)));
            for entry in root.entries(objects, |_| true)?.values() {
                let Some(records) = entry.records() else {
                    continue;
                };
                let (remote, log_start) = (records.state.remote(), records.state.offsets().start);
                let past = records.state.past_names();
                let lowest = needs.watermarks.entry(entry.group).or_insert(past);
                *lowest = past.min(*lowest);
                needs.name_all(objects, remote.objects(), log_start)?;
                records.pieces.iter().for_each(|piece| needs.name(piece));
            }
        }
        Ok(needs)
    }

    fn name(&mut self, piece: &Piece) {
        let least = self.named.entry(piece.path()).or_default();
        *least = piece.end().max(*least);
    }

    fn name_all(
        &mut self,
        objects: &dyn Objects,
        recorded: &[Object],
        log_start: Offset,
    ) -> Result<(), Error> {
        for object in recorded.iter().filter(|it| it.span.offsets.end > log_start) {
            let piece = Piece::of(object.clone());
            self.name(&piece);
            let is_new = |known: Option<&Offset>| known.is_none_or(|known| log_start < *known);
            if object.level > 0 && is_new(self.pages.get(&piece.path())) {
                self.pages.insert(piece.path(), log_start);
                self.name_all(objects, &piece.footer(objects)?.objects, log_start)?;
            }
        }
        Ok(())
    }

    /// Whether no later point can name an object that no kept one names.
    fn is_past(&self, folder: &str, path: &str, backup: &Backup) -> bool {
        if folder != TOPICS {
            let point = layout::point_at(path);
            return point.is_some_and(|id| id.number < self.newest && backup.owns(id));
        }
        Name::in_path(path).is_some_and(|(group, name)| match self.watermarks.get(&group) {
            Some(watermark) => name <= *watermark,
            None => self.next_group.is_some_and(|next| group < next),
        })
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use highwater_partition::remote::SimBucket;

    use super::*;
    use crate::Draft;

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
}
