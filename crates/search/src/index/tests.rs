use std::ops::Range;
use std::sync::Arc;

use highwater_filter::Filter;
use highwater_proto::{PartitionIndex, TopicId, TopicIdPartition};
use highwater_storage::fs::{Fs, MemoryFs};
use highwater_storage::{Frame, FrameKind, LogId, Offset, RaftIndex, Term};

use super::*;
use crate::StaleSchemas;
use crate::testing::{Schemas, batch, encoded};

fn directory(fs: &Arc<dyn Fs>, compaction_version: u64) -> IndexDirectory {
    let partition = TopicIdPartition {
        topic: TopicId::from_slice(&[7; 16]).unwrap(),
        index: PartitionIndex(0),
    };
    IndexDirectory::new(Arc::clone(fs), partition, LogId(1), compaction_version)
}

fn new_fs() -> Arc<dyn Fs> {
    Arc::new(MemoryFs::new(1 << 30))
}

fn frame(base_offset: u64, keys: &[impl AsRef<[u8]>]) -> Frame {
    Frame {
        index: RaftIndex(1),
        term: Term(1),
        kind: FrameKind::Batch,
        base_offset: Offset(base_offset),
        offset_count: keys.len().try_into().unwrap(),
        max_timestamp_ms: 0,
        payload: batch(base_offset, keys),
    }
}

/// Stores blocks of ten records. The first of each has the key `common`, the others `kOFFSET`.
fn store(index: &IndexDirectory, blocks: Range<u64>) {
    let mut builder = Builder::new(10 * blocks.start, 1 << 20);
    for block in blocks {
        let mut keys: Vec<_> = (0..10).map(|n| format!("k{}", 10 * block + n)).collect();
        keys[0] = "common".to_owned();
        builder.add(&[frame(10 * block, &keys)], &Schemas).unwrap();
        builder.end_block();
    }
    index.store(builder).unwrap();
}

/// The starts and ends of the ranges that a search reads, which are the same in both directions.
fn reads(index: &IndexDirectory, condition: &str, offsets: Range<u64>) -> Vec<(u64, u64)> {
    let mut filter = Filter::default();
    filter.require(condition).unwrap();
    let [forward, backward] = [false, true].map(|is_backward| {
        let mut lookup = Lookup::new(index.clone(), filter.hints(), true);
        let mut left = offsets.clone();
        let mut read = Vec::new();
        while !left.is_empty() {
            let next = lookup.next_to_read(left.clone(), is_backward);
            if is_backward {
                left.end = next.start;
            } else {
                left.start = next.end;
            }
            read.extend(next);
        }
        read.sort_unstable();
        read
    });
    assert_eq!(forward, backward);
    let runs = forward.chunk_by(|offset, next| offset + 1 == *next);
    runs.map(|run| (run[0], run[run.len() - 1] + 1)).collect()
}

#[test]
fn a_search_reads_the_blocks_with_a_hit_and_what_no_file_covers() {
    let index = directory(&new_fs(), 0);
    store(&index, 0..256);
    store(&index, 300..400);
    let read = |condition: &str| reads(&index, condition, 5..4100);
    let uncovered = [(2560, 3000), (4000, 4100)];
    assert_eq!(read("_key = 'none'"), uncovered);
    assert_eq!(read("_key = 'common'"), [(5, 4100)]);
    assert_eq!(
        read("_key IN ('k7', 'k1234', 'k3501')"),
        [
            (5, 10),
            (1230, 1240),
            (2560, 3000),
            (3500, 3510),
            (4000, 4100)
        ]
    );
    let early = "_timestamp <= '1970-01-01 00:00:00.025'";
    assert_eq!(read(early)[0], (5, 30));
    assert_eq!(read(&format!("{early} AND _key = 'k1234'")), uncovered);
}

#[test]
fn every_key_is_found_after_small_files_were_merged() {
    let index = directory(&new_fs(), 0);
    for block in 0..300 {
        store(&index, block..block + 1);
    }
    let files = [0..2560, 2560..2880, 2880..2960, 2960..3000];
    assert_eq!(index.files().unwrap(), files);
    for offset in (0..3000).filter(|offset| offset % 10 != 0) {
        let block = offset / 10 * 10;
        let read = reads(&index, &format!("_key = 'k{offset}'"), 0..3000);
        assert_eq!(read, [(block, block + 10)]);
    }
}

#[test]
fn a_file_with_any_byte_changed_is_scanned_and_deleted() {
    let fs = new_fs();
    let index = directory(&fs, 0);
    let mut position = 0;
    loop {
        store(&index, 0..3);
        let name = &fs.list(index.path()).unwrap()[0].name;
        let file = fs.open(&index.path().join(name)).unwrap();
        if position == file.len() {
            break;
        }
        let mut byte = [0];
        file.read_exact_at(&mut byte, position).unwrap();
        file.write_all_at(&[byte[0] ^ 0x40], position).unwrap();
        assert_eq!(reads(&index, "_key = 'k11'", 0..30), [(0, 30)]);
        assert_eq!(index.tidy(0..30).unwrap(), 0..30);
        position += 1;
    }
    assert!(position > 200);
}

#[test]
fn a_file_of_another_log_is_not_used() {
    let fs = new_fs();
    let (old, new) = (directory(&fs, 0), directory(&fs, 1));
    store(&old, 0..3);
    let name = &fs.list(old.path()).unwrap()[0].name;
    fs.create_dir_all(new.path()).unwrap();
    let moved = fs.rename(&old.path().join(name), &new.path().join(name));
    moved.unwrap();
    assert_eq!(reads(&new, "_key = 'k11'", 0..30), [(0, 30)]);

    store(&old, 0..3);
    store(&new, 0..3);
    remove_other_directories(&*fs, |path| path == new.path()).unwrap();
    assert!(fs.list(old.path()).is_err());
    assert_eq!(reads(&new, "_key = 'k11'", 0..30), [(10, 20)]);
}

#[test]
fn files_of_deleted_records_are_removed_and_the_first_gap_is_indexed_next() {
    let index = directory(&new_fs(), 0);
    for blocks in [0..4, 4..6, 8..12, 9..10] {
        store(&index, blocks);
    }
    assert_eq!(index.tidy(45..200).unwrap(), 60..80);
    assert_eq!(index.files().unwrap(), [40..60, 80..120]);
    assert_eq!(index.tidy(80..200).unwrap(), 120..200);
    assert!(index.tidy(80..100).unwrap().is_empty());
}

#[test]
fn blocks_with_lost_records_or_undecodable_keys_are_always_read() {
    let index = directory(&new_fs(), 0);
    let mut builder = Builder::new(0, 1 << 20);
    let lost = Frame {
        kind: FrameKind::Lost,
        ..frame(2, &["x"])
    };
    for frame in [
        frame(0, &[encoded(1, "ada")]),
        frame(1, &[encoded(1, "bob")]),
        lost,
        frame(3, &["eve"]),
        frame(4, &[encoded(9, "eve")]),
    ] {
        builder.add(&[frame], &Schemas).unwrap();
        builder.end_block();
    }
    let stale = builder.add(&[frame(5, &[encoded(2, "ada")])], &Schemas);
    assert_eq!((stale, builder.next_offset()), (Err(StaleSchemas), 5));
    index.store(builder).unwrap();
    let read = reads(&index, "_key = 'ada'", 0..5);
    assert_eq!(read, [(0, 1), (2, 3), (4, 5)]);
    assert_eq!(reads(&index, "_timestamp > '2000-01-01'", 0..5), [(2, 3)]);
}
