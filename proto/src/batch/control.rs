//! The control batch that marks an aborted transaction in a log.

use bytes::{Bytes, BytesMut};

use super::{BatchBuilder, Compression, NewRecord, ProducerStamp, patch};
use crate::Sequence;
use crate::transaction::Producer;

/// Version 0 and type 0 (abort), as two 16-bit numbers.
const ABORT_KEY: [u8; 4] = [0; 4];
/// Version 0, and a 32-bit coordinator epoch that clients ignore.
const VALUE: [u8; 6] = [0; 6];

/// The batch at which Kafka's consumers stop skipping the aborted records of `producer`. It has no
/// timestamp, so that searches by time see only records.
#[must_use]
pub fn abort_marker(Producer { id, epoch }: Producer) -> Bytes {
    let mut builder = BatchBuilder::new();
    let record = NewRecord {
        timestamp_ms: -1,
        key: Some(&ABORT_KEY),
        value: Some(&VALUE),
        headers: &[],
    };
    let built = builder
        .append(&record)
        .and_then(|_| builder.finish(Compression::None, None));
    let mut batch = BytesMut::from(built.expect("one small record fits a batch"));
    patch::rewrite(&mut batch, |header| {
        let sequence = Sequence(-1);
        header.producer = Some(ProducerStamp {
            id,
            epoch,
            sequence,
        });
        (header.transactional, header.control) = (true, true);
    })
    .expect("the builder writes a valid header");
    batch.freeze()
}
