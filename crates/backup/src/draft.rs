//! Completes a point, once the brokers have written their entries.

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_consensus::GroupId;
use highwater_controller::backup::PointId;
use highwater_proto::TopicIdPartition;
use highwater_proto::internal::v1 as wire;

use crate::objects::{Error, Objects};
use crate::root::{Root, write_part};
use crate::writer::{Writer, entries_of};

/// Partitions that a root names as not captured.
const MOST_NAMED: usize = 20;

/// A point that lacks its root.
#[derive(Debug)]
pub struct Draft {
    /// The point.
    pub id: PointId,
    /// When it was begun, in milliseconds since the Unix epoch.
    pub time_ms: i64,
    /// The time from one point to the next.
    pub interval_ms: u64,
    /// The newest point that was kept then.
    pub previous: Option<PointId>,
    /// The controller's snapshot.
    pub image: Bytes,
    /// The first Raft group id that the image had not used.
    pub next_group: GroupId,
    /// What the brokers have written.
    pub parts: Vec<wire::PointPart>,
    /// The partitions and coordinators of the image that no broker has written, with their names.
    pub missing: BTreeMap<TopicIdPartition, String>,
    /// What else keeps it from being exact.
    pub flaws: Vec<String>,
}

impl Draft {
    /// Takes what is missing from the previous point, and writes the root. `seed` must be random.
    ///
    /// # Errors
    /// [`Error::Unavailable`]. The root may be there all the same.
    pub fn complete(
        self,
        objects: &dyn Objects,
        part_bytes: u64,
        seed: u64,
    ) -> Result<Root, Error> {
        let Self {
            mut parts,
            mut flaws,
            missing,
            ..
        } = self;
        let mut writer = Writer::new(objects, self.id, part_bytes, seed);
        let previous = self.previous.filter(|_| !missing.is_empty());
        let stale = entries_of(objects, previous, |it| missing.contains_key(&it.partition))?;
        for entry in stale.values() {
            writer.add(entry)?;
        }
        for (partition, name) in missing.iter().take(MOST_NAMED) {
            let flaw = if stale.contains_key(partition) {
                format!("{name} is unchanged from an earlier restore point")
            } else {
                format!("{name} is in no restore point, and is restored empty")
            };
            flaws.push(flaw);
        }
        if let Some(more) = missing.len().checked_sub(MOST_NAMED).filter(|it| *it > 0) {
            flaws.push(format!("{more} more were not captured"));
        }
        let image = write_part(objects, writer.new_path("image"), self.image)?;
        parts.extend(writer.finish()?);
        let root = Root {
            id: self.id,
            time_ms: self.time_ms,
            interval_ms: self.interval_ms,
            flaws,
            next_group: self.next_group,
            image,
            parts,
        };
        root.write(objects)?;
        Ok(root)
    }
}
