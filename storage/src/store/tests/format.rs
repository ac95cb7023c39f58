//! The format version of a directory rises only on demand, and survives crashes.

use std::collections::BTreeSet;

use super::*;
use crate::fs::{Fault, FsOperation};

const CRASHES: [CrashMode; 4] = [
    CrashMode::Process,
    CrashMode::PowerKept,
    CrashMode::PowerDropped,
    CrashMode::PowerTorn,
];

/// A store that belongs to a cluster and holds one frame.
fn used_store(fs: &SimFs) -> Arc<Store> {
    let store = open(fs).store;
    store.adopt(Uuid::from_u128(7), 3).unwrap();
    append_synced(&store, &mut create(&store, 1), &[batch(1, 1, 100)]);
    store
}

fn durable_version(fs: &SimFs) -> u32 {
    let opened = open(&fs.crash(CrashMode::PowerDropped, 0));
    opened.identity.format_version
}

#[test]
fn the_version_rises_only_when_it_is_required_and_never_falls() {
    let fs = SimFs::new(1);
    let store = used_store(&fs);
    store.require_format(Format::V1).unwrap();
    assert_eq!(durable_version(&fs), 1);

    store.require_format(Format::V2).unwrap();
    let steps = fs.steps();
    store.require_format(Format::V2).unwrap();
    store.require_format(Format::V1).unwrap();
    assert_eq!(fs.steps(), steps, "nothing more is written");
    assert_eq!(durable_version(&fs), 2);
}

#[test]
fn a_crash_while_the_version_rises_leaves_a_whole_directory_of_either_version() {
    let fs = SimFs::new(1);
    let store = used_store(&fs);
    let before = store.identity();
    fs.record_images();
    store.require_format(Format::V2).unwrap();
    let mut seen = BTreeSet::new();
    for image in fs.take_images() {
        for (seed, mode) in (0..16).zip(CRASHES.into_iter().cycle()) {
            let crashed = image.crash(mode, seed);
            let opened = open(&crashed);
            assert!([before, store.identity()].contains(&opened.identity));
            assert_eq!(opened.logs[0].log.last_index(), RaftIndex(1));
            seen.insert(opened.identity.format_version);
            // A version that the dead process left unsynced must not pass for durable.
            opened.store.require_format(Format::V2).unwrap();
            assert_eq!(durable_version(&crashed), 2, "{mode:?}, seed {seed}");
        }
    }
    assert_eq!(seen, [1, 2].into());
}

#[test]
fn a_raise_that_failed_is_tried_again() {
    let fs = SimFs::new(1);
    let store = used_store(&fs);
    fs.inject(Fault::new(FsOperation::Write, "identity"));
    let failed = store.require_format(Format::V2);
    assert!(matches!(failed, Err(Error::Io(_))), "{failed:?}");
    assert_eq!(store.identity().format_version, 1);
    store.require_format(Format::V2).unwrap();
    assert_eq!(durable_version(&fs), 2);
}

#[test]
fn a_directory_of_an_unknown_version_is_refused() {
    let fs = SimFs::new(1);
    let mut identity = used_store(&fs).identity();
    identity.format_version = 4;
    identity.write(&fs).unwrap();
    let error = try_open(&fs).unwrap_err();
    assert!(
        matches!(error, Error::UnsupportedFormat { found: 4, known: 3 }),
        "{error}"
    );
}
