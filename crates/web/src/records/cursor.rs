//! Where a read or a tail goes on: an offset for each partition.

use std::collections::BTreeMap;
use std::fmt;

use highwater_client::{Reason, TopicId};

use crate::error::Error;

/// Written as `TOPIC.PARTITION-OFFSET.PARTITION-OFFSET`, which needs no escaping anywhere.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Cursor {
    /// A checksum of the topic's id: offsets mean nothing in another topic of the same name.
    topic: u32,
    /// A partition that is missing has not been begun; behind the last one, it was added later.
    pub(super) offsets: BTreeMap<u32, u64>,
}

impl Cursor {
    /// The cursor that a client has sent, or an empty one.
    pub(super) fn of(text: Option<&str>, id: TopicId) -> Result<Self, Error> {
        let topic = crc32fast::hash(id.as_bytes());
        let Some(text) = text else {
            let offsets = BTreeMap::new();
            return Ok(Self { topic, offsets });
        };
        match Self::parse(text) {
            Some(cursor) if cursor.topic == topic => Ok(cursor),
            Some(_) => Err(Error::new(
                Reason::UnknownTopicId,
                "the cursor is that of another topic, or of a deleted one of this name: begin \
                 again without it",
            )),
            None => Err(Error::invalid(
                "that is not a cursor: send back the cursor of an earlier response, unchanged",
            )),
        }
    }

    fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('.');
        let topic = u32::from_str_radix(parts.next()?, 16).ok()?;
        let offsets = parts.map(|part| {
            let (partition, offset) = part.split_once('-')?;
            Some((partition.parse().ok()?, offset.parse().ok()?))
        });
        let offsets = offsets.collect::<Option<_>>()?;
        Some(Self { topic, offsets })
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.topic)?;
        let mut offsets = self.offsets.iter();
        offsets.try_for_each(|(partition, offset)| write!(f, ".{partition}-{offset}"))
    }
}
