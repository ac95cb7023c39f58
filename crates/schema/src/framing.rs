//! How a key or a value names its schema, as Confluent's serializers have it.
//!
//! ```text
//! in front of the data:   0 | id: u32, big-endian | message indexes
//! or in a header:         1 | GUID: 16 bytes      | message indexes
//! ```
//!
//! Only Protobuf has message indexes: their count and each of them as zigzag varints. A count of 0
//! stands for the first message.

use std::fmt;

use uuid::Uuid;

use crate::limits::MAX_DEPTH;
use crate::{Format, InvalidData, Schema, varint};

/// The key or the value of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The key.
    Key,
    /// The value.
    Value,
}

impl Part {
    /// Both.
    pub const ALL: [Self; 2] = [Self::Key, Self::Value];

    /// The header that may name its schema.
    pub fn header(self) -> &'static str {
        match self {
            Self::Key => "__key_schema_id",
            Self::Value => "__value_schema_id",
        }
    }

    /// The subject that holds its schemas in a topic.
    pub fn subject(self, topic: &str) -> String {
        format!("{topic}-{self}")
    }

    /// The topic that has `subject` for its keys or its values, if the subject is named so.
    pub fn topic_of(subject: &str) -> Option<&str> {
        let topic = subject.strip_suffix("-key");
        topic.or(subject.strip_suffix("-value"))
    }

    /// Whether a schema that is in these subjects is only for values. A key that begins like the id
    /// of such a schema is not decoded, because a number of 8 bytes may begin so by chance.
    pub fn are_all_for_values<'a>(subjects: impl Iterator<Item = &'a str>) -> bool {
        let mut subjects = subjects.peekable();
        subjects.peek().is_some() && subjects.all(|subject| subject.ends_with("-value"))
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Key => "key",
            Self::Value => "value",
        })
    }
}

/// What a record names its schema by.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SchemaId {
    /// Its id.
    Number(u32),
    /// Its GUID.
    Guid(Uuid),
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(id) => id.fmt(f),
            Self::Guid(guid) => guid.fmt(f),
        }
    }
}

/// A key or a value that names a schema.
#[derive(Clone, Copy, Debug)]
pub struct Framed<'a> {
    /// The schema.
    pub schema: SchemaId,
    /// What follows the id in the header, if it stands there.
    in_header: Option<&'a [u8]>,
    bytes: &'a [u8],
}

impl<'a> Framed<'a> {
    /// `None` if neither `bytes` nor the [header](Part::header) name a schema.
    #[inline]
    pub fn read(bytes: &'a [u8], header: Option<&'a [u8]>) -> Option<Self> {
        let (schema, rest) = match header.unwrap_or(bytes) {
            [0, rest @ ..] => {
                let (id, rest) = rest.split_first_chunk()?;
                // No schema has the id 0, and many keys are small numbers of eight bytes.
                let id = Some(u32::from_be_bytes(*id)).filter(|id| *id != 0)?;
                (SchemaId::Number(id), rest)
            }
            [1, rest @ ..] if header.is_some() => {
                let (guid, rest) = rest.split_first_chunk()?;
                (SchemaId::Guid(Uuid::from_bytes(*guid)), rest)
            }
            _ => return None,
        };
        Some(Self {
            schema,
            in_header: header.map(|_| rest),
            bytes: header.map_or(rest, |_| bytes),
        })
    }

    /// The data as one line of JSON.
    pub fn decode(&self, schema: &Schema) -> Result<String, InvalidData> {
        let (message, data) = self.split(schema.format())?;
        schema.decode(&message, data)
    }

    /// See [`Schema::decode_preferring`].
    pub fn decode_preferring(&self, schema: &Schema, name: &str) -> Result<String, InvalidData> {
        let (message, data) = self.split(schema.format())?;
        schema.decode_preferring(&message, data, name)
    }

    /// The full name of the data's Protobuf message, or `A or B` if the data fits two of which none
    /// is `preferred`. Other formats have none.
    pub fn message_name(&self, schema: &Schema, preferred: Option<&str>) -> Option<String> {
        let (message, data) = self.split(schema.format()).ok()?;
        schema.message_name(&message, data, preferred)
    }

    /// Whether the data fits the schema.
    pub fn validate(&self, schema: &Schema) -> Result<(), InvalidData> {
        let (message, data) = self.split(schema.format())?;
        schema.validate(&message, data)
    }

    fn split(&self, format: Format) -> Result<(Vec<usize>, &'a [u8]), InvalidData> {
        let mut data = self.bytes;
        let indexes = match (format, self.in_header) {
            (Format::Protobuf, Some(mut rest)) => read_indexes(&mut rest),
            (Format::Protobuf, None) => read_indexes(&mut data),
            _ => Some(Vec::new()),
        };
        let malformed = || InvalidData::new("no message indexes follow the schema's id");
        Ok((indexes.ok_or_else(malformed)?, data))
    }
}

/// What stands in front of data of this schema and, for Protobuf, this message.
pub fn prefix(id: u32, message: &[usize]) -> Vec<u8> {
    let mut bytes = vec![0];
    bytes.extend(id.to_be_bytes());
    match message {
        [] => {}
        [0] => bytes.push(0),
        _ => {
            for number in [message.len()].iter().chain(message) {
                varint::put(&mut bytes, (*number as u64) << 1);
            }
        }
    }
    bytes
}

fn read_indexes(bytes: &mut &[u8]) -> Option<Vec<usize>> {
    let count = read_number(bytes).filter(|count| *count <= MAX_DEPTH)?;
    (0..count).map(|_| read_number(bytes)).collect()
}

/// A zigzag varint that is not negative.
fn read_number(bytes: &mut &[u8]) -> Option<usize> {
    let length = 1 + bytes.iter().take(4).position(|byte| byte & 0x80 == 0)?;
    let digits = bytes.split_off(..length)?.iter().rev();
    let zigzag = digits.fold(0, |high, byte| high << 7 | usize::from(byte & 0x7f));
    (zigzag & 1 == 0).then_some(zigzag >> 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(bytes: &[u8], header: Option<&[u8]>) -> Option<(SchemaId, Vec<usize>, Vec<u8>)> {
        let framed = Framed::read(bytes, header)?;
        let (message, data) = framed.split(Format::Protobuf).ok()?;
        Some((framed.schema, message, data.to_vec()))
    }

    #[test]
    fn a_prefix_has_confluents_bytes() {
        assert_eq!(prefix(258, &[]), [0, 0, 0, 1, 2]);
        assert_eq!(prefix(1, &[0]), [0, 0, 0, 0, 1, 0]);
        assert_eq!(prefix(1, &[1, 64]), [0, 0, 0, 0, 1, 4, 2, 0x80, 1]);
        let bytes = [prefix(7, &[1, 64]), vec![9]].concat();
        let expected = (SchemaId::Number(7), vec![1, 64], vec![9]);
        assert_eq!(split(&bytes, None), Some(expected));
    }

    #[test]
    fn a_header_leaves_the_data_whole() {
        let header = [&[1][..], &[5; 16], &[2, 6]].concat();
        let guid = SchemaId::Guid(Uuid::from_bytes([5; 16]));
        let expected = (guid, vec![3], vec![0, 1]);
        assert_eq!(split(&[0, 1], Some(&header)), Some(expected));
    }

    #[test]
    fn what_is_cut_or_negative_or_too_long_names_nothing() {
        for rest in [
            &[][..],
            &[1],
            &[2],
            &[2, 3],
            &[0xfe, 0xff, 0xff, 0x7f],
            &[0xff; 9],
        ] {
            assert_eq!(split(&[&[0, 0, 0, 0, 1], rest].concat(), None), None);
        }
        for bytes in [&b""[..], b"\0\0\0\0", &[1; 20], b"{\"a\":1}"] {
            assert!(Framed::read(bytes, None).is_none());
        }
        assert!(Framed::read(b"", Some(b"\x01short")).is_none());
    }
}
