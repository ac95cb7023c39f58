//! Batches that no client sends and that a log may hold all the same: with records taken out,
//! without any, and with markers of transactions.

use bytes::{Bytes, BytesMut};
use kafka_protocol::indexmap::IndexMap;
use kafka_protocol::records as theirs;
use proptest::prelude::*;

use super::*;
use crate::{Offset, ProducerEpoch, ProducerId, Sequence};

const PLENTY: usize = 1 << 20;

/// Of ten records, those at 102 and 107 are left.
#[rustfmt::skip]
const WITH_HOLES: &[u8] = &[
    0, 0, 0, 0, 0, 0, 0, 100,  0, 0, 0, 66,  0, 0, 0, 3,  2,
    0xb7, 0xb7, 0xf5, 0x29,  0, 0,  0, 0, 0, 9,
    0, 0, 0, 0, 0, 0, 3, 0xe8,  0, 0, 0, 0, 0, 0, 3, 0xed,
    0, 0, 0, 0, 0, 0, 0, 9,  0, 1,  0, 0, 0, 70,  0, 0, 0, 2,
    16, 0, 0, 4,  2, b'k',  2, b'v',  0,
    14, 0, 10, 14,  1,  2, b'w',  0,
];

/// Of five records none is left. The header stays as long as it holds the last sequence of its
/// producer.
#[rustfmt::skip]
const EMPTY: &[u8] = &[
    0, 0, 0, 0, 0, 0, 0, 110,  0, 0, 0, 49,  0, 0, 0, 3,  2,
    0xc5, 0x12, 0xaa, 0x20,  0, 0,  0, 0, 0, 4,
    0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff,  0, 0, 0, 0, 0, 0, 4, 0xd2,
    0, 0, 0, 0, 0, 0, 0, 9,  0, 1,  0, 0, 0, 80,  0, 0, 0, 0,
];

/// The transaction of a producer was aborted.
#[rustfmt::skip]
const ABORT: &[u8] = &[
    0, 0, 0, 0, 0, 0, 0, 115,  0, 0, 0, 66,  0, 0, 0, 3,  2,
    0x86, 0x06, 0x67, 0x50,  0, 0b11_0000,  0, 0, 0, 0,
    0, 0, 0, 0, 0, 0, 5, 0x14,  0, 0, 0, 0, 0, 0, 5, 0x14,
    0, 0, 0, 0, 0, 0, 0, 9,  0, 1,  0xff, 0xff, 0xff, 0xff,  0, 0, 0, 1,
    32, 0, 0, 0,  8, 0, 0, 0, 0,  12, 0, 0, 0, 0, 0, 5,  0,
];

fn header(batch: &[u8]) -> BatchHeader {
    let header = BatchHeader::parse(batch).unwrap();
    assert_eq!(header.encode()[..], batch[..HEADER_BYTES]);
    header
}

fn offsets(batch: Bytes) -> Vec<u64> {
    let records = Records::open(batch, PLENTY).unwrap();
    records.map(|record| record.unwrap().offset.0).collect()
}

#[test]
fn records_keep_their_offsets_where_others_were_taken_out() {
    let header = header(WITH_HOLES);
    assert_eq!((header.offset_count, header.record_count), (10, 2));
    assert_eq!(header.next_offset(), Offset(110));
    let records = Records::open(Bytes::from_static(WITH_HOLES), PLENTY).unwrap();
    let read: Vec<_> = records
        .map(|record| {
            let record = record.unwrap();
            (record.offset.0, record.timestamp_ms, record.value.unwrap())
        })
        .collect();
    assert_eq!(read, [(102, 1_000, "v".into()), (107, 1_005, "w".into())]);
}

#[test]
fn a_batch_without_records_still_takes_its_offsets() {
    let header = header(EMPTY);
    assert_eq!((header.offset_count, header.record_count), (5, 0));
    assert_eq!(header.next_offset(), Offset(115));
    let last = header.producer.unwrap();
    assert_eq!(last.sequence, Sequence(80));
    assert_eq!(offsets(Bytes::from_static(EMPTY)), []);
}

#[test]
fn markers_are_no_records() {
    let header = header(ABORT);
    assert!(header.control && header.transactional);
    assert_eq!(header.next_offset(), Offset(116));
    let producer = header.producer.unwrap();
    assert_eq!(
        (producer.id, producer.epoch),
        (ProducerId(9), ProducerEpoch(1))
    );
    assert_eq!(offsets(Bytes::from_static(ABORT)), []);
}

#[test]
fn clients_may_send_none_of_them() {
    let sent = |batch: &[u8], change: fn(&mut [u8])| {
        let mut batch = batch.to_vec();
        set_position(&mut batch, Offset(0), NO_LEADER_EPOCH).unwrap();
        change(&mut batch);
        set_producer(&mut batch, None).unwrap();
        validate(&batch, &Limits::default()).unwrap_err()
    };
    let as_it_is = |_: &mut [u8]| {};
    let error = sent(WITH_HOLES, as_it_is);
    let expected = |error: &Error| {
        matches!(
            error,
            Error::LastOffsetDelta {
                found: 9,
                record_count: 2
            }
        )
    };
    assert!(expected(&error), "{error}");
    // Nor may its record offsets have gaps that the header does not declare.
    let error = sent(WITH_HOLES, |batch| batch[26] = 1);
    let problem = RecordProblem::OffsetDelta { found: 2 };
    assert!(matches!(error, Error::Record { record: 0, problem: found } if found == problem));
    let error = sent(EMPTY, as_it_is);
    assert!(matches!(error, Error::Empty { found: 0 }), "{error}");
    let error = sent(ABORT, as_it_is);
    assert!(matches!(error, Error::Control), "{error}");
}

#[test]
fn offsets_that_do_not_rise_or_leave_the_batch_are_a_lie() {
    let second_delta = HEADER_BYTES + 9 + 3;
    assert_eq!(WITH_HOLES[second_delta], 14);
    for (delta, varint) in [(0, 0), (2, 4), (10, 20), (-1, 1)] {
        let mut batch = BytesMut::from(WITH_HOLES);
        batch[second_delta] = varint;
        let producer = BatchHeader::parse(&batch).unwrap().producer;
        set_producer(&mut batch, producer).unwrap();
        let mut records = Records::open(batch.freeze(), PLENTY).unwrap();
        assert_eq!(records.next().unwrap().unwrap().offset, Offset(102));
        let bad = records.next().unwrap().unwrap_err();
        assert_eq!(bad.record_offset, Offset(103));
        let problem = RecordProblem::OffsetDelta { found: delta };
        assert!(matches!(bad.source, Error::Record { problem: found, .. } if found == problem));
        assert!(records.next().is_none());
    }
}

/// What is left of a batch with records at these offsets; another implementation writes it.
fn compacted(offsets: &[u64], codec: Compression) -> Bytes {
    let records: Vec<_> = offsets
        .iter()
        .map(|offset| theirs::Record {
            delete_horizon: false,
            transactional: false,
            control: false,
            partition_leader_epoch: 1,
            producer_id: -1,
            producer_epoch: -1,
            timestamp_type: theirs::TimestampType::Creation,
            offset: i64::try_from(*offset).unwrap(),
            sequence: i32::try_from(*offset).unwrap(),
            timestamp: 5,
            key: None,
            value: Some(offset.to_be_bytes().to_vec().into()),
            headers: IndexMap::new(),
        })
        .collect();
    let options = theirs::RecordEncodeOptions {
        version: 2,
        compression: interoperability::their_codec(codec),
    };
    let mut batch = BytesMut::new();
    theirs::RecordBatchEncoder::encode(&mut batch, &records, &options).unwrap();
    // They set a sequence even without a producer id.
    set_sequence_to_none(&mut batch);
    batch.freeze()
}

fn set_sequence_to_none(batch: &mut BytesMut) {
    batch[53..57].copy_from_slice(&[0xff; 4]);
    set_producer(batch, None).unwrap();
}

/// What stands at a stretch of offsets.
#[derive(Clone, Debug)]
enum Stretch {
    /// Records with as many offsets without one before each.
    Records { gaps: Vec<u64>, codec: usize },
    /// Offsets of a batch of which nothing is left.
    Empty { offsets: u32 },
    /// The marker of a transaction.
    Marker,
    /// Offsets of which there is no batch any more.
    Nothing { offsets: u64 },
}

fn stretch() -> impl Strategy<Value = Stretch> {
    prop_oneof![
        3 => (prop::collection::vec(0_u64..4, 1..8), 0_usize..5)
            .prop_map(|(gaps, codec)| Stretch::Records { gaps, codec }),
        1 => (1_u32..9).prop_map(|offsets| Stretch::Empty { offsets }),
        1 => Just(Stretch::Marker),
        1 => (1_u64..9).prop_map(|offsets| Stretch::Nothing { offsets }),
    ]
}

/// A log of these stretches: its batches, the offsets at which records stand, and its end.
fn log_of(stretches: &[Stretch]) -> (Vec<Bytes>, Vec<u64>, u64) {
    let (mut batches, mut held, mut end) = (Vec::new(), Vec::new(), 0);
    let mut at = |template: &[u8], base_offset, offset_count: u32| {
        let mut batch = BytesMut::from(template);
        set_position(&mut batch, Offset(base_offset), 1).unwrap();
        batch[23..27].copy_from_slice(&(offset_count - 1).to_be_bytes());
        set_producer(&mut batch, None).unwrap();
        batches.push(batch.freeze());
    };
    for stretch in stretches {
        match stretch {
            Stretch::Records { gaps, codec } => {
                let mut offsets = Vec::new();
                for gap in gaps {
                    offsets.push(end + gap);
                    end += gap + 1;
                }
                let codec = Compression::ALL[*codec];
                let batch = compacted(&offsets, codec);
                let first = offsets[0];
                let offset_count = u32::try_from(end - first).unwrap();
                at(&batch, first, offset_count);
                held.extend(offsets);
            }
            Stretch::Empty { offsets } => {
                at(EMPTY, end, *offsets);
                end += u64::from(*offsets);
            }
            Stretch::Marker => {
                at(ABORT, end, 1);
                end += 1;
            }
            Stretch::Nothing { offsets } => end += offsets,
        }
    }
    (batches, held, end)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// As a consumer reads: from the batch in which its position lies, and then on behind that
    /// batch.
    #[test]
    fn reading_gives_each_record_once_and_never_goes_back(
        stretches in prop::collection::vec(stretch(), 0..12),
        start in 0_u64..80,
    ) {
        let (batches, held, end) = log_of(&stretches);
        let mut position = start;
        let mut read = Vec::new();
        for mut batches in batches {
            let (header, batch) = split_first(&mut batches).unwrap().unwrap();
            let next = header.next_offset().0;
            prop_assert!(next > header.base_offset.0 && next <= end);
            if next <= position {
                continue;
            }
            read.extend(offsets(batch).into_iter().filter(|offset| *offset >= position));
            prop_assert!(read.last().is_none_or(|last| *last < next));
            position = next;
        }
        let expected: Vec<u64> = held.into_iter().filter(|offset| *offset >= start).collect();
        prop_assert_eq!(read, expected);
    }
}
