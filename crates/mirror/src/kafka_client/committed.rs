//! Removes aborted transactions from a fetch response, as a `read_committed` consumer must
//! (KIP-98).

use std::cmp::Reverse;
use std::collections::HashSet;

use bytes::{Buf, Bytes};
use highwater_kafka::messages::AbortedTransaction;
use highwater_proto::batch::{self, BatchHeader, LENGTH_PREFIX_BYTES, normalize, split_first};

use crate::{Error, Result};

/// Where all formats have their version.
const MAGIC_AT: usize = 16;

/// The batches with committed records, and the offset after the last whole batch of any kind.
pub(super) fn committed_batches(
    mut records: Bytes,
    mut aborted: Vec<AbortedTransaction>,
) -> Result<(Vec<Bytes>, Option<u64>)> {
    aborted.sort_unstable_by_key(|transaction| Reverse(transaction.first_offset));
    let mut aborting = HashSet::new();
    let (mut batches, mut next_offset) = (Vec::new(), None);
    loop {
        let (header, batch) = match split_stored(&mut records) {
            Ok(Some(first)) => first,
            Ok(None) => break,
            // The size limit may cut off any batch but the first. Another fault shows again when
            // its batch is the first.
            Err(_) if next_offset.is_some() => break,
            Err(error) => return Err(unreadable(&records, &error)),
        };
        let end = header.next_offset().0;
        next_offset = Some(end);
        while let Some(begun) = aborted.pop_if(|next| next.first_offset < end.cast_signed()) {
            aborting.insert(begun.producer_id);
        }
        let producer = header.producer.map_or(-1, |stamp| stamp.id.0);
        if header.control {
            // A producer has one transaction at a time, so its next marker ends the aborted one.
            aborting.remove(&producer);
        } else if !(header.transactional && aborting.contains(&producer)) {
            batches.push(batch);
        }
    }
    Ok((batches, next_offset))
}

/// The error for the first batch of `records`.
fn unreadable(mut records: &[u8], error: &batch::Error) -> Error {
    let why = match records.get(MAGIC_AT) {
        Some(0 | 1) => "it has a message format from before Kafka 0.11".to_owned(),
        _ => error.to_string(),
    };
    let offset = records.try_get_i64().unwrap_or_default();
    Error::permanent(format!(
        "the batch at offset {offset} cannot be read: {why}"
    ))
    .remedy(
        "copy the topic within Kafka first, for example with MirrorMaker, and import that copy; \
         or delete such records in the source, and run the command again",
    )
}

/// Takes the first batch. Kafka stores the epoch and sequence that some clients send without a
/// producer id, so these are cleared.
fn split_stored(
    records: &mut Bytes,
) -> std::result::Result<Option<(BatchHeader, Bytes)>, batch::Error> {
    let error = match split_first(records) {
        Err(error @ batch::Error::Producer { .. }) => error,
        first => return first,
    };
    // The header is whole, and its length follows the base offset.
    let length = (&records[size_of::<u64>()..]).get_u32();
    let needed = LENGTH_PREFIX_BYTES as usize + length as usize;
    let batch = records.get(..needed).ok_or(batch::Error::Cut {
        needed: needed as u64,
        found: records.len() as u64,
    })?;
    let mut normal = normalize(batch, &error).ok_or(error)?;
    records.advance(needed);
    split_first(&mut normal)
}

#[cfg(test)]
mod tests {
    use highwater_proto::batch::{BatchBuilder, Compression, NewRecord, ProducerStamp};

    use super::*;

    /// A batch for each letter: `a` is a record in a transaction of producer a, `A` its marker.
    fn log(letters: &str) -> Bytes {
        let batches = letters.bytes().zip(0..).flat_map(|(letter, offset)| {
            let mut builder = BatchBuilder::new();
            builder.append(&NewRecord::default()).unwrap();
            let batch = builder.finish(Compression::None, None).unwrap();
            let header = BatchHeader {
                base_offset: highwater_proto::Offset(offset),
                transactional: true,
                control: letter.is_ascii_uppercase(),
                producer: Some(ProducerStamp {
                    id: i64::from(letter.to_ascii_lowercase()).into(),
                    epoch: 0.into(),
                    sequence: 0.into(),
                }),
                ..BatchHeader::parse(&batch).unwrap()
            };
            [&header.encode(), &batch[batch::HEADER_BYTES..]].concat()
        });
        batches.collect()
    }

    #[test]
    fn only_the_aborted_ones_of_interleaved_transactions_are_dropped() {
        let aborted = [(b'a', 2), (b'b', 9)].map(|(producer, first_offset)| AbortedTransaction {
            producer_id: producer.into(),
            first_offset,
        });
        let (batches, next) = committed_batches(log("aAabaAaBAbB"), aborted.into()).unwrap();
        let offset = |batch: &Bytes| BatchHeader::parse(batch).unwrap().base_offset.0;
        assert_eq!(Vec::from_iter(batches.iter().map(offset)), [0, 3, 6]);
        assert_eq!(next, Some(11));
    }

    #[test]
    fn a_cut_batch_is_fetched_again_unless_it_is_the_first() {
        let log = log("aa");
        let (batches, next) = committed_batches(log.slice(..log.len() - 1), vec![]).unwrap();
        assert_eq!((batches.len(), next), (1, Some(1)));
        let error = committed_batches(log.slice(..30), vec![]).unwrap_err();
        assert!(error.message.contains("batch"), "{error}");
    }

    #[test]
    fn an_old_message_is_named_once_the_batches_before_it_are_read() {
        for value_bytes in [0, 100] {
            let mut old = vec![0; 34 + value_bytes];
            (old[7], old[MAGIC_AT]) = (1, 1);
            let both = [&log("a")[..], &old[..]].concat();
            assert_eq!(committed_batches(both.into(), vec![]).unwrap().1, Some(1));
            let error = committed_batches(old.into(), vec![]).unwrap_err();
            assert!(error.message.contains("offset 1 "), "{error}");
            assert!(error.message.contains("Kafka 0.11"), "{error}");
        }
    }

    #[test]
    fn a_sequence_without_a_producer_id_is_ignored() {
        let mut builder = BatchBuilder::new();
        builder.append(&NewRecord::default()).unwrap();
        let plain = builder.finish(Compression::None, None).unwrap();
        // Sarama and kafkajs send sequence 0.
        let mut sent = plain.to_vec();
        sent[53..57].fill(0);
        let checksum = highwater_proto::crc32c(&sent[21..]);
        sent[17..21].copy_from_slice(&checksum.to_be_bytes());
        let log = Bytes::from(sent.repeat(3));
        let (batches, _) = committed_batches(log.slice(..log.len() - 1), vec![]).unwrap();
        assert_eq!(batches, [plain.clone(), plain]);
        *sent.last_mut().unwrap() ^= 1;
        assert!(committed_batches(sent.into(), vec![]).is_err());
    }
}
