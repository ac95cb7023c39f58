//! The changelog entries of a sorter, which holds the events that wait before an operator.
//!
//! ```text
//! "/held/" | operator | '/' | number    a Block in postcard, in parts like any large entry
//! "/released/" | operator               a Released in postcard
//! ```
//!
//! A block is written once, and deleted when its last event has been released. Events in it whose
//! keys are not greater than [`Released::key`] have been processed already.

use serde::{Deserialize, Serialize};

use crate::order::Position;

/// The start of the changelog keys of an operator's blocks. A decimal number follows.
pub fn block_prefix(operator: &str) -> String {
    format!("/held/{operator}/")
}

/// The changelog key of an operator's [`Released`].
pub fn released_key(operator: &str) -> String {
    format!("/released/{operator}")
}

/// What a sorter orders events by. Keys compare field by field.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SortKey {
    /// The position of the event's order key.
    pub position: Position,
    /// False for the right input of an operator with two, which goes first. So a lookup sees the
    /// changes that its own record has caused.
    pub is_left: bool,
    /// The path of the event's order key.
    pub path: Box<[u8]>,
}

/// How far a sorter has come.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Released {
    /// The greatest key of an event or a timer that the operator has taken.
    pub key: SortKey,
    /// Whether the operator has taken an event out of order since then.
    pub has_overtaken: bool,
}

/// Held events in ascending order of their keys. There is at least one.
///
/// In postcard a block begins with the number of its events and the key of the first, so the two
/// can be read without the rest.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Block<'a> {
    /// The events.
    #[serde(borrow)]
    pub events: Vec<HeldEvent<'a>>,
    /// The partitions that their records are from.
    pub sources: Vec<Source>,
    /// An uncompressed record batch with the records of the events, or nothing if none has one. A
    /// record becomes the dead letter if its event fails, and supplies the event's headers.
    #[serde(with = "serde_bytes")]
    pub records: &'a [u8],
}

/// An event in a [`Block`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldEvent<'a> {
    /// Its place in the order.
    pub sort_key: SortKey,
    /// Its event time in milliseconds since 1970.
    pub time_ms: i64,
    /// The bytes of its key. `None` is the null key.
    #[serde(borrow, with = "serde_bytes")]
    pub key: Option<&'a [u8]>,
    /// Its value as it is stored in state: the id of the format, then the value.
    #[serde(with = "serde_bytes")]
    pub value: &'a [u8],
    /// Its record, if it stems from one.
    pub record: Option<RecordRef>,
    /// Its place and headers in postcard if they are not those of its record, and otherwise empty.
    #[serde(with = "serde_bytes")]
    pub metadata: &'a [u8],
}

/// A partition that a task reads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// Whether it is one of the app's repartition topics.
    pub is_repartition_topic: bool,
}

/// Where the record of a held event is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordRef {
    /// Its index in [`Block::records`].
    pub index: u32,
    /// The index of its partition in [`Block::sources`].
    pub source: u32,
    /// Its offset in that partition.
    pub offset: u64,
}
