//! Checkpoints beside a writer that fills the journal.

use super::*;

fn write_until(store: &Store, log: &mut Log, is_enough: impl Fn() -> bool) {
    while !is_enough() {
        let next = log.last_index().next().0;
        append_synced(store, log, &[batch(next, 1, 10_000)]);
    }
}

#[test]
fn a_full_journal_is_reported_until_a_checkpoint_makes_room() {
    let store = open(&SimFs::new(1)).store;
    let mut log = create(&store, 1);
    let reaches = |pressure| store.checkpoint_pressure() >= pressure;
    write_until(&store, &mut log, || reaches(Pressure::Due));
    assert_eq!(store.journal_full_for(), None);
    write_until(&store, &mut log, || reaches(Pressure::TurnsMustWait));
    assert!(store.journal_full_for().is_some());
    checkpoint(&store, &mut [&mut log], 0);
    assert_eq!(store.journal_full_for(), None);
}

#[test]
fn removing_deleted_logs_yields_to_the_next_checkpoint() {
    const LOGS: u64 = 40;
    let fs = SimFs::new(1);
    let store = open(&fs).store;
    let mut busy = create(&store, 99);
    for id in 100..100 + LOGS {
        let mut log = create(&store, id);
        append(&store, &mut log, &[batch(1, 1, 100)]);
        let mut turn = store.turn();
        store.delete_log(&mut turn, log);
        store.submit(turn);
    }
    checkpoint(&store, &mut [&mut busy], 0);
    let left = || files_in(&fs, "topics/t/1") as u64;

    let mut running = store.begin_checkpoint().unwrap();
    running.sync_segments().unwrap();
    let due = store.written_bytes() + config().checkpoint_interval_bytes;
    let fill_the_journal = || {
        assert_eq!(left(), LOGS, "writers go on before files are removed");
        write_until(&store, &mut busy, || store.written_bytes() >= due);
    };
    running.finish_and_tell(vec![], fill_the_journal).unwrap();
    assert!((1..LOGS).contains(&left()), "{} are left", left());

    let restarted = crash(&fs, CrashMode::Process);
    assert_eq!(open(&restarted).unknown_directories, [""; 0]);
    assert_eq!(files_in(&restarted, "topics/t/1"), 0);
    checkpoint(&store, &mut [&mut busy], 0);
    assert_eq!(left(), 0);
}

#[test]
fn a_deleted_log_is_remembered_until_its_trimmed_segments_are_gone() {
    let fs = SimFs::new(1);
    let store = open(&fs).store;
    let (mut busy, mut trimmed) = (create(&store, 99), create(&store, 1));
    write_until(&store, &mut trimmed, || store.written_bytes() >= 4 << 20);
    trimmed.set_log_start(Offset(trimmed.last_index().0 * 2));
    checkpoint(&store, &mut [&mut busy, &mut trimmed], u64::MAX);
    let mut turn = store.turn();
    store.delete_log(&mut turn, trimmed);
    store.submit(turn);

    for _ in 0..3 {
        let mut running = store.begin_checkpoint().unwrap();
        running.sync_segments().unwrap();
        let captured = busy.capture(AppliedState::default());
        let due = store.written_bytes() + config().checkpoint_interval_bytes;
        let fill_the_journal = || write_until(&store, &mut busy, || store.written_bytes() >= due);
        running
            .finish_and_tell(vec![captured], fill_the_journal)
            .unwrap();
    }
    assert!(files_in(&fs, "topics/t/1") > 0, "removal has yielded");
    let restarted = crash(&fs, CrashMode::Process);
    assert_eq!(open(&restarted).unknown_directories, [""; 0]);
    assert_eq!(files_in(&restarted, "topics/t/1"), 0);
}
