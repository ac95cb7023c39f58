use fjall::AbstractTree;
use fjall::compaction::Leveled;
use tokio_util::sync::CancellationToken;

use super::opening::{MAX_KEYSPACES_AT_OPEN, drop_surplus};
use super::*;
use crate::runtime::stores::Stores;
use crate::state::Update;

#[test]
fn a_stuck_write_is_abandoned_and_cannot_reach_the_new_database() {
    let folder = tempfile::tempdir().unwrap();
    let start = || Disk::lock(folder.path()).unwrap();
    let (resume, stuck) = mpsc::channel::<()>();

    let disk = start().unwrap();
    let (saved, ..) = disk.checkpoint("task").unwrap();
    let abandoned = saved.write_within(Duration::ZERO, move |keyspace| {
        stuck.recv().unwrap_err();
        let mut ingestion = keyspace.start_ingestion()?;
        ingestion.write("key", "stale")?;
        ingestion.finish()
    });
    drop(saved);
    for refused in [abandoned, disk.checkpoint("task").map(drop)] {
        assert!(matches!(refused, Err(Error::Store { is_damaged, .. }) if is_damaged));
    }
    disk.discard().unwrap();

    let (mut saved, offset, _) = disk.checkpoint("task").unwrap();
    assert_eq!(offset, 0);
    let change = (b"key"[..].into(), Some(b"rebuilt"[..].into()));
    saved.write(vec![change], 7, None).unwrap();
    drop((saved, disk));
    assert!(start().is_none(), "the stuck write holds the folder");

    drop(resume);
    let disk = std::iter::repeat_with(start).flatten().next().unwrap();
    let (saved, offset, _) = disk.checkpoint("task").unwrap();
    assert_eq!(saved.get(b"key").unwrap().unwrap(), b"rebuilt");
    assert_eq!(offset, 7);
    assert!(!folder.path().join(REPLACEMENT).exists());
}

#[test]
fn a_write_is_not_abandoned_while_others_end() {
    let path = tempfile::tempdir().unwrap();
    let (folder, mut waits) = (Folder::lock(path.path()).unwrap().unwrap(), 0);
    let abandoned = folder.await_write(|| {
        waits += 1;
        if waits < 3 {
            folder.await_write(|| Some(Ok(()))).unwrap();
        }
        None
    });
    assert!(abandoned.is_err());
    assert_eq!(waits, 3);
}

#[test]
fn a_full_disk_is_no_damage_and_the_error_says_what_to_do() {
    let folder = tempfile::tempdir().unwrap();
    let full = || Err(fjall::Error::Io(ErrorKind::StorageFull.into()));
    let error = guarded::<()>(folder.path(), full).unwrap_err();
    assert!(error.to_string().contains("`App::state`"), "{error}");
    assert!(matches!(error, Error::Store { is_damaged, .. } if !is_damaged));
}

#[test]
fn a_missing_table_is_damage_in_the_words_of_the_system() {
    let folder = tempfile::tempdir().unwrap();
    let missing = fjall::LsmError::Io(std::io::Error::new(ErrorKind::NotFound, "no such file"));
    let error = guarded::<()>(folder.path(), || Err(fjall::Error::Storage(missing))).unwrap_err();
    let expected = "it is corrupt (no such file)";
    assert!(matches!(error, Error::Store { problem, .. } if problem == expected));
}

fn put(saved: &mut Saved, key: &str) -> Result<()> {
    let change = (key.as_bytes().into(), Some([b'v'; 1 << 16][..].into()));
    saved.write(vec![change], 7, None)
}

#[test]
fn a_merge_that_has_failed_is_damage_at_the_next_write() {
    let folder = tempfile::tempdir().unwrap();
    let disk = Disk::lock(folder.path()).unwrap().unwrap();
    let (mut saved, ..) = disk.checkpoint("task").unwrap();
    put(&mut saved, "cold").unwrap();
    let table = saved.keyspace.path().join("tables/0");
    let mut bytes = fs::read(&table).unwrap();
    bytes[1000] ^= 1;
    fs::write(table, bytes).unwrap();

    let error = (0..250)
        .find_map(|_| put(&mut saved, "busy").err())
        .unwrap();
    assert!(error.to_string().contains("could not be merged"), "{error}");
    assert!(matches!(error, Error::Store { is_damaged, .. } if is_damaged));
}

fn without_merges(folder: &Path) -> Disk {
    let disk = Disk::lock(folder).unwrap().unwrap();
    let builder = Database::builder(folder.join(DATABASE)).worker_threads_unchecked(0);
    disk.current().database = Some(builder.open().unwrap());
    disk
}

/// A checkpoint with tables that nothing merges.
fn congested(folder: &Path) -> Saved {
    let disk = without_merges(folder);
    let (mut saved, ..) = disk.checkpoint("task").unwrap();
    for _ in 0..MAX_UNMERGED_TABLES {
        assert!(!saved.is_congested());
        put(&mut saved, "key").unwrap();
    }
    saved
}

#[test]
fn a_congested_checkpoint_does_not_keep_its_landmark_from_being_read() {
    let folder = tempfile::tempdir().unwrap();
    let last = Landmark {
        offset: 6,
        timestamp_ms: 1,
    };
    let store = Store::ending_in(Box::new(congested(folder.path())), last);
    assert!(!store.is_congested());
}

#[test]
fn a_congested_checkpoint_is_written_while_nothing_merges() {
    let folder = tempfile::tempdir().unwrap();
    let saved = congested(folder.path());
    let keyspace = saved.keyspace.clone();
    let mut store = Store::new(Some(Box::new(saved)), 7);
    store.keep_merging().unwrap();
    assert_eq!(keyspace.l0_table_count(), MAX_UNMERGED_TABLES + 1);
    keyspace.major_compact().unwrap();
    store.keep_merging().unwrap();
    assert_eq!(keyspace.l0_table_count(), 0);
}

#[test]
fn a_checkpoint_is_congested_until_its_tables_are_merged() {
    let folder = tempfile::tempdir().unwrap();
    let saved = congested(folder.path());
    assert!(saved.is_congested() && saved.needs_renewal());
    saved.keyspace.major_compact().unwrap();
    assert!(!saved.is_congested() && !saved.needs_renewal());
}

#[test]
fn a_checkpoint_is_removed_when_it_stays_idle_while_the_copy_has_other_tasks() {
    let folder = tempfile::tempdir().unwrap();
    let disk = Disk::lock(folder.path()).unwrap().unwrap();
    let open = |name| disk.checkpoint(name).unwrap();
    let sweep = || disk.remove_idle().unwrap();
    for name in ["stays", "returns", "leaves"] {
        put(&mut open(name).0, "key").unwrap();
    }
    sweep();
    sweep();
    let stays = open("stays");
    sweep();
    drop(open("returns"));
    sweep();
    drop(stays);
    assert_eq!(
        ["stays", "returns", "leaves"].map(|name| open(name).1),
        [7, 7, 0]
    );
}

#[test]
fn an_idle_checkpoint_loses_its_files_and_keeps_its_keyspace_unless_there_are_many() {
    let folder = tempfile::tempdir().unwrap();
    let disk = without_merges(folder.path());
    let stays = disk.checkpoint("stays").unwrap();
    let (mut saved, ..) = disk.checkpoint("leaves").unwrap();
    put(&mut saved, "key").unwrap();
    let path = saved.keyspace.path().to_owned();
    drop(saved);
    disk.remove_idle().unwrap();
    disk.remove_idle().unwrap();
    assert_eq!(fs::read_dir(path.join("tables")).unwrap().count(), 0);
    drop((stays, disk));

    let disk = Disk::lock(folder.path()).unwrap().unwrap();
    let (saved, offset, _) = disk.checkpoint("leaves").unwrap();
    assert_eq!(saved.keyspace.path(), path.as_path());
    assert_eq!((offset, saved.get(b"key").unwrap()), (0, None));
    drop(saved);
    for most in [2, 1] {
        let count = disk.with_database(|database| {
            free(database, "leaves", most)?;
            Ok(database.keyspace_count())
        });
        assert_eq!(count.unwrap(), most);
    }
}

#[test]
fn a_write_after_a_long_standstill_does_not_make_a_checkpoint_recent() {
    let folder = tempfile::tempdir().unwrap();
    let disk = Disk::lock(folder.path()).unwrap().unwrap();
    let (mut saved, ..) = disk.checkpoint("task").unwrap();
    [saved.complete_at, saved.told_at] = [wall_clock() - MAX_AGE; 2];
    for _ in 0..2 {
        saved.set_lag(Duration::ZERO);
    }
    put(&mut saved, "key").unwrap();
    drop(saved);
    let (saved, offset, _) = disk.checkpoint("task").unwrap();
    assert_eq!((offset, saved.get(b"key").unwrap()), (0, None));
}

#[test]
fn a_checkpoint_is_as_old_as_its_store_is_behind() {
    let folder = tempfile::tempdir().unwrap();
    let disk = Disk::lock(folder.path()).unwrap().unwrap();
    let open = || disk.checkpoint("task").unwrap().0;
    let mut saved = open();
    saved.set_lag(MAX_AGE / 2);
    put(&mut saved, "key").unwrap();
    drop(saved);
    // A short run that does not catch up.
    put(&mut open(), "other").unwrap();
    let mut saved = open();
    assert!(saved.lag() >= MAX_AGE / 2 && !saved.needs_renewal());
    saved.set_lag(Duration::ZERO);
    assert!(saved.needs_renewal());
    saved.set_lag(MAX_AGE);
    put(&mut saved, "last").unwrap();
    drop(saved);
    assert_eq!(open().get(b"key").unwrap(), None);
}

#[test]
fn a_landmark_is_sought_until_no_transaction_can_hide_it() {
    let folder = tempfile::tempdir().unwrap();
    let disk = Disk::lock(folder.path()).unwrap().unwrap();
    let last = Landmark {
        offset: 5,
        timestamp_ms: 1,
    };
    disk.checkpoint("task")
        .unwrap()
        .0
        .write(Vec::new(), 7, Some(last))
        .unwrap();
    let (saved, offset, stored) = disk.checkpoint("task").unwrap();
    assert_eq!((offset, stored), (7, Some(last)));

    let mut store = Store::ending_in(Box::new(saved), last);
    store.reached_end(5, true);
    assert!(!store.has_reached(0) && !store.is_stale());
    store.reached_end(5, false);
    assert!(!store.has_reached(0) && store.is_stale());
    store.clear().unwrap();
    assert!(store.has_reached(0) && !store.has_reached(1));
}

/// A checkpoint is good for 12 hours, so only the time in its header cannot be pinned.
#[test]
fn the_header_keeps_its_bytes_with_and_without_a_landmark() {
    let folder = tempfile::tempdir().unwrap();
    let disk = Disk::lock(folder.path()).unwrap().unwrap();
    let landmark = Landmark {
        offset: 6,
        timestamp_ms: 64,
    };
    for (last, end) in [(None, &[][..]), (Some(landmark), &[6, 0x80, 1][..])] {
        let (mut saved, ..) = disk.checkpoint("task").unwrap();
        saved.write(Vec::new(), 7, last).unwrap();
        let time = postcard::to_vec(&saved.complete_at).unwrap();
        let header = saved.keyspace.get(HEADER_KEY).unwrap().unwrap();
        assert_eq!(*header, *[&[7][..], &time, end].concat());
        let as_released: Header = postcard::from_bytes(&header).unwrap();
        let (_, offset, found) = disk.checkpoint("task").unwrap();
        assert_eq!((as_released.offset, offset, found), (7, 7, last));
    }
}

#[test]
fn a_changed_bit_in_a_manifest_is_damage_and_brings_no_old_value_back() {
    let folder = tempfile::tempdir().unwrap();
    let open = || Disk::lock(folder.path()).unwrap().unwrap();
    let (mut saved, ..) = open().checkpoint("task").unwrap();
    let change = |value: &[u8]| vec![(b"key"[..].into(), Some(value.into()))];
    saved.write(change(b"old"), 1, None).unwrap();
    saved.write(change(b"new"), 2, None).unwrap();
    let (keyspace, newest) = (saved.keyspace.path().to_owned(), saved.database.seqno());
    drop(saved);
    let number = fs::read(keyspace.join("current")).unwrap()[0];
    let manifest = keyspace.join(format!("v{number}"));
    let mut bytes = fs::read(&manifest).unwrap();
    // The table with the id 0 is followed by its checksum and by the number of its write.
    let is_first_table = |entry: &[u8]| {
        let write = u64::from_le_bytes(entry[29..].try_into().unwrap());
        entry.starts_with(&[1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]) && (1..newest).contains(&write)
    };
    let at = bytes.windows(37).position(is_first_table).unwrap();
    bytes[at + 30] ^= 1;
    fs::write(manifest, bytes).unwrap();

    let read = open().checkpoint("task").and_then(|(saved, ..)| {
        saved.keyspace.major_compact().unwrap();
        saved.get(b"key")
    });
    assert!(
        matches!(read, Err(Error::Store { is_damaged, .. }) if is_damaged),
        "{read:?}"
    );
}

#[test]
fn a_delete_is_kept_only_if_the_checkpoint_may_have_the_entry() {
    let folder = tempfile::tempdir().unwrap();
    let disk = Disk::lock(folder.path()).unwrap().unwrap();
    let (saved, ..) = disk.checkpoint("task").unwrap();
    let mut store = Store::new(Some(Box::new(saved)), 0);
    let create_and_delete = |store: &mut Store| {
        store.apply(Update::new(b"k", Some(&[1]), true));
        store.apply(Update::new(b"k", None, false));
    };
    create_and_delete(&mut store);
    assert_eq!(store.unsaved_bytes(), 0);

    store.apply(Update::new(b"k", Some(&[2]), false));
    store.write_checkpoint().unwrap();
    store.apply(Update::new(b"k", None, false));
    create_and_delete(&mut store);
    assert_eq!(store.get(b"k").unwrap(), None);
}

#[test]
fn a_read_loads_only_a_part_of_the_filter_and_the_index() {
    let folder = tempfile::tempdir().unwrap();
    let disk = Disk::lock(folder.path()).unwrap().unwrap();
    let (mut saved, ..) = disk.checkpoint("task").unwrap();
    let change = |key: u32| -> Change { (key.to_be_bytes().into(), Some([0].into())) };
    let changes = (0..40_000).map(change).collect();
    saved.write(changes, 7, None).unwrap();
    let before = saved.database.cache_size();
    assert!(saved.get(&[0; 4]).unwrap().is_some());
    // The whole filter has 50,000 bytes.
    assert!(saved.database.cache_size() < before + 25_000);
}

#[cfg(unix)]
#[test]
fn a_deleted_folder_is_locked_again_or_left_to_the_copy_that_has_taken_it() {
    let parent = tempfile::tempdir().unwrap();
    let folder = parent.path().join("app");
    let first = Disk::lock(&folder).unwrap().unwrap();
    fs::remove_dir_all(&folder).unwrap();
    first.discard().unwrap();
    assert!(Disk::lock(&folder).unwrap().is_none());

    let (mut old, ..) = first.checkpoint("one").unwrap();
    fs::remove_dir_all(&folder).unwrap();
    let second = Disk::lock(&folder).unwrap().unwrap();
    let (mut new, ..) = second.checkpoint("other").unwrap();
    let refused = put(&mut old, "key");
    assert!(matches!(refused, Err(Error::Store { is_damaged, .. }) if is_damaged));
    drop(old);
    assert!(matches!(first.discard(), Err(Error::Store { is_damaged, .. }) if !is_damaged));
    put(&mut new, "key").unwrap();
}

#[test]
#[cfg(target_os = "linux")]
fn tables_take_a_small_part_of_the_files_that_the_process_may_open() {
    const FILE_LIMIT: usize = 80;
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().canonicalize().unwrap();
    let disk = Disk::lock(&path).unwrap().unwrap();
    disk.current().database = Some(open_database(&path.join(DATABASE), FILE_LIMIT).unwrap());
    for task in 0..FILE_LIMIT / 2 {
        let (mut saved, ..) = disk.checkpoint(&task.to_string()).unwrap();
        put(&mut saved, "key").unwrap();
        assert!(saved.get(b"key").unwrap().is_some());
    }
    let files = fs::read_dir("/proc/self/fd").unwrap().flatten();
    let files = files.filter_map(|file| fs::read_link(file.path()).ok());
    let open = files.filter(|file| file.starts_with(&path)).count();
    assert!(open < FILE_LIMIT / 2, "{open}");
}

#[test]
fn the_oldest_checkpoints_make_room_and_their_tasks_begin_empty() {
    let folder = tempfile::tempdir().unwrap();
    let offsets_before_a_write = || {
        let disk = Disk::lock(folder.path()).unwrap().unwrap();
        Vec::from_iter((0..11).map(|task| {
            let name = task.to_string();
            let (mut saved, offset, _) = disk.checkpoint(&name).unwrap();
            assert_eq!(saved.get(name.as_bytes()).unwrap().is_some(), offset > 0);
            put(&mut saved, &name).unwrap();
            offset
        }))
    };
    offsets_before_a_write();
    drop_surplus(&folder.path().join(DATABASE).join("keyspaces"), 9).unwrap();
    assert_eq!(offsets_before_a_write(), [0, 0, 7, 7, 7, 7, 7, 7, 7, 7, 7]);
    assert_eq!(offsets_before_a_write(), [7; 11]);
}

/// fjall takes minutes to create more keyspaces than it can queue merges for: see `tests/long`.
#[test]
fn a_database_opens_with_any_number_of_unmerged_keyspaces() {
    let count: usize = highwater_kit::setting("HIGHWATER_STREAMS_KEYSPACES", 3);
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join(DATABASE);
    let without_merges = || Database::builder(&path).worker_threads_unchecked(0);
    let database = without_merges().open().unwrap();
    for task in 0..count {
        let keyspace = database.keyspace(&task.to_string(), options).unwrap();
        let mut ingestion = keyspace.start_ingestion().unwrap();
        ingestion.write("key", "value").unwrap();
        ingestion.finish().unwrap();
    }
    drop(database);
    let (report, opened) = mpsc::channel();
    std::thread::spawn(move || report.send(open_database(&path, 1024).unwrap().keyspace_count()));
    let kept = opened.recv_timeout(highwater_kit::PATIENCE);
    assert_eq!(kept, Ok(count.min(MAX_KEYSPACES_AT_OPEN)));
}

#[test]
fn a_database_is_made_anew_once_all_its_checkpoints_are_too_old_or_deleted() {
    let folder = tempfile::tempdir().unwrap();
    let open = || Disk::lock(folder.path()).unwrap().unwrap();
    let (disk, trace) = (open(), folder.path().join(DATABASE).join("trace"));
    let files = ["one", "other"].map(|name| {
        // Nothing merges an empty keyspace, which would replace the file.
        let (saved, ..) = disk.checkpoint(name).unwrap();
        saved.keyspace.path().join("current")
    });
    drop(disk);
    fs::write(&trace, "").unwrap();
    let stays = files.map(|file| {
        let file = fs::File::options().write(true).open(file).unwrap();
        file.set_modified(std::time::UNIX_EPOCH).unwrap();
        open().checkpoint("one").unwrap();
        trace.exists()
    });
    assert_eq!(stays, [true, false]);
    open().retain(&[]).unwrap();
    fs::write(&trace, "").unwrap();
    open().checkpoint("one").unwrap();
    assert!(!trace.exists());
}

#[test]
fn deleted_entries_with_ascending_keys_do_not_pile_up() {
    assert_large_values_go(None);
}

#[test]
fn large_values_that_small_ones_have_replaced_do_not_pile_up() {
    assert_large_values_go(Some(b"done"));
}

const VALUE_BYTES: usize = 20 << 10;
const KEPT: u64 = 10;

fn key(number: u64) -> Vec<u8> {
    format!("window/0/{number:03}").into_bytes()
}

/// As the entries of windows and joins do, these come and go in the order of their keys.
fn slide(saved: &mut Saved, newest: u64, ending: Option<&[u8]>) {
    let changes = vec![
        (b"/watermark"[..].into(), Some([0].into())),
        (key(newest - KEPT).into(), ending.map(Box::from)),
        (key(newest).into(), Some([0; VALUE_BYTES].into())),
    ];
    saved.write(changes, 7, None).unwrap();
}

fn merge_once(saved: &Saved) {
    let small_levels = Arc::new(Leveled::default().with_table_target_size(32 << 10));
    let (tree, now) = (&saved.keyspace.tree, saved.database.visible_seqno());
    tree.compact(small_levels, now).unwrap();
}

#[tokio::test]
async fn the_end_of_a_bounded_run_makes_the_sweeps_that_had_to_wait() {
    let folder = tempfile::tempdir().unwrap();
    let disk = Arc::new(without_merges(folder.path()));
    let (mut saved, ..) = disk.checkpoint("task").unwrap();
    let (report, ending) = mpsc::channel();
    let mut endless = Some(ending);
    let asked = disk
        .folder
        .sweeps()
        .ask(&saved.keyspace, |_| Ok(endless.take()));
    asked.unwrap();
    for newest in 100..180 {
        slide(&mut saved, newest, None);
        merge_once(&saved);
    }
    drop((saved, report));
    let stores = Stores(Some(Arc::clone(&disk)));
    let entries_after = async |stop| {
        stores.finish_sweeps(&stop).await.unwrap();
        disk.checkpoint("task").unwrap().0.bytes() / VALUE_BYTES as u64
    };
    let stopped = CancellationToken::new();
    stopped.cancel();
    assert!(entries_after(stopped).await > 4 * KEPT);
    assert_eq!(entries_after(CancellationToken::new()).await, KEPT);
}

fn assert_large_values_go(ending: Option<&[u8]>) {
    let folder = tempfile::tempdir().unwrap();
    let disk = without_merges(folder.path());
    let (mut saved, ..) = disk.checkpoint("task").unwrap();
    for newest in 100..180 {
        slide(&mut saved, newest, ending);
        while disk.is_sweeping() {
            std::thread::yield_now();
        }
        merge_once(&saved);
        let entries = saved.bytes() / VALUE_BYTES as u64;
        assert!(entries <= 4 * KEPT, "{entries} at {newest}");
    }
    for number in 0..180 {
        let expected = match number {
            ..90 => None,
            90..170 => ending,
            170.. => Some(&[0; VALUE_BYTES][..]),
        };
        let found = saved.get(&key(number)).unwrap();
        assert!(found.as_deref() == expected, "{number}");
    }
}

#[test]
fn one_sweep_runs_at_a_time_in_turn_and_its_failure_is_reported() {
    let folder = tempfile::tempdir().unwrap();
    let disk = without_merges(folder.path());
    let [busy, gone, other] = ["busy", "gone", "other"].map(|it| disk.checkpoint(it).unwrap().0);
    let ask = |saved: &Saved| {
        let mut begun = None;
        let asked = disk.folder.sweeps().ask(&saved.keyspace, |keyspace| {
            let (report, ending) = mpsc::channel();
            begun = Some((keyspace.name().to_string(), report));
            Ok(Some(ending))
        });
        asked.map(|()| begun)
    };
    let (_, report) = ask(&busy).unwrap().unwrap();
    assert!([&gone, &other].iter().all(|it| ask(it).unwrap().is_none()));
    drop(gone);
    report.send(Ok(())).unwrap();
    let (name, report) = ask(&busy).unwrap().unwrap();
    assert_eq!(name, "other");
    report.send(Err(disk.folder.stuck())).unwrap();
    assert!(matches!(ask(&busy), Err(Error::Store { .. })));
}

#[test]
fn the_next_copy_in_a_process_waits_for_the_workers_and_the_sweep_of_one_that_has_ended() {
    let folder = tempfile::tempdir().unwrap();
    let disk = Disk::lock(folder.path()).unwrap().unwrap();
    let (saved, ..) = disk.checkpoint("task").unwrap();
    let (release, released) = mpsc::channel::<()>();
    let mut sweep = Some(move |_: &Keyspace| {
        released.recv().unwrap_err();
        Ok(())
    });
    let begin = |keyspace: &Keyspace| saved.spawn(keyspace, sweep.take().unwrap()).map(Some);
    disk.folder.sweeps().ask(&saved.keyspace, begin).unwrap();
    folder::await_release(folder.path(), || panic!("the copy runs"));
    disk.leave();
    drop(disk);

    let mut holders: Vec<Box<dyn Send>> = vec![Box::new(saved), Box::new(release)];
    folder::await_release(folder.path(), || drop(holders.pop()));
    assert!(holders.is_empty());
    let next = Disk::lock(folder.path()).unwrap().unwrap();
    next.checkpoint("task").unwrap();
}

#[test]
fn only_blocks_that_are_still_held_count_towards_an_early_checkpoint() {
    let folder = tempfile::tempdir().unwrap();
    let disk = Disk::lock(folder.path()).unwrap().unwrap();
    let (saved, ..) = disk.checkpoint("task").unwrap();
    let mut store = Store::new(Some(Box::new(saved)), 0);
    let value = [0; 1000];
    store.apply(Update::new(b"count/0/a", Some(&value), true));
    assert_eq!(store.unsaved_block_bytes(), 0);

    store.apply(Update::new(b"/held/count/0", Some(&value), true));
    let one_block = store.unsaved_block_bytes();
    assert!(one_block > value.len());
    store.apply(Update::new(b"/held/count/1", Some(&value), true));
    store.apply(Update::new(b"/held/count/0", None, false));
    assert_eq!(store.unsaved_block_bytes(), one_block);
    store.write_checkpoint().unwrap();
    assert_eq!(store.unsaved_block_bytes(), 0);
}
