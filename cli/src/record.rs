//! Records as the command line shows and reads them.

use bytes::Bytes;
use highwater_client::Header;

/// One record with its position. A missing key, value or header value is null, which is not empty.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Record<'a> {
    /// Name of the topic.
    pub(crate) topic: &'a str,
    /// Number of the partition.
    pub(crate) partition: u32,
    /// Offset in the partition.
    pub(crate) offset: u64,
    /// Key.
    pub(crate) key: Option<&'a [u8]>,
    /// Value.
    pub(crate) value: Option<&'a [u8]>,
    /// Headers, in order; a name may repeat.
    pub(crate) headers: &'a [Header],
    /// Milliseconds since the Unix epoch.
    pub(crate) timestamp_ms: i64,
}

/// A record to produce.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct InputRecord {
    pub(crate) key: Option<Bytes>,
    pub(crate) value: Option<Bytes>,
    pub(crate) headers: Vec<Header>,
    /// Milliseconds since the Unix epoch; none: the time at which it is sent.
    pub(crate) timestamp_ms: Option<i64>,
    /// None: the producer chooses.
    pub(crate) partition: Option<u32>,
}

impl InputRecord {
    /// The record as the producer takes it.
    pub(crate) fn to_topic<'a>(&'a self, topic: &'a str) -> highwater_client::Record<'a> {
        let mut record = highwater_client::Record::to(topic).headers(&self.headers);
        if let Some(partition) = self.partition {
            record = record.partition(partition);
        }
        if let Some(key) = &self.key {
            record = record.key(key);
        }
        if let Some(value) = &self.value {
            record = record.value(value);
        }
        if let Some(timestamp_ms) = self.timestamp_ms {
            record = record.timestamp_ms(timestamp_ms);
        }
        record
    }

    /// The size of key, value and headers together.
    pub(crate) fn bytes(&self) -> usize {
        let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let headers = self
            .headers
            .iter()
            .map(|header| header.key.len() + length(&header.value));
        length(&self.key) + length(&self.value) + headers.sum::<usize>()
    }
}
