//! The record batches of a partition in a response to Fetch.

use bytes::Bytes;

use crate::encode::{Encode, Writer};

/// Record batches one after the other, as they are in the log. They are sent without a copy.
///
/// Each slice holds whole batches, one or many; the last may be cut off, as Kafka allows it. No
/// slice means no records.
#[derive(Clone, Debug, Default)]
pub struct RecordBatches(pub Vec<Bytes>);

/// How the bytes are cut into slices makes no difference.
impl PartialEq for RecordBatches {
    fn eq(&self, other: &Self) -> bool {
        self.0.iter().flatten().eq(other.0.iter().flatten())
    }
}

impl Encode for RecordBatches {
    fn encode(&self, writer: &mut Writer) {
        writer.slices(&self.0);
    }
}

#[cfg(any(test, feature = "client"))]
impl crate::decode::Decode for RecordBatches {
    const SMALLEST: usize = 1;

    fn decode(reader: &mut crate::decode::Reader) -> Result<Self, crate::DecodeError> {
        // Kafka may send null for a partition without records.
        Option::<Bytes>::decode(reader).map(|batches| Self(Vec::from_iter(batches)))
    }
}
