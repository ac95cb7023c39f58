//! Shortages that pass: no room, no file handle, no memory.

use super::*;
use crate::fs::{Fault, FsOperation, Shortage};

/// What the disk holds now.
fn used_bytes(fs: &SimFs) -> u64 {
    fs.files().values().map(|bytes| bytes.len() as u64).sum()
}

fn is_exhausted(error: &Error) -> bool {
    error.is_retriable() && matches!(error, Error::Exhausted { .. })
}

fn assert_healthy(store: &Store) {
    assert_eq!(store.health(), Health::default());
}

#[test]
fn segment_that_cannot_be_opened_now_refuses_its_batch_and_no_other() {
    let faults = [
        Fault::new(FsOperation::Create, "topics").no_handles(),
        Fault::new(FsOperation::Create, "topics").no_memory(),
        Fault::new(FsOperation::Write, "topics").no_memory(),
    ];
    for fault in faults {
        let fs = SimFs::new(1);
        let opened = open(&fs);
        let store = &opened.store;
        let mut log = create(store, 7);
        append_synced(store, &mut log, &[batch(1, 1, 1000)]);
        let many: Vec<_> = (2..40).map(|index| batch(index, 1, 1000)).collect();
        fs.inject(fault.clone());
        let mut turn = store.turn();
        let refused = log.append(&mut turn, &many).unwrap_err();
        assert!(is_exhausted(&refused), "{fault:?}: {refused}");
        assert_eq!(log.last_index(), RaftIndex(1));
        log.append(&mut turn, &many).unwrap();
        store.submit(turn);
        store.sync().unwrap();
        assert_healthy(store);
        let expected = entries(&log);
        assert_eq!(expected.len(), 39);
        let reopened = open(&crash(&fs, CrashMode::PowerDropped));
        assert_eq!(entries(&reopened.logs[0].log), expected);
        assert_eq!(reopened.logs[0].damage, None);
    }
}

#[test]
fn active_segment_that_was_closed_waits_for_a_handle() {
    let fs = SimFs::new(1);
    let opened = open(&fs);
    let store = &opened.store;
    let mut log = create(store, 7);
    append_synced(store, &mut log, &[batch(1, 1, 1000)]);
    checkpoint(store, &mut [&mut log], 1);
    store.close_unused_segments();
    store.close_unused_segments();
    assert_eq!(store.open_segments(), 0);
    fs.inject(Fault::new(FsOperation::Open, "topics/t/7").no_handles());
    let mut turn = store.turn();
    let refused = log.append(&mut turn, &[batch(2, 1, 1000)]).unwrap_err();
    assert!(is_exhausted(&refused) && turn.is_empty(), "{refused}");
    log.append(&mut turn, &[batch(2, 1, 1000)]).unwrap();
    store.submit(turn);
    store.sync().unwrap();
    assert_eq!(
        files_in(&fs, "topics/t/7"),
        1,
        "it goes on in the same file"
    );
}

#[test]
fn journal_waits_for_a_file_handle() {
    for operation in [FsOperation::Create, FsOperation::Open] {
        let fs = SimFs::new(1);
        let opened = open(&fs);
        let store = &opened.store;
        let mut log = create(store, 7);
        append_synced(store, &mut log, &[batch(1, 1, 60_000)]);
        // Its next file, or the directory of that file, cannot be opened.
        fs.inject(Fault::new(operation, "journal").no_handles().lasting());
        let mut term = 1;
        let ticket = loop {
            term += 1;
            let mut turn = store.turn();
            let hard_state = HardState {
                term: Term(term),
                vote: 7,
                commit: RaftIndex(1),
            };
            log.set_hard_state(&mut turn, hard_state);
            let ticket = store.submit(turn);
            match store.sync() {
                Ok(_) => assert!(term < 100, "no file was needed"),
                Err(error) => {
                    assert!(is_exhausted(&error), "{error}");
                    break ticket;
                }
            }
        };
        assert!(store.has_unsynced() && store.synced() < ticket);
        fs.clear_faults();
        assert_eq!(store.sync().unwrap(), ticket);
        assert_healthy(store);
        let reopened = open(&crash(&fs, CrashMode::PowerDropped));
        assert_eq!(reopened.logs[0].log.hard_state().term, Term(term));
    }
}

#[test]
fn checkpoint_without_a_file_handle_is_made_later() {
    let faults = [
        Fault::new(FsOperation::Create, "checkpoint"),
        Fault::new(FsOperation::Open, "checkpoint"),
        Fault::new(FsOperation::Open, "topics"),
    ];
    for fault in faults {
        let fs = SimFs::new(1);
        let opened = open(&fs);
        let store = &opened.store;
        let mut log = create(store, 7);
        append_synced(store, &mut log, &[batch(1, 1, 1000)]);
        fs.inject(fault.clone().no_handles().lasting());
        for _ in 0..3 {
            let mut begun = store.begin_checkpoint().unwrap();
            let made = begun.sync_segments().and_then(|()| {
                let captured = log.capture(AppliedState::default());
                begun.finish(vec![captured])
            });
            let refused = made.unwrap_err();
            assert!(is_exhausted(&refused), "{fault:?}: {refused}");
        }
        fs.clear_faults();
        assert_healthy(store);
        append_synced(store, &mut log, &[batch(2, 1, 1000)]);
        for _ in 0..2 {
            checkpoint(store, &mut [&mut log], 1);
        }
        let reopened = open(&crash(&fs, CrashMode::PowerDropped));
        assert_eq!(entries(&reopened.logs[0].log), [(1, 1, 0), (2, 1, 2)]);
        assert_eq!(reopened.logs[0].damage, None);
    }
}

/// A store with a floor of 256 KiB on a disk with `free` bytes left, and two logs with a batch
/// each.
fn with_floor(free: u64) -> (SimFs, Opened, Log, Log) {
    let fs = SimFs::new(1);
    drop(open(&fs));
    let floor = Config {
        min_free_bytes: 256 << 10,
        ..config()
    };
    let opened = Store::open(Arc::new(fs.clone()), Box::new(|| 5), floor).unwrap();
    let store = &opened.store;
    let (mut one, mut two) = (create(store, 7), create(store, 8));
    append_synced(store, &mut one, &[batch(1, 1, 100)]);
    append_synced(store, &mut two, &[batch(1, 1, 100)]);
    fs.set_capacity_bytes(used_bytes(&fs) + free);
    (fs, opened, one, two)
}

/// Appends until the disk takes no more.
fn fill(store: &Store, log: &mut Log) {
    loop {
        let next = log.last_index().next().0;
        let mut turn = store.turn();
        let appended = log.append(&mut turn, &[batch(next, 1, 10_000)]);
        store.submit(turn);
        store.sync().unwrap();
        if let Err(refused) = appended {
            assert!(matches!(refused, Error::NoSpace { .. }), "{refused}");
            return;
        }
        assert!(next < 1000, "the disk has no end");
    }
}

/// Fills the disk so that the journal has nothing to give back either.
fn fill_for_good(store: &Store, log: &mut Log, other: &mut Log) {
    loop {
        fill(store, log);
        for _ in 0..2 {
            checkpoint(store, &mut [log, other], 1);
        }
        if store.space().refusing {
            assert_eq!(store.checkpoint_pressure(), Pressure::None);
            return;
        }
    }
}

#[test]
fn records_leave_room_for_checkpoints_even_without_a_floor() {
    let no_floor = Config {
        min_free_bytes: 0,
        journal_file_bytes: 64 << 10,
        reserve_bytes: 128 << 10,
        ..config()
    };
    let opened = Store::open(Arc::new(SimFs::new(1)), Box::new(|| 5), no_floor).unwrap();
    assert_eq!(opened.store.space().floor_bytes, 16 << 10);
}

#[test]
fn urgent_records_take_half_of_the_space_below_the_floor() {
    let (_fs, opened, mut log, _other) = with_floor(1 << 20);
    let store = &opened.store;
    fill(store, &mut log);
    let (filled, mut turn) = (log.last_index(), store.turn());
    let refused = (filled.0 + 1..filled.0 + 100).find_map(|index| {
        let frames = [batch(index, 1, 10_000)];
        log.append_urgent(&mut turn, &frames).err()
    });
    assert!(matches!(refused, Some(Error::NoSpace { .. })));
    let space = store.space();
    assert!(log.last_index() > filled && space.refusing, "{space:?}");
    assert!(space.free_bytes >= space.floor_bytes / 2, "{space:?}");
    store.submit(turn);
}

#[test]
fn who_refuses_records_for_want_of_room_says_so() {
    let (fs, opened, mut log, _other) = with_floor(1 << 20);
    let store = &opened.store;
    assert!(!store.space().refusing);
    fill(store, &mut log);
    let space = store.space();
    assert!(space.refusing, "{space:?}");
    assert!(
        space.free_bytes < space.floor_bytes + (32 << 10),
        "room above the floor is left: {space:?}"
    );
    // A little room is not enough to begin again, so that it does not go to and fro.
    fs.set_capacity_bytes(used_bytes(&fs) + (257 << 10));
    assert!(store.space().refusing);
    fs.set_capacity_bytes(used_bytes(&fs) + (512 << 10));
    assert!(!store.space().refusing);
    let next = log.last_index().next().0;
    append_synced(store, &mut log, &[batch(next, 1, 10_000)]);
}

#[test]
fn what_is_deleted_on_a_full_disk_is_room_after_the_checkpoints_that_it_makes_due() {
    let (_fs, opened, mut one, mut two) = with_floor(1 << 20);
    let store = &opened.store;
    fill_for_good(store, &mut one, &mut two);
    let mut turn = store.turn();
    store.delete_log(&mut turn, one);
    store.submit(turn);
    store.sync().unwrap();
    let mut checkpoints = 0;
    while store.checkpoint_pressure() == Pressure::Due {
        checkpoint(store, &mut [&mut two], 1);
        checkpoints += 1;
        assert!(checkpoints <= 2, "they make no more room");
    }
    assert_eq!(checkpoints, 2);
    let space = store.space();
    assert!(!space.refusing, "{space:?}");
    for index in 2..10 {
        append_synced(store, &mut two, &[batch(index, 1, 10_000)]);
    }
}

#[test]
fn what_is_trimmed_on_a_full_disk_is_room_too() {
    let (_fs, opened, mut one, mut two) = with_floor(1 << 20);
    let store = &opened.store;
    fill_for_good(store, &mut one, &mut two);
    one.roll();
    one.set_log_start(one.next_offset());
    let last = one.last_index().0;
    let mut checkpoints = 0;
    while store.checkpoint_pressure() == Pressure::Due {
        checkpoint(store, &mut [&mut one, &mut two], last);
        checkpoints += 1;
        assert!(checkpoints <= 2, "they make no more room");
    }
    assert!(!store.space().refusing);
    append_synced(store, &mut two, &[batch(2, 1, 10_000)]);
}

#[test]
fn log_that_needs_a_file_on_a_full_disk_leaves_the_journal_its_reserve() {
    let fs = SimFs::new(1);
    let opened = open(&fs);
    let store = &opened.store;
    let mut log = create(store, 7);
    log.set_max_segment_bytes(256 << 10);
    let many: Vec<_> = (1..17).map(|index| batch(index, 1, 10_000)).collect();
    append_synced(store, &mut log, &many);
    log.roll();
    fs.set_capacity_bytes(used_bytes(&fs));
    let whole_files = || {
        let pooled = fs
            .files()
            .into_iter()
            .filter(|(path, _)| path.starts_with("pool"));
        pooled.filter(|(_, bytes)| bytes.len() == 64 << 10).count()
    };
    let reserved = whole_files();
    // What a trim writes.
    let event = NewFrame {
        kind: FrameKind::Events,
        payload: vec![1; 2000].into(),
        ..no_op(17, 1)
    };
    append(store, &mut log, &[event]);
    assert_eq!(whole_files(), reserved - 1);
    for _ in 0..2 {
        checkpoint(store, &mut [&mut log], 1);
    }
}

#[test]
fn directory_with_the_name_of_an_old_checkpoint_does_not_keep_files() {
    let fs = SimFs::new(1);
    let opened = open(&fs);
    let mut log = create(&opened.store, 7);
    for index in 1..10 {
        if index == 4 {
            let first = crate::checkpoint::FILES.path(1);
            crate::fs::Fs::create_dir_all(&fs, &first).unwrap();
        }
        append_synced(&opened.store, &mut log, &[batch(index, 1, 1000)]);
        checkpoint(&opened.store, &mut [&mut log], index);
    }
    assert_eq!(files_in(&fs, "checkpoint"), 2);
    assert!(files_in(&fs, "journal") <= 3);
}

#[test]
fn pools_give_the_disk_back_what_it_lacks() {
    let (fs, opened, mut one, mut two) = with_floor(1 << 30);
    let store = &opened.store;
    let many: Vec<_> = (2..40).map(|index| batch(index, 1, 10_000)).collect();
    append_synced(store, &mut one, &many);
    let mut turn = store.turn();
    store.delete_log(&mut turn, one);
    store.submit(turn);
    for _ in 0..2 {
        checkpoint(store, &mut [&mut two], 1);
    }
    // Others take the room.
    fs.set_capacity_bytes(used_bytes(&fs) + (128 << 10));
    let pooled = store.space();
    assert!(pooled.free_bytes < pooled.floor_bytes && !pooled.refusing);
    store.tend_space().unwrap();
    let given = store.space();
    assert!(given.free_bytes >= given.floor_bytes, "{given:?}");
}

#[test]
fn quota_that_the_disk_does_not_tell_of_is_tried_again() {
    let (fs, opened, mut log, _other) = with_floor(1 << 30);
    let store = &opened.store;
    let quota = |place: &str| Fault::new(FsOperation::Create, place).no_space().lasting();
    fs.inject(quota("topics"));
    fs.inject(quota("pool"));
    fill(store, &mut log);
    assert!(!store.space().refusing, "once may be chance");
    fill(store, &mut log);
    assert!(store.space().refusing);
    store.tend_space().unwrap();
    assert!(store.space().refusing);
    fs.clear_faults();
    store.tend_space().unwrap();
    assert!(!store.space().refusing);
    let next = log.last_index().next().0;
    append_synced(store, &mut log, &[batch(next, 1, 10_000)]);
}

/// A log that is to write into files that were written before, on a file system that writes nothing
/// in place and has no room.
fn copied_on_write(is_cached: bool) -> (SimFs, Opened, Log) {
    let fs = SimFs::new(1);
    let opened = open(&fs);
    let store = &opened.store;
    let (mut old, mut kept) = (create(store, 7), create(store, 5));
    let many: Vec<_> = (1..60).map(|index| batch(index, 1, 4000)).collect();
    append_synced(store, &mut old, &many);
    let mut turn = store.turn();
    store.delete_log(&mut turn, old);
    store.submit(turn);
    for _ in 0..2 {
        checkpoint(store, &mut [&mut kept], 0);
    }
    let mut log = create(store, 8);
    let mut turn = store.turn();
    log.set_write_caching(&mut turn, is_cached).unwrap();
    store.submit(turn);
    append_synced(store, &mut log, &[batch(1, 1, 1000)]);
    fs.set_copy_on_write(true);
    fs.set_capacity_bytes(used_bytes(&fs) + 1500);
    (fs, opened, log)
}

#[test]
fn write_that_finds_no_room_in_its_own_file_leaves_no_trace_and_clears() {
    for is_cached in [false, true] {
        let (fs, opened, mut log) = copied_on_write(is_cached);
        let store = &opened.store;
        // The first would find room by itself: it counts no more than the rest.
        let batches: Vec<_> = (2..6).map(|index| batch(index, 1, 1000)).collect();
        let mut turn = store.turn();
        let refused = log.append(&mut turn, &batches).unwrap_err();
        assert!(matches!(refused, Error::NoSpace { .. }), "{refused}");
        assert_eq!(entries(&log), [(1, 1, 0)]);
        store.submit(turn);
        fs.set_capacity_bytes(1 << 40);
        store.sync().unwrap();
        for mode in [CrashMode::Process, CrashMode::PowerKept] {
            let found = open(&crash(&fs, mode));
            let found = &found.logs.last().unwrap().log;
            assert_eq!(entries(found), [(1, 1, 0)], "cached: {is_cached}, {mode:?}");
        }
        // Others take the same indexes.
        let others: Vec<_> = (2..4).map(|index| batch(index, 2, 1000)).collect();
        append_synced(store, &mut log, &others);
        let expected = [(1, 1, 0), (2, 2, 2), (3, 2, 4)];
        assert_eq!(entries(&log), expected);
        assert_healthy(store);
        let found = open(&crash(&fs, CrashMode::Process));
        assert_eq!(entries(&found.logs.last().unwrap().log), expected);
        assert_eq!(found.logs.last().unwrap().damage, None);
        let mut checkpointed = store.begin_checkpoint().unwrap();
        checkpointed.sync_segments().unwrap();
        assert_healthy(store);
    }
}

#[test]
fn journal_that_finds_no_room_in_its_own_file_waits_for_it() {
    let (fs, opened, mut log) = copied_on_write(false);
    let store = &opened.store;
    fs.set_capacity_bytes(0);
    let mut waited = 0;
    for term in 2..40 {
        let mut turn = store.turn();
        let hard_state = HardState {
            term: Term(term),
            vote: 8,
            commit: RaftIndex(1),
        };
        log.set_hard_state(&mut turn, hard_state);
        let ticket = store.submit(turn);
        if let Err(error) = store.sync() {
            assert!(matches!(error, Error::NoSpace { .. }), "{error}");
            waited += 1;
            assert!(store.synced() < ticket);
        }
    }
    assert!(waited > 0);
    fs.set_capacity_bytes(1 << 40);
    store.sync().unwrap();
    assert_healthy(store);
    let found = open(&crash(&fs, CrashMode::PowerDropped));
    let found = &found.logs.last().unwrap().log;
    assert_eq!(found.hard_state().term, Term(39));
}

#[test]
fn start_on_a_disk_without_a_free_byte_takes_what_it_needs_from_the_reserve() {
    let fs = SimFs::new(1);
    let opened = open(&fs);
    let mut log = create(&opened.store, 7);
    append_synced(&opened.store, &mut log, &[batch(1, 1, 1000)]);
    drop((opened, log));
    fs.set_capacity_bytes(used_bytes(&fs));
    for mode in [CrashMode::Process, CrashMode::PowerDropped] {
        let fs = crash(&fs, mode);
        for start in 1..=3 {
            let opened = open(&fs);
            assert_eq!(entries(&opened.logs[0].log), [(1, 1, 0)]);
            assert_eq!(opened.store.begin_start().unwrap().number, start);
        }
    }
}

#[test]
fn checkpoints_go_on_beside_a_program_that_takes_every_free_byte() {
    let fs = SimFs::new(1);
    let config = Config {
        journal_file_bytes: 1 << 20,
        reserve_bytes: 2 << 20,
        ..config()
    };
    let mut random = crate::SplitMix64::new(1);
    let random = Box::new(move || random.next_u64());
    let store = Store::open(Arc::new(fs.clone()), random, config)
        .unwrap()
        .store;
    let mut log = create(&store, 7);
    append_synced(&store, &mut log, &[batch(1, 1, 1000)]);
    for term in 2..10 {
        fs.set_capacity_bytes(used_bytes(&fs));
        vote(&store, &mut log, term, 7, 1);
        checkpoint(&store, &mut [&mut log], 1);
    }
}

#[test]
fn last_file_of_the_reserve_is_enough_for_a_start_and_its_checkpoint() {
    let fs = SimFs::new(1);
    let opened = open(&fs);
    let mut log = create(&opened.store, 7);
    append_synced(&opened.store, &mut log, &[batch(1, 1, 1000)]);
    drop((opened, log));
    let files = fs.files();
    for path in files.keys().filter(|path| path.starts_with("pool")).skip(1) {
        crate::fs::Fs::remove_file(&fs, std::path::Path::new(path)).unwrap();
    }
    fs.set_capacity_bytes(used_bytes(&fs));
    let opened = open(&crash(&fs, CrashMode::Process));
    assert_eq!(entries(&opened.logs[0].log), [(1, 1, 0)]);
}

#[test]
fn shortages_are_told_apart() {
    let error = |errno| crate::fs::Error::new(FsOperation::Create, "f", errno);
    let of = |errno: rustix::io::Errno| Error::from(error(errno));
    assert!(matches!(
        of(rustix::io::Errno::DQUOT),
        Error::NoSpace { .. }
    ));
    let exhausted = of(rustix::io::Errno::NFILE);
    assert!(matches!(
        exhausted,
        Error::Exhausted {
            shortage: Shortage::Handles,
            ..
        }
    ));
    assert!(
        exhausted.to_string().contains("no file handle"),
        "{exhausted}"
    );
    assert!(!of(rustix::io::Errno::IO).is_retriable());
}

#[test]
fn segments_are_synced_and_closed_to_leave_half_of_the_handles() {
    let fs = SimFs::new(1);
    fs.set_handle_limit(32);
    let opened = open(&fs);
    let store = &opened.store;
    let mut logs: Vec<_> = (1..=60).map(|id| create(store, id)).collect();
    for index in 1..=2 {
        for log in &mut logs {
            append_synced(store, log, &[batch(index, 1, 100)]);
            assert!(store.open_segments() <= 16, "{}", store.open_segments());
        }
    }
    // The checkpoint must know that closed segments are durable, as it drops their journal.
    logs.iter_mut().for_each(Log::roll);
    checkpoint(store, &mut logs.iter_mut().collect::<Vec<_>>(), 0);
    let reopened = open(&crash(&fs, CrashMode::PowerDropped));
    assert_eq!(reopened.logs.len(), 60);
    for found in &reopened.logs {
        assert_eq!(found.damage, None);
        assert_eq!(entries(&found.log), [(1, 1, 0), (2, 1, 2)]);
    }
}
