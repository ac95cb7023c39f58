//! Where the objects are.
//!
//! ```text
//! CLUSTER/topics/TOPIC/PARTITION/...   what partitions have recorded
//!         points/NUMBER-TENURE/...     what a point has written; later points may name it too
//!         roots/NUMBER-TENURE          written last
//!         claims/OTHER                 the cluster OTHER needs these objects
//!         erasures/ID                  a pending erasure, which a restore must carry out
//! ```

use highwater_controller::backup::PointId;
use highwater_proto::TopicIdPartition;
use uuid::Uuid;

pub(crate) const TOPICS: &str = "topics";
pub(crate) const POINTS: &str = "points";
pub(crate) const ROOTS: &str = "roots";
pub(crate) const CLAIMS: &str = "claims";
pub(crate) const ERASURES: &str = "erasures";

/// The path of a point's root, or the folder of its other objects.
pub(crate) fn path_in(folder: &str, id: PointId) -> String {
    format!(
        "{}/{folder}/{:012}-{:016x}",
        id.cluster, id.number, id.tenure
    )
}

/// The point that has written the object at a path below [`POINTS`] or [`ROOTS`].
pub(crate) fn point_at(path: &str) -> Option<PointId> {
    let mut parts = path.split('/');
    let (cluster, folder, name) = (parts.next()?, parts.next()?, parts.next()?);
    let (number, tenure) = name.split_once('-')?;
    let id = PointId {
        cluster: cluster.parse().ok()?,
        number: number.parse().ok()?,
        tenure: u64::from_str_radix(tenure, 16).ok()?,
    };
    let own = path_in(folder, id);
    let rest = path.strip_prefix(&own)?;
    (folder == ROOTS && rest.is_empty() || folder == POINTS && rest.starts_with('/')).then_some(id)
}

/// The folder of the objects that a cluster uploads for a partition.
pub fn partition_folder(cluster: Uuid, partition: TopicIdPartition) -> String {
    format!(
        "{cluster}/{TOPICS}/{}/{}",
        partition.topic.0, partition.index
    )
}

/// The object by which the cluster `by` keeps the cluster `of` from deleting anything.
pub fn claim_path(of: Uuid, by: Uuid) -> String {
    format!("{of}/{CLAIMS}/{by}")
}

/// Checks a path that was read from the bucket, so that it leads nowhere else.
pub(crate) fn checked(path: String) -> Result<String, String> {
    let is_plain = |it: u8| it.is_ascii_alphanumeric() || b"-/".contains(&it);
    match point_at(&path).is_some() && path.bytes().all(is_plain) {
        true => Ok(path),
        false => Err("it names an object outside the restore points".to_owned()),
    }
}
