//! The batch that moves a reader past offsets without records, if it cannot take an empty batch.

use bytes::{Bytes, BytesMut};

use super::{BatchBuilder, Compression, NewRecord, patch};
use crate::Offset;

/// A batch that takes the offset `before` and the `skipped` offsets after it. Its one record, at
/// `before`, has no key, value or timestamp. A reader that asked for a later offset drops that
/// record and continues after the batch, as it does with a batch whose last records were compacted.
///
/// `skipped` is at most `i32::MAX - 1`.
#[must_use]
pub fn placeholder(before: Offset, skipped: u32) -> Bytes {
    let mut builder = BatchBuilder::new();
    let record = NewRecord {
        timestamp_ms: -1,
        ..NewRecord::default()
    };
    let built = builder
        .append(&record)
        .and_then(|_| builder.finish(Compression::None, None));
    let mut batch = BytesMut::from(built.expect("one small record fits a batch"));
    patch::rewrite(&mut batch, |header| {
        (header.base_offset, header.offset_count) = (before, 1 + skipped);
    })
    .expect("the builder writes a valid header");
    batch.freeze()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::Records;

    #[test]
    fn it_has_one_record_before_the_offsets_that_it_skips() {
        let records = Records::open(placeholder(Offset(4), 3), 100).unwrap();
        assert_eq!(records.header().next_offset(), Offset(8));
        let offsets: Vec<_> = records.map(|record| record.unwrap().offset).collect();
        assert_eq!(offsets, [Offset(4)]);
    }
}
