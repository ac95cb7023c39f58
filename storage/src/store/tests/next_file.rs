//! Segment files that another thread creates.

use super::*;
use crate::fs::{Fault, FsOperation};

const LOG: &str = "topics/t/1";

fn forbid_new_files(fs: &SimFs) {
    for operation in [FsOperation::CreateDir, FsOperation::Create] {
        fs.inject(Fault::new(operation, LOG).lasting());
    }
}

#[test]
fn an_append_creates_no_file_after_its_order_has_run() {
    let fs = SimFs::new(1);
    let store = open(&fs).store;
    let mut log = create(&store, 1);
    append(&store, &mut log, &[no_op(1, 1)]);
    // More than a first segment holds.
    let preparation = log.prepare_append([10_000; 3]);
    assert_eq!((preparation.fitting, preparation.is_pending), (0, true));
    let again = log.prepare_append([10_000; 3]);
    assert!(again.is_pending && again.order.is_none());
    preparation.order.unwrap().run();
    let ready = log.prepare_append([10_000; 9]);
    assert_eq!((ready.fitting, ready.is_pending), (6, false));
    forbid_new_files(&fs);
    append_synced(&store, &mut log, &[2, 3, 4].map(|at| batch(at, 1, 10_000)));
    let recovered = open(&crash(&fs, CrashMode::PowerDropped));
    assert_eq!(entries(&recovered.logs[0].log), entries(&log));
}

#[test]
fn a_nearly_full_segment_orders_the_next_and_goes_on() {
    let fs = SimFs::new(1);
    let store = open(&fs).store;
    let mut log = create(&store, 1);
    append(&store, &mut log, &[batch(1, 1, 10_000)]);
    assert!(log.prepare_append([100]).order.is_none());
    let preparation = log.prepare_append([2_000]);
    assert_eq!(preparation.fitting, 1);
    append(&store, &mut log, &[batch(2, 1, 2_000)]);
    preparation.order.unwrap().run();
    forbid_new_files(&fs);
    append_synced(&store, &mut log, &[batch(3, 1, 2_000)]);
    assert_eq!(log.segments().len(), 2);
}

#[test]
fn an_order_that_is_late_or_fails_leaves_the_file_to_the_append() {
    let fs = SimFs::new(1);
    let store = open(&fs).store;
    let mut log = create(&store, 1);
    let late = log.prepare_append([10_000]).order.unwrap();
    append_synced(&store, &mut log, &[batch(1, 1, 10_000)]);
    let files = fs.files();
    late.run();
    assert!(fs.files() == files, "it is withdrawn");

    fs.inject(Fault::new(FsOperation::Create, LOG).no_space());
    log.prepare_append([10_000]).order.unwrap().run();
    assert!(!store.space().refusing);
    let failed = log.prepare_append([10_000]);
    assert!(failed.fitting == 1 && failed.order.is_none());
    append_synced(&store, &mut log, &[batch(2, 1, 10_000)]);
    assert_eq!((entries(&log).len(), files_in(&fs, LOG)), (2, 2));
}

#[test]
fn a_file_that_is_not_used_is_removed() {
    let fs = SimFs::new(1);
    let store = open(&fs).store;
    let mut log = create(&store, 1);
    append_synced(&store, &mut log, &[batch(1, 1, 100), batch(2, 1, 100)]);
    log.prepare_append([20_000]).order.unwrap().run();
    let mut turn = store.turn();
    log.truncate_suffix(&mut turn, RaftIndex(2)).unwrap();
    store.submit(turn);
    log.prepare_append([100]).order.unwrap().run();
    assert_eq!(files_in(&fs, LOG), 2, "by the next order");

    let restarted = crash(&fs, CrashMode::Process);
    open(&restarted);
    assert_eq!(files_in(&restarted, LOG), 1, "by a start");

    let mut turn = store.turn();
    store.delete_log(&mut turn, log);
    store.submit(turn);
    checkpoint(&store, &mut [], 0);
    checkpoint(&store, &mut [], 0);
    assert_eq!(files_in(&fs, "topics"), 0, "with its log");
}

#[test]
fn an_idle_log_loses_its_file_and_orders_another_when_it_needs_one() {
    let reasons: [fn(&SimFs, &Store); 3] = [
        |fs, store| {
            store.close_unused_segments();
            assert_eq!(files_in(fs, LOG), 2, "it is new");
            store.close_unused_segments();
        },
        |fs, store| {
            fs.set_capacity_bytes(0);
            store.tend_space().unwrap();
            fs.set_capacity_bytes(1 << 30);
        },
        |_, store| store.close().unwrap(),
    ];
    for take_away in reasons {
        let fs = SimFs::new(1);
        let store = open(&fs).store;
        let mut log = create(&store, 1);
        append_synced(&store, &mut log, &[batch(1, 1, 12_000)]);
        log.prepare_append([]).order.unwrap().run();
        take_away(&fs, &store);
        assert_eq!(files_in(&fs, LOG), 1);
        assert!(log.prepare_append([]).order.is_none());
        assert!(log.prepare_append([1_000]).order.is_some());
    }
}

#[test]
fn a_file_that_is_too_small_is_ordered_again() {
    let fs = SimFs::new(1);
    let store = open(&fs).store;
    let mut log = create(&store, 1);
    append(&store, &mut log, &[batch(1, 1, 12_000)]);
    log.prepare_append([]).order.unwrap().run();
    // Larger than a segment may be.
    log.prepare_append([100_000]).order.unwrap().run();
    assert_eq!(log.prepare_append([100_000]).fitting, 1);
    forbid_new_files(&fs);
    append_synced(&store, &mut log, &[batch(2, 1, 100_000)]);
}
