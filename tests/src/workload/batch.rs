//! Writes in the forms of the protocol.

use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use highwater_proto::batch::{BatchBuilder, Compression, NewRecord, ProducerStamp};
use highwater_proto::{ProducerEpoch, ProducerId, Sequence, v1};

use super::api::named;
use super::source::{Encoding, NO_TIMESTAMP, Write};
use crate::stamp::{Parts, Place};

/// An unfinished batch of the records.
pub(super) fn builder(records: &[Parts]) -> BatchBuilder {
    let mut builder = BatchBuilder::new();
    for parts in records {
        let record = NewRecord {
            timestamp_ms: parts.timestamp_ms,
            key: parts.key.as_deref(),
            value: parts.value.as_deref(),
            headers: &parts.headers,
        };
        builder.append(&record).expect("records of one moment");
    }
    builder
}

/// A write as a record batch.
pub(super) fn encoded(write: &Write, producer: Option<ProducerStamp>) -> Bytes {
    let codec = match write.encoding {
        Encoding::Records => Compression::None,
        Encoding::Batch(codec) => codec,
    };
    let batch = builder(&write.records).finish(codec, producer);
    batch.expect("small batches")
}

/// A write without a producer identity, in its encoding.
pub(super) fn item_of(write: &Write) -> v1::ProduceItem {
    match write.encoding {
        Encoding::Records => plain_item(write.place, write.records.clone()),
        Encoding::Batch(_) => item(write.place, encoded(write, None)),
    }
}

/// A finished batch for a partition.
pub(super) fn item(place: Place, batch: Bytes) -> v1::ProduceItem {
    v1::ProduceItem {
        partition: Some(named(place)),
        payload: Some(v1::produce_item::Payload::RecordBatch(batch)),
    }
}

/// Plain records for a partition, of which the broker makes a batch.
fn plain_item(place: Place, records: Vec<Parts>) -> v1::ProduceItem {
    let records = records
        .into_iter()
        .map(|parts| v1::Record {
            key: parts.key,
            value: parts.value,
            headers: parts
                .headers
                .into_iter()
                .map(|header| v1::Header {
                    key: header.key,
                    value: header.value,
                })
                .collect(),
            timestamp_ms: Some(parts.timestamp_ms).filter(|time| *time != NO_TIMESTAMP),
            offset: 0,
        })
        .collect();
    v1::ProduceItem {
        partition: Some(named(place)),
        payload: Some(v1::produce_item::Payload::Records(v1::Records { records })),
    }
}

/// The numbers of an idempotent producer's batch. Its sequences are those of the writer.
pub(super) fn producer_stamp(
    (id, epoch): (ProducerId, ProducerEpoch),
    first_sequence: u64,
) -> ProducerStamp {
    let sequence = first_sequence & u64::from(i32::MAX.unsigned_abs());
    ProducerStamp {
        id,
        epoch,
        sequence: Sequence(i32::try_from(sequence).expect("masked to 31 bits")),
    }
}

/// The present time in milliseconds since 1970: older records would expire.
#[must_use]
pub fn now_ms() -> i64 {
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .expect("later than 1970");
    i64::try_from(since.as_millis()).expect("not that late")
}
