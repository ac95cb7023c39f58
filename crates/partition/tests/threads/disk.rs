//! A store on a simulated disk, with limits so small that the models roll and recycle files.

use std::sync::Arc;

use highwater_proto::batch::{BatchBuilder, Compression, NewRecord};
use highwater_storage::fs::{CrashMode, SimFs};
use highwater_storage::{
    AppliedState, Config, Frame, FrameKind, Log, LogId, LogSpec, NewFrame, Opened, RaftIndex,
    SplitMix64, Store, Term, Ticket,
};

/// Holds two batches.
const SEGMENT_BYTES: u64 = 8 << 10;
const VALUE_BYTES: usize = 1500;

pub(crate) fn open(fs: &SimFs) -> Opened {
    let config = Config {
        journal_file_bytes: 32 << 10,
        checkpoint_interval_bytes: 32 << 10,
        first_segment_bytes: SEGMENT_BYTES,
        min_free_bytes: 0,
        reserve_bytes: 0,
        ..Config::default()
    };
    let mut random = SplitMix64::new(1);
    let random = Box::new(move || random.next_u64());
    Store::open(Arc::new(fs.clone()), random, config).unwrap()
}

pub(crate) fn spec(id: u64) -> LogSpec {
    LogSpec {
        directory: format!("topics/{id}"),
        max_segment_bytes: SEGMENT_BYTES,
        write_caching: false,
    }
}

pub(crate) fn create(store: &Store, id: u64) -> Log {
    let mut turn = store.turn();
    let log = store.create_log(&mut turn, LogId(id), spec(id), AppliedState::default());
    store.submit(turn);
    log.unwrap()
}

/// A batch of one record that is made of `mark`.
pub(crate) fn batch(mark: u64) -> bytes::Bytes {
    let mut builder = BatchBuilder::new();
    let record = NewRecord {
        value: Some(&[u8::try_from(mark).unwrap(); VALUE_BYTES]),
        ..NewRecord::default()
    };
    builder.append(&record).unwrap();
    builder.finish(Compression::None, None).unwrap()
}

/// Whether `frame` holds the batch that is marked with its offset.
pub(crate) fn is_intact(frame: &Frame) -> bool {
    frame.payload.ends_with(&batch(frame.base_offset.0)[21..])
}

/// Appends the batch that is marked with its offset.
pub(crate) fn append(store: &Store, log: &mut Log) -> Ticket {
    append_marked(store, log, log.next_offset().0).unwrap()
}

pub(crate) fn append_marked(
    store: &Store,
    log: &mut Log,
    mark: u64,
) -> highwater_storage::Result<Ticket> {
    let frame = NewFrame {
        index: log.last_index().next(),
        term: Term(1),
        kind: FrameKind::Batch,
        offset_count: 1,
        max_timestamp_ms: 0,
        payload: batch(mark),
    };
    let mut turn = store.turn();
    log.append(&mut turn, &[frame])?;
    Ok(store.submit(turn))
}

/// The state of a log that is applied up to `index`.
pub(crate) fn applied(index: RaftIndex) -> AppliedState {
    AppliedState {
        index,
        term: Term(1),
        ..AppliedState::default()
    }
}

/// The disk if the power failed at this moment.
pub(crate) fn power_loss(fs: &SimFs) -> SimFs {
    fs.crash(CrashMode::PowerDropped, 1)
}

/// How many records a start finds in a log, all of which are intact.
pub(crate) fn records_found(fs: &SimFs, id: u64) -> u64 {
    let mut logs = open(fs).logs.into_iter();
    let Some(found) = logs.find(|found| found.log.id() == LogId(id)) else {
        return 0;
    };
    assert_eq!(found.damage, None);
    let (reader, end) = (found.log.reader(), found.log.next_offset());
    let frames = reader.read(Default::default(), end, u64::MAX).unwrap();
    assert!(frames.frames.iter().all(is_intact));
    frames.frames.len() as u64
}
