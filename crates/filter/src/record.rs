//! The input of filters and projections.

use highwater_proto::batch::Headers;

/// A record whose key and value have been decoded, as far as that is needed and possible.
#[derive(Clone, Copy, Debug)]
pub struct Record<'a> {
    /// The key.
    pub key: Content<'a>,
    /// The value.
    pub value: Content<'a>,
    /// The headers.
    pub headers: &'a Headers,
    /// Milliseconds since the Unix epoch.
    pub timestamp_ms: i64,
    /// The number of the partition.
    pub partition: u32,
    /// The offset in the partition.
    pub offset: u64,
}

/// A key or a value.
#[derive(Clone, Copy, Debug)]
pub enum Content<'a> {
    /// The record has none.
    Null,
    /// The bytes as they are stored.
    Stored(&'a [u8]),
    /// The JSON that the stored bytes have been decoded to.
    Decoded(&'a [u8]),
}

/// The parts of a record that can have fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The key.
    Key,
    /// The value.
    Value,
}

impl<'a> Record<'a> {
    pub(crate) fn content(&self, part: Part) -> Content<'a> {
        match part {
            Part::Key => self.key,
            Part::Value => self.value,
        }
    }
}

impl<'a> Content<'a> {
    pub(crate) fn bytes(self) -> Option<&'a [u8]> {
        match self {
            Self::Null => None,
            Self::Stored(bytes) | Self::Decoded(bytes) => Some(bytes),
        }
    }

    /// Whether the bytes are not decoded and begin like a schema id: a zero and four more bytes.
    pub(crate) fn looks_encoded(self) -> bool {
        matches!(self, Self::Stored([0, _, _, _, _, ..]))
    }
}
