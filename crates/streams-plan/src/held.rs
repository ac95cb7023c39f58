//! The changelog entries of a sorter, which holds the events that wait before an operator.
//!
//! ```text
//! "/held/" | operator | '/' | number    a Block in postcard, in parts like any large entry
//! "/released/" | operator               a Released in postcard
//! ```
//!
//! A block is written once, and deleted when its last event has been released. Events in it whose
//! keys are not greater than [`Released::key`] have been processed already.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

use crate::order::Position;

/// The start of the changelog keys of all blocks.
pub const BLOCKS_PREFIX: &str = "/held/";

/// The start of the changelog keys of an operator's blocks. A decimal number follows.
pub fn block_prefix(operator: &str) -> String {
    format!("{BLOCKS_PREFIX}{operator}/")
}

/// The changelog key of an operator's [`Released`].
pub fn released_key(operator: &str) -> String {
    format!("/released/{operator}")
}

/// An entry of a sorter, as its changelog key names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Entry<'a> {
    /// A [`Block`].
    Block {
        /// The operator behind the sorter.
        operator: &'a str,
        /// The block's number.
        number: u64,
    },
    /// A [`Released`].
    Released {
        /// The operator behind the sorter.
        operator: &'a str,
    },
}

impl<'a> Entry<'a> {
    /// `None` for any other key of a changelog.
    pub fn parse(key: &'a [u8]) -> Option<Self> {
        let key = str::from_utf8(key).ok()?;
        if let Some(operator) = key.strip_prefix("/released/") {
            return Some(Self::Released { operator });
        }
        let (operator, number) = key.strip_prefix(BLOCKS_PREFIX)?.rsplit_once('/')?;
        let number = number.parse().ok()?;
        Some(Self::Block { operator, number })
    }
}

/// What a sorter orders events by: their [cause](crate::order::OrderKey::cause), their input, and
/// the rest of their path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SortKey {
    /// The position of the event's order key.
    pub position: Position,
    /// False for the right input of an operator with two, which goes first. So a lookup sees the
    /// changes that its own record has caused.
    pub is_left: bool,
    /// The path of the event's order key.
    pub path: Box<[u8]>,
}

impl SortKey {
    /// Compares with the key that has these parts.
    #[inline]
    pub fn compare(&self, position: Position, is_left: bool, path: &[u8]) -> Ordering {
        self.position.cmp(&position).then_with(|| {
            let (own_cause, own_rest) = position.split_path(&self.path);
            let (cause, rest) = position.split_path(path);
            (own_cause, self.is_left, own_rest).cmp(&(cause, is_left, rest))
        })
    }
}

impl Ord for SortKey {
    fn cmp(&self, other: &Self) -> Ordering {
        self.compare(other.position, other.is_left, &other.path)
    }
}

impl PartialOrd for SortKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    const SORT_KEY: &[u8] = b"\x06\x01\x02\xac\x02\x00\x01\x01\x09";

    fn sort_key() -> SortKey {
        SortKey {
            position: Position {
                time_ms: 3,
                input: 1,
                partition: 2,
                offset: 300,
                by_clock: false,
            },
            is_left: true,
            path: [9].into(),
        }
    }

    #[test]
    fn a_block_keeps_its_stored_form() {
        let block = Block {
            events: vec![HeldEvent {
                sort_key: sort_key(),
                time_ms: 2,
                key: Some(b"key"),
                value: b"value",
                record: Some(RecordRef {
                    index: 4,
                    source: 0,
                    offset: 7,
                }),
                metadata: b"meta",
            }],
            sources: vec![Source {
                topic: "in".to_owned(),
                partition: 2,
                is_repartition_topic: false,
            }],
            records: b"batch",
        };
        let event = b"\x04\x01\x03key\x05value\x01\x04\x00\x07\x04meta";
        let sources = b"\x01\x02in\x02\x00";
        let bytes = [b"\x01", SORT_KEY, event, sources, b"\x05batch"].concat();
        assert_eq!(postcard::to_vec(&block).unwrap(), bytes);
        assert_eq!(postcard::from_bytes(&bytes), Ok(block));
    }

    #[test]
    fn what_a_sorter_has_released_keeps_its_stored_form() {
        let released = Released {
            key: sort_key(),
            has_overtaken: true,
        };
        let bytes = [SORT_KEY, b"\x01"].concat();
        assert_eq!(postcard::to_vec(&released).unwrap(), bytes);
        assert_eq!(postcard::from_bytes(&bytes), Ok(released));
    }

    #[test]
    fn the_keys_of_a_sorter_keep_their_stored_form() {
        let operator = "fold";
        assert_eq!(block_prefix(operator), "/held/fold/");
        assert_eq!(released_key(operator), "/released/fold");
        let number = 12;
        let block = Entry::parse(b"/held/fold/12");
        assert_eq!(block, Some(Entry::Block { operator, number }));
        let released = Entry::parse(b"/released/fold");
        assert_eq!(released, Some(Entry::Released { operator }));
        assert_eq!(Entry::parse(b"held/0/12"), None);
    }
}
