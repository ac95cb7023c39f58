//! Record batches, as a broker admits them and as consumers and the cleaner read them.

use bytes::Bytes;
use highwater_proto::batch::{
    self, BatchBuilder, BatchHeader, Compression, Compressor, HEADER_BYTES, Header, Limits,
    NewRecord, ProducerStamp, Record, Records, Retained,
};
use highwater_proto::transaction::Producer;
use highwater_proto::{Offset, ProducerEpoch, ProducerId, Sequence};

const MAX_DECOMPRESSED_BYTES: usize = 128 << 10;

/// Gives a batch the length and the checksum that fit its bytes.
pub(crate) fn seal(batch: &mut [u8]) {
    if batch.len() >= HEADER_BYTES {
        let length = u32::try_from(batch.len() - 12).expect("a small input");
        batch[8..12].copy_from_slice(&length.to_be_bytes());
        let checksum = crc_fast::crc32_iscsi(&batch[21..]);
        batch[17..21].copy_from_slice(&checksum.to_be_bytes());
    }
}

/// The input is a batch with plain records, which are then compressed as its header says.
pub(crate) fn batch(input: &[u8]) -> bool {
    let mut rest = Bytes::copy_from_slice(input);
    while let Ok(Some((header, batch))) = batch::split_first(&mut rest) {
        assert_eq!(header.batch_bytes as usize, batch.len());
    }
    let mut plain = input.to_vec();
    let Some(attributes) = plain.get_mut(22) else {
        return check(plain.into());
    };
    let codec = Compression::ALL.get(usize::from(*attributes & 7));
    let Some(codec) = codec.filter(|codec| **codec != Compression::None) else {
        seal(&mut plain);
        return check(plain.into());
    };
    *attributes &= !7;
    seal(&mut plain);
    Records::open(plain.into(), MAX_DECOMPRESSED_BYTES).is_ok_and(|records| {
        let compressed = records.recompress(&mut Compressor::new(*codec));
        check(compressed.expect("any bytes can be compressed"))
    })
}

/// The input is a codec, a count of records, and these in the codec's framing.
pub(crate) fn compression(input: &[u8]) -> bool {
    let [codec, count, body @ ..] = input else {
        return false;
    };
    let header = BatchHeader {
        compression: Compression::ALL[1 + usize::from(codec % 4)],
        record_count: u32::from(*count),
        offset_count: u32::from(*count),
        ..BatchHeader::parse(&sample(Compression::None, None)).expect("a header")
    };
    let mut batch = [&header.encode(), body].concat();
    seal(&mut batch);
    check(batch.into())
}

fn open(batch: &Bytes) -> Option<Records> {
    Records::open(batch.clone(), MAX_DECOMPRESSED_BYTES).ok()
}

fn read(batch: &Bytes) -> Option<Vec<Record>> {
    open(batch)?.collect::<Result<_, _>>().ok()
}

fn check(mut batch: Bytes) -> bool {
    let limits = Limits::default();
    while let Err(error) = batch::validate(&batch, &limits)
        && let Some(normal) = batch::normalize(&batch, &error)
    {
        assert_ne!(normal, batch, "normalizing for `{error}` changes nothing");
        batch = normal;
    }
    let records = read(&batch);
    let dense = batch::validate(&batch, &limits).ok();
    let gapped = batch::validate_with_gaps(&batch, &limits, MAX_DECOMPRESSED_BYTES).ok();
    assert!(gapped.is_none() || records.is_some(), "an unreadable copy");
    // Consumers read more than that: header keys that are not UTF-8, and bytes behind lz4.
    if let Some(header) = dense.or(gapped.map(|(header, _)| header))
        && batch::check_readable(&batch, &header, &limits, MAX_DECOMPRESSED_BYTES).is_ok()
    {
        let records = records.as_ref().expect("an admitted batch can be read");
        check_visits(&batch, &header, records);
    }
    records.is_some_and(|records| {
        check_rewrites(&batch, &records);
        true
    })
}

/// The validation of schemas sees what consumers get.
fn check_visits(batch: &[u8], header: &BatchHeader, records: &[Record]) {
    let (limits, mut expected) = (Limits::default(), records.iter());
    let visited = batch::visit_records(batch, header, &limits, MAX_DECOMPRESSED_BYTES, |view| {
        let record = expected.next().expect("no more records than a reader gets");
        assert_eq!(view.key, record.key.as_deref());
        assert_eq!(view.value, record.value.as_deref());
        assert_eq!(view.header("h"), record.headers.get("h").as_deref());
    });
    visited.expect("admitted records can be visited");
    assert_eq!(expected.next(), None);
}

/// Compaction and the splitting at gaps leave each record as it is.
fn check_rewrites(batch: &Bytes, records: &[Record]) {
    assert!(records.is_sorted_by(|one, next| one.offset < next.offset));
    for record in records {
        assert_eq!(record.headers.iter().count(), record.headers.len());
    }
    let opened = open(batch).expect("it was read");
    let is_kept = |offset: Offset| offset.0 % 3 != 1;
    let kept = records.iter().filter(|record| is_kept(record.offset));
    let kept: Vec<_> = kept.cloned().collect();
    let compressor = &mut Compressor::new(Compression::None);
    let retained = opened.clone().retain(compressor, |it| is_kept(it.offset));
    match retained.expect("readable records can be compacted") {
        Retained::All => assert_eq!(kept, records),
        Retained::Nothing => assert_eq!(kept, []),
        Retained::Part { batch, .. } => assert_eq!(read(&batch), Some(kept)),
    }
    let runs = opened.into_dense(Offset(0), u64::MAX);
    let runs = runs.expect("readable records can be split");
    let again = runs.iter().flat_map(|run| read(run).expect("a batch"));
    assert_eq!(again.collect::<Vec<_>>(), records);
}

/// A batch of three records.
pub(crate) fn sample(codec: Compression, sequence: Option<i32>) -> Bytes {
    build(codec, sequence, 0, b"value value value")
}

fn build(codec: Compression, sequence: Option<i32>, gap: u32, value: &[u8]) -> Bytes {
    let headers = [Header::new("h", "1"), Header::new("other", "")];
    let mut builder = BatchBuilder::new();
    for (number, timestamp_ms) in [1_000, 990, 1_200].into_iter().enumerate() {
        let record = NewRecord {
            timestamp_ms,
            key: (number > 0).then_some(b"key"),
            value: (number < 2).then_some(value),
            headers: &headers[..number],
        };
        let appended = builder.append_after_gap(gap, &record, usize::MAX);
        appended.expect("a small record");
    }
    let producer = sequence.map(|sequence| ProducerStamp {
        id: ProducerId(7),
        epoch: ProducerEpoch(0),
        sequence: Sequence(sequence),
    });
    builder.finish(codec, producer).expect("a small batch")
}

pub(crate) fn batch_seeds() -> Vec<Vec<u8>> {
    let mut seeds = vec![
        sample(Compression::None, Some(0)).to_vec(),
        batch::abort_marker(Producer::new(7, 1)).to_vec(),
        batch::empty(Offset(0), 5, -1).to_vec(),
    ];
    for (bits, gap) in (0..5).flat_map(|bits| [(bits, 0), (bits, 2)]) {
        let mut seed = build(Compression::None, None, gap, b"value").to_vec();
        seed[22] |= bits;
        seeds.push(seed);
    }
    seeds
}

pub(crate) fn compression_seeds() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    for (number, codec) in (0..).zip(&Compression::ALL[1..]) {
        // The longer records span the pieces in which a broker decompresses.
        for value in [&b"value value value"[..], &[b'a'; 34_000]] {
            let batch = build(*codec, None, 0, value);
            seeds.push([&[number, 3], &batch[HEADER_BYTES..]].concat());
        }
    }
    // A bare block of snappy: without the stream's head and the block's length.
    let snappy = sample(Compression::Snappy, None);
    seeds.push([&[1, 3], &snappy[HEADER_BYTES + 20..]].concat());
    seeds
}
