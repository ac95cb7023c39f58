//! A log rolls, is cut and loses its oldest segments while other threads use them.

use std::sync::Arc;

use highwater_storage::fs::SimFs;
use highwater_storage::sync::{AtomicU64, Mutex, Ordering, thread};
use highwater_storage::{Error, Frame, Log, LogReader, Offset, RaftIndex, Store};

use crate::disk::{self, append, append_marked, create, is_intact, open};
use crate::explore;

/// Reads `from..upto` as a fetch does: from memory if it can, and then from the disk.
fn fetch(reader: &LogReader, from: u64, upto: u64) -> Result<Vec<Frame>, Error> {
    let (from, upto) = (Offset(from), Offset(upto));
    let found = match reader.read_cached(from, upto, u64::MAX)? {
        Some(found) => found,
        None => reader.read(from, upto, u64::MAX)?,
    };
    let offsets: Vec<_> = found.frames.iter().map(|one| one.base_offset.0).collect();
    assert_eq!(offsets.is_empty(), from == upto, "{from}..{upto}");
    assert!(
        offsets
            .iter()
            .copied()
            .eq((from.0..upto.0).take(offsets.len()))
    );
    assert!(found.frames.iter().all(is_intact));
    Ok(found.frames)
}

fn checkpoint(store: &Store, log: &mut Log) {
    let mut checkpoint = store.begin_checkpoint().unwrap();
    checkpoint.sync_segments().unwrap();
    let captured = log.capture(disk::applied(log.last_index()));
    checkpoint.finish(vec![captured]).unwrap();
}

#[test]
fn a_reader_finds_all_that_is_committed_while_the_log_rolls_and_is_cut() {
    explore(400, || {
        let store = open(&SimFs::new(1)).store;
        let mut log = create(&store, 1);
        let (reader, committed) = (log.reader(), Arc::new(AtomicU64::new(0)));
        let published = Arc::clone(&committed);
        let shard = thread::spawn(move || {
            for end in 1..=4 {
                if end == 2 {
                    append_marked(&store, &mut log, 99).unwrap();
                    let mut turn = store.turn();
                    log.truncate_suffix(&mut turn, RaftIndex(2)).unwrap();
                    store.submit(turn);
                }
                append(&store, &mut log);
                published.store(end, Ordering::SeqCst);
            }
        });
        let mut next = 0;
        while next < 4 {
            let upto = committed.load(Ordering::SeqCst);
            fetch(&reader, 0, upto).unwrap();
            next += fetch(&reader, next, upto).unwrap().len() as u64;
            if next == upto {
                thread::yield_now();
            }
        }
        shard.join().unwrap();
    });
}

#[test]
fn what_a_reader_holds_stays_intact_while_its_file_is_recycled() {
    explore(300, || {
        let store = open(&SimFs::new(1)).store;
        let mut log = create(&store, 1);
        for _ in 0..3 {
            append(&store, &mut log);
        }
        store.sync().unwrap();
        let reader = log.reader();
        let fetching = thread::spawn(move || match fetch(&reader, 0, 3) {
            Ok(frames) => frames,
            Err(Error::OffsetOutOfRange {
                start: Offset(2), ..
            }) => vec![],
            Err(error) => panic!("{error}"),
        });
        log.set_log_start(Offset(2));
        // The file leaves with the second checkpoint, and the next segment takes it.
        for _ in 0..2 {
            checkpoint(&store, &mut log);
        }
        for _ in 0..2 {
            append(&store, &mut log);
        }
        assert!(fetching.join().unwrap().iter().all(is_intact));
        assert_eq!(store.health(), Default::default());
    });
}

#[test]
fn a_checkpoint_vouches_only_for_what_it_has_synced() {
    explore(400, || {
        let fs = SimFs::new(1);
        let store = open(&fs).store;
        let log = Arc::new(Mutex::new(create(&store, 1)));
        append(&store, &mut log.lock().unwrap());
        store.sync().unwrap();
        let mut checkpoint = store.begin_checkpoint().unwrap();
        let shard = thread::spawn({
            let (store, log) = (Arc::clone(&store), Arc::clone(&log));
            move || {
                append(&store, &mut log.lock().unwrap());
                store.sync().unwrap();
            }
        });
        checkpoint.sync_segments().unwrap();
        let captured = log.lock().unwrap().capture(disk::applied(RaftIndex(1)));
        checkpoint.finish(vec![captured]).unwrap();
        shard.join().unwrap();
        assert_eq!(disk::records_found(&disk::power_loss(&fs), 1), 2);
    });
}

/// The kernel may forget a failed write-back of a file that nobody has open.
#[test]
fn a_file_with_unsynced_bytes_stays_open() {
    explore(400, || {
        let store = open(&SimFs::new(1)).store;
        let mut log = create(&store, 1);
        append(&store, &mut log);
        store.sync().unwrap();
        checkpoint(&store, &mut log);
        let closing = thread::spawn({
            let store = Arc::clone(&store);
            move || (0..2).for_each(|_| store.close_unused_segments())
        });
        append(&store, &mut log);
        closing.join().unwrap();
        assert_eq!(store.open_segments(), 1);
    });
}
