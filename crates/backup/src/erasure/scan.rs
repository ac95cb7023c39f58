//! Looks for erased records in all objects that could hold any, whether or not anything names them.

use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;
use highwater_consensus::GroupId;
use highwater_controller::ClusterImage;
use highwater_controller::erasure::Erasure;
use highwater_partition::remote::{Name, Object};
use highwater_proto::description::ErasureCheck;
use highwater_proto::{PartitionIndex, TopicId, TopicIdPartition};

use super::selection;
use crate::collector::lineage;
use crate::layout::{POINTS, TOPICS};
use crate::objects::{Error, Objects};

/// Reads the objects from the path `from` on, until `is_enough` says so after one of them.
///
/// # Errors
/// [`Error::Unavailable`]; [`Error::Lost`] for an object that is corrupt.
pub fn scan(
    objects: &dyn Objects,
    image: &ClusterImage,
    erasure: &Erasure,
    from: &str,
    is_enough: impl Fn(&ErasureCheck) -> bool,
) -> Result<ErasureCheck, Error> {
    let groups = groups_of(image, erasure);
    let mut found = ErasureCheck::default();
    for path in paths(objects, image, erasure, &groups)? {
        if path.as_str() < from {
            continue;
        }
        if found.bytes > 0 && is_enough(&found) {
            found.position = path;
            break;
        }
        let bytes = match objects.get(&path, None) {
            Ok(bytes) => bytes,
            // It was deleted after the listing.
            Err(Error::Lost { .. }) => continue,
            Err(error) => return Err(error),
        };
        let mut check = check(bytes, erasure, &groups).map_err(|why| Error::lost(&path, why))?;
        if check.matches > 0 {
            check.first_match = Some(path);
        }
        found.add(check);
    }
    Ok(found)
}

/// The erasure's partitions by their Raft groups, by which the pieces of points are named.
fn groups_of(image: &ClusterImage, erasure: &Erasure) -> HashMap<GroupId, TopicIdPartition> {
    let mut groups = HashMap::new();
    for topic in erasure.topics.iter().filter_map(|it| image.topic(it.id)) {
        for (index, partition) in topic.numbered() {
            let topic = topic.id;
            groups.insert(partition.group, TopicIdPartition { topic, index });
        }
    }
    groups
}

/// The chunks of the topics, their pieces, and the objects that pieces share.
fn paths(
    objects: &dyn Objects,
    image: &ClusterImage,
    erasure: &Erasure,
    groups: &HashMap<GroupId, TopicIdPartition>,
) -> Result<BTreeSet<String>, Error> {
    let mut paths = BTreeSet::new();
    if erasure.topics.is_empty() {
        return Ok(paths);
    }
    for cluster in lineage(image.cluster_id().unwrap_or_default(), image.backup()) {
        for topic in erasure.topics.iter() {
            let listed = objects.list(&format!("{cluster}/{TOPICS}/{}", topic.id.0))?;
            let listed = listed.into_iter().map(|it| it.path);
            paths.extend(listed.filter(|path| path.ends_with(".chunk")));
        }
        for listed in objects.list(&format!("{cluster}/{POINTS}"))? {
            let group = Name::in_path(&listed.path).map(|(group, _)| group);
            if listed.path.contains("/pack-") || group.is_some_and(|it| groups.contains_key(&it)) {
                paths.insert(listed.path);
            }
        }
    }
    Ok(paths)
}

/// Checks a chunk, or several that follow each other.
fn check(
    mut bytes: Bytes,
    erasure: &Erasure,
    groups: &HashMap<GroupId, TopicIdPartition>,
) -> Result<ErasureCheck, String> {
    let size = bytes.len() as u64;
    let mut found = ErasureCheck::default();
    while !bytes.is_empty() {
        let (chunk, start) = Object::at_end_of(&bytes)?;
        let own_bytes = bytes.split_off(start);
        let name = &chunk.name;
        let partition = partition_of(&name.folder).or_else(|| groups.get(&name.group).copied());
        if let Some(selection) = partition.and_then(|it| selection(erasure, it)) {
            let (frames, _) = chunk.open(&own_bytes)?;
            found.add(selection.check(&frames).map_err(|it| it.to_string())?);
        }
    }
    found.bytes = size;
    Ok(found)
}

/// The inverse of [`partition_folder`](crate::partition_folder).
fn partition_of(folder: &str) -> Option<TopicIdPartition> {
    let [_, TOPICS, topic, index] = Vec::from_iter(folder.split('/'))[..] else {
        return None;
    };
    Some(TopicIdPartition {
        topic: TopicId(topic.parse().ok()?),
        index: PartitionIndex(index.parse().ok()?),
    })
}
