use std::collections::HashSet;

use highwater_consensus::GroupId;
use highwater_partition::AbortedIndex;
use highwater_partition::remote::{Cut, Name, Object, Place, SimBucket, page};
use highwater_proto::batch::{self, BatchBuilder, Compression, Compressor, NewRecord};
use highwater_storage::{Frame, FrameKind, RaftIndex, Term};

use super::*;
use crate::{Piece, Repair};

const CHUNK_BYTES: u64 = 1 << 20;

fn name(number: u64) -> Name {
    Name {
        folder: "cluster/topics/t/0".into(),
        group: GroupId(7),
        term: Term(1),
        number,
        random: number,
    }
}

/// Three batches of two records. The last has no record of `ada`.
fn frames() -> Vec<Frame> {
    let keys = [["ada", "bob"], ["ada", "ada"], ["bob", "bob"]];
    let frame = |(index, keys): (u64, [&str; 2])| {
        let mut builder = BatchBuilder::new();
        for key in keys {
            let record = NewRecord {
                key: Some(key.as_bytes()),
                ..NewRecord::default()
            };
            builder.append(&record).unwrap();
        }
        let mut payload = builder.finish(Compression::None, None).unwrap().to_vec();
        batch::set_position(&mut payload, highwater_proto::Offset(2 * index), 1).unwrap();
        Frame {
            index: RaftIndex(index + 1),
            term: Term(1),
            kind: FrameKind::Batch,
            base_offset: Offset(2 * index),
            offset_count: 2,
            max_timestamp_ms: 0,
            payload: payload.into(),
        }
    };
    (0..).zip(keys).map(frame).collect()
}

fn cut(frames: &[Frame], from: Place, upto: Offset) -> Option<Cut> {
    let is_wanted = |frame: &&Frame| (from.offset..upto).contains(&frame.base_offset);
    let frames = frames.iter().filter(is_wanted).cloned().collect();
    Cut::of_frames(frames, &AbortedIndex::default(), from.bytes, CHUNK_BYTES)
}

/// A page with one chunk for each batch.
fn upload(bucket: &SimBucket) -> Object {
    let mut chunks: Vec<Object> = Vec::new();
    for (number, frame) in (0..).zip(frames()) {
        let bytes = chunks.last().map_or(0, |last| last.span.bytes.end);
        let cut = Cut::of_frames(vec![frame], &AbortedIndex::default(), bytes, CHUNK_BYTES);
        let (chunk, bytes) = cut.unwrap().encode(name(number)).unwrap();
        bucket.set(&chunk, Some(bytes));
        chunks.push(chunk);
    }
    let (page, bytes) = page(name(3), &chunks);
    bucket.set(&page, Some(bytes));
    page
}

fn of_ada() -> Selection {
    Selection {
        keys: Keys::new(&[1; 16], ["ada"]),
        end: Offset(6),
    }
}

/// Erases in turns of one chunk each. Returns the last page and the number of turns.
fn erase(bucket: &SimBucket, mut page: Object) -> (Object, usize) {
    let mut numbers = 10..;
    let mut erasure = ChunkErasure {
        objects: bucket,
        selection: &of_ada(),
        names: &mut || name(numbers.next().unwrap()),
        log_start: Offset(0),
        chunk_bytes: CHUNK_BYTES,
        clean: &mut HashSet::new(),
        budget_bytes: 0,
    };
    let mut turns = 0;
    while !erasure.is_clean(&page) {
        erasure.budget_bytes = 1;
        page = erasure.erase(&page).unwrap().unwrap_or(page);
        turns += 1;
    }
    (page, turns)
}

fn chunks_of(bucket: &SimBucket, page: &Object) -> Vec<Object> {
    Piece::of(page.clone()).footer(bucket).unwrap().objects
}

/// The records and the matches in the chunks of a page.
fn count(bucket: &SimBucket, page: &Object) -> (u64, u64) {
    let read = |chunk| Piece::of(chunk).open(bucket).unwrap().0;
    let frames = Vec::from_iter(chunks_of(bucket, page).into_iter().flat_map(read));
    let found = of_ada().check(&frames).unwrap();
    (found.records, found.matches)
}

#[test]
fn replacements_keep_the_running_totals_and_a_chunk_without_a_match_stays() {
    let bucket = SimBucket::default();
    let old = upload(&bucket);
    let (new, turns) = erase(&bucket, old.clone());
    assert_eq!(turns, 3);
    assert_eq!(count(&bucket, &old), (6, 3));
    assert_eq!(count(&bucket, &new), (3, 0));
    assert_eq!(new.span.bytes, old.span.bytes);
    assert_eq!(chunks_of(&bucket, &new)[2], chunks_of(&bucket, &old)[2]);
    let first = chunks_of(&bucket, &new).remove(0);
    let bytes = bucket.get(&first.to_string(), None).unwrap();
    assert_eq!(Object::at_end_of(&bytes), Ok((first, 0)));
}

#[test]
fn a_lost_replacement_is_written_again_from_the_erased_log() {
    let bucket = SimBucket::default();
    let (page, _) = erase(&bucket, upload(&bucket));
    let mut log = frames();
    for frame in &mut log {
        let compressor = &mut Compressor::new(Compression::None);
        of_ada().erase(frame, compressor).unwrap();
    }
    for lost in [chunks_of(&bucket, &page).remove(0), page.clone()] {
        bucket.set(&lost, None);
        let mut numbers = 20..;
        let mut repair = Repair {
            objects: &bucket,
            cut: &|from, upto, _| cut(&log, from, upto),
            names: Some(&mut || name(numbers.next().unwrap())),
            log_start: Offset(0),
            complete_from: Offset(0),
            chunk_bytes: CHUNK_BYTES,
            offsets: std::slice::from_ref(&page.span.offsets),
            reads: true,
            lost: Vec::new(),
            repaired: 0,
        };
        let replacement = repair.repair(&page).unwrap();
        assert_eq!(
            (repair.repaired, replacement.is_some()),
            (1, lost.level > 0)
        );
        let repaired = replacement.unwrap_or(page.clone());
        assert_eq!(repaired.span.bytes, page.span.bytes);
        assert_eq!(count(&bucket, &repaired), (3, 0));
    }
}
