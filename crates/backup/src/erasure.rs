//! The bucket's part of an erasure.
//!
//! A partition's leader replaces the chunks that hold selected records ([`ChunkErasure`]). The
//! collector deletes the originals when no kept point names them any more, and [`scan`] then shows
//! that no object has such a record. Until then the bucket [lists](announce) the erasure, so that a
//! cluster which is restored from an older point carries it out too.

mod chunks;
mod scan;
#[cfg(test)]
mod tests;

pub use chunks::ChunkErasure;
use highwater_controller::erasure::Erasure;
use highwater_partition::erasure::{Keys, Selection};
use highwater_proto::TopicIdPartition;
use highwater_proto::internal::v1 as wire;
use highwater_proto::wire::Wire;
use highwater_storage::Offset;
use prost::Message;
pub use scan::scan;
use uuid::Uuid;

use crate::layout::ERASURES;
use crate::objects::{Error, Objects};

/// The records that an erasure removes from a partition. `None` if it removes none.
pub fn selection(erasure: &Erasure, partition: TopicIdPartition) -> Option<Selection> {
    Some(Selection {
        end: Offset(erasure.end_offset(partition)?),
        keys: Keys::from_digests(erasure.salt.as_bytes(), erasure.digests.clone()),
    })
}

/// Lists a pending erasure of `cluster` in the bucket. One without topics needs no restore to know
/// of it.
///
/// # Errors
/// [`Error::Unavailable`].
pub fn announce(objects: &dyn Objects, cluster: Uuid, erasure: &Erasure) -> Result<(), Error> {
    if erasure.topics.is_empty() {
        return Ok(());
    }
    let message: wire::Erasure = erasure.encode();
    objects.put(&path_of(cluster, erasure), message.encode_to_vec().into())
}

/// Takes an erasure off the lists of these `clusters`.
///
/// # Errors
/// [`Error::Unavailable`].
pub fn withdraw(objects: &dyn Objects, clusters: &[Uuid], erasure: &Erasure) -> Result<(), Error> {
    let paths: Vec<_> = clusters.iter().map(|it| path_of(*it, erasure)).collect();
    objects.delete(&paths)
}

/// The erasures that these `clusters` have listed.
///
/// # Errors
/// [`Error::Unavailable`]; [`Error::Lost`] if one cannot be decoded.
pub fn announced(objects: &dyn Objects, clusters: &[Uuid]) -> Result<Vec<Erasure>, Error> {
    let mut erasures = Vec::new();
    for cluster in clusters {
        for listed in objects.list(&format!("{cluster}/{ERASURES}"))? {
            let decode = |bytes| {
                let message = wire::Erasure::decode(bytes).map_err(|error| error.to_string())?;
                Erasure::decode(message)
            };
            erasures.push(crate::objects::read(objects, &listed.path, None, decode)?);
        }
    }
    Ok(erasures)
}

/// Named by the salt, because a restored cluster may give an erasure another id.
fn path_of(cluster: Uuid, erasure: &Erasure) -> String {
    format!("{cluster}/{ERASURES}/{}", erasure.salt)
}
