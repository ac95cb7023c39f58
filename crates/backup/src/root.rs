//! The root of a point, and the objects that it lists.
//!
//! ```text
//!   +-----------+-------------+--------+
//!   | PointRoot | its CRC-32C | "HWP1" |
//!   +-----------+-------------+--------+
//! ```

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_consensus::GroupId;
use highwater_controller::ClusterImage;
use highwater_controller::backup::{KeptPoint, PointId};
use highwater_proto::internal::v1 as wire;
use highwater_proto::{SortIndirect as _, TopicIdPartition, crc32c};
use prost::Message;
use uuid::Uuid;

use crate::entry::Entry;
use crate::layout::{self, ROOTS};
use crate::objects::{Error, Objects, read};

const VERSION: u32 = 1;
const MAGIC: [u8; 4] = *b"HWP1";
/// No part is larger, whatever the cluster.
const MAX_PART_BYTES: u64 = 1 << 30;

/// The object of a point that is written last. Without it the point does not exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Root {
    /// The point.
    pub id: PointId,
    /// When it was begun, in milliseconds since the Unix epoch.
    pub time_ms: i64,
    /// The time from one point of its cluster to the next.
    pub interval_ms: u64,
    /// Why it is not exact, for people.
    pub flaws: Vec<String>,
    pub(crate) next_group: GroupId,
    pub(crate) image: wire::PointPart,
    pub(crate) parts: Vec<wire::PointPart>,
}

/// The points whose roots are in the bucket under a cluster's id, the oldest first.
///
/// # Errors
/// [`Error::Unavailable`].
pub fn points_of(objects: &dyn Objects, cluster: Uuid) -> Result<Vec<PointId>, Error> {
    let roots = objects.list(&format!("{cluster}/{ROOTS}"))?;
    let mut points = Vec::from_iter(roots.iter().filter_map(|it| layout::point_at(&it.path)));
    points.sort_indirect();
    Ok(points)
}

/// The clusters that have objects in the bucket.
///
/// # Errors
/// [`Error::Unavailable`].
pub fn clusters(objects: &dyn Objects) -> Result<Vec<Uuid>, Error> {
    let folders = objects.folders("")?;
    Ok(folders.iter().filter_map(|it| it.parse().ok()).collect())
}

impl Root {
    /// Reads the root of a point.
    ///
    /// # Errors
    /// Any. One of a later version counts as lost.
    pub fn read(objects: &dyn Objects, id: PointId) -> Result<Self, Error> {
        read(objects, &layout::path_in(ROOTS, id), None, |bytes| {
            let root = Self::decode(&bytes)?;
            let is_own = root.id == id;
            (is_own.then_some(root)).ok_or_else(|| "it belongs to another restore point".to_owned())
        })
    }

    /// Stands in a list for a root that cannot be read.
    pub fn lost(id: PointId, error: &Error) -> Self {
        Self {
            id,
            time_ms: 0,
            interval_ms: 0,
            flaws: vec![error.to_string()],
            next_group: GroupId(0),
            image: wire::PointPart::default(),
            parts: Vec::new(),
        }
    }

    /// Whether it was read, and is no stand-in for a [lost](Self::lost) one.
    pub fn is_readable(&self) -> bool {
        !self.image.path.is_empty()
    }

    /// The point as the controller keeps it.
    pub fn kept(&self) -> KeptPoint {
        KeptPoint {
            id: self.id,
            time_ms: self.time_ms,
            is_exact: self.flaws.is_empty(),
            ordinal: 0,
            is_extra: false,
        }
    }

    /// The path and the size of each object that it lists.
    pub fn listed(&self) -> impl Iterator<Item = (&str, u64)> {
        let parts = std::iter::once(&self.image).chain(&self.parts);
        parts.map(|part| (part.path.as_str(), part.bytes))
    }

    /// Reads the controller's image, also as bytes.
    ///
    /// # Errors
    /// Any.
    pub fn image(&self, objects: &dyn Objects) -> Result<(ClusterImage, Bytes), Error> {
        let bytes = read_part(objects, &self.image)?;
        let image =
            ClusterImage::decode(&bytes).map_err(|bad| Error::lost(&self.image.path, bad))?;
        Ok((image, bytes))
    }

    /// Reads the entries that are `wanted`.
    ///
    /// # Errors
    /// Any.
    pub fn entries(
        &self,
        objects: &dyn Objects,
        wanted: impl Fn(&Entry) -> bool,
    ) -> Result<BTreeMap<TopicIdPartition, Entry>, Error> {
        let mut found = BTreeMap::new();
        self.for_each_entry(objects, |entry| {
            if wanted(&entry) {
                found.insert(entry.partition, entry);
            }
        })?;
        Ok(found)
    }

    /// Reads the entries, with one part in memory at a time.
    ///
    /// # Errors
    /// Any.
    pub fn for_each_entry(
        &self,
        objects: &dyn Objects,
        mut visit: impl FnMut(Entry),
    ) -> Result<(), Error> {
        for part in &self.parts {
            let lost = |reason: String| Error::lost(&part.path, reason);
            let entries = wire::PointEntries::decode(read_part(objects, part)?);
            for entry in entries.map_err(|bad| lost(bad.to_string()))?.entries {
                visit(Entry::decode(entry).map_err(lost)?);
            }
        }
        Ok(())
    }

    pub(crate) fn write(&self, objects: &dyn Objects) -> Result<(), Error> {
        let root = wire::PointRoot {
            version: VERSION,
            id: Some(self.id.into()),
            time_ms: self.time_ms,
            interval_ms: self.interval_ms,
            flaws: self.flaws.clone(),
            image: Some(self.image.clone()),
            parts: self.parts.clone(),
            next_group_id: self.next_group.0,
        };
        let mut bytes = root.encode_to_vec();
        bytes.extend(crc32c(&bytes).to_le_bytes());
        bytes.extend(MAGIC);
        objects.put(&layout::path_in(ROOTS, self.id), bytes.into())
    }

    /// Decodes the bytes of a root.
    ///
    /// # Errors
    /// What is wrong with them.
    pub fn decode(bytes: &[u8]) -> Result<Self, String> {
        let parts = (bytes.strip_suffix(&MAGIC)).and_then(|rest| rest.split_last_chunk());
        let (message, crc) = parts.ok_or("it is no root")?;
        if crc32c(message) != u32::from_le_bytes(*crc) {
            return Err("it does not match its CRC".to_owned());
        }
        let root = wire::PointRoot::decode(message).map_err(|error| error.to_string())?;
        if root.version != VERSION {
            return Err(format!("version {} is not known: upgrade", root.version));
        }
        let checked = |part: wire::PointPart| {
            let path = layout::checked(part.path)?;
            match (1..=MAX_PART_BYTES).contains(&part.bytes) {
                true => Ok(wire::PointPart { path, ..part }),
                false => Err("a part has an impossible size".to_owned()),
            }
        };
        Ok(Self {
            id: root.id.try_into()?,
            time_ms: root.time_ms,
            interval_ms: root.interval_ms,
            flaws: root.flaws,
            next_group: GroupId(root.next_group_id),
            image: checked(root.image.unwrap_or_default())?,
            parts: (root.parts.into_iter().map(checked)).collect::<Result<_, _>>()?,
        })
    }
}

pub(crate) fn write_part(
    objects: &dyn Objects,
    path: String,
    bytes: Bytes,
) -> Result<wire::PointPart, Error> {
    let size = bytes.len() as u64;
    let crc = crc32c(&bytes);
    objects.put(&path, bytes)?;
    Ok(wire::PointPart {
        path,
        bytes: size,
        crc,
    })
}

fn read_part(objects: &dyn Objects, part: &wire::PointPart) -> Result<Bytes, Error> {
    read(objects, &part.path, Some(0..part.bytes), |bytes| {
        let is_whole = crc32c(&bytes) == part.crc;
        (is_whole.then_some(bytes)).ok_or_else(|| "it does not match its CRC".to_owned())
    })
}
