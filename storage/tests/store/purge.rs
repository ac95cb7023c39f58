//! Purges in the middle of a workload: what they remove, and crashes after each of their steps.

use std::collections::HashSet;

use highwater_storage::fs::{CrashMode, SimFs};
use highwater_storage::{Frame, PurgeStatus};

use crate::crash::{Told, seeds, works_on};
use crate::recovery::{check, open, without_newest_checkpoint};
use crate::workload::Workload;

/// Workloads for each seed of the crash tests.
const WORKLOADS: u64 = 15;
/// Workloads that every run includes. In 120 and 162, a deleted log's directory is removed without
/// a sync. In 430, unsynced frames overwrite leftovers.
const RARE_WORKLOADS: [u64; 3] = [120, 162, 430];
/// Of the others, so many crash after every step of a purge.
const CRASHING_WORKLOADS: u64 = 1;

fn workload_seeds(count: u64) -> std::ops::Range<u64> {
    seeds().start * count..seeds().end * count
}

/// The random word that fills the payload of a batch. It is aligned in segments and the journal.
fn marker(batch: &Frame) -> [u8; 8] {
    batch.payload[24..32].try_into().unwrap()
}

fn assert_gone(fs: &SimFs, markers: &HashSet<[u8; 8]>) {
    for (path, bytes) in fs.files() {
        let (words, _) = bytes.as_chunks::<8>();
        // A single word may be a salt, which comes from the same sequence of random numbers.
        let is_payload = |pair: &[[u8; 8]]| pair[0] == pair[1] && markers.contains(&pair[0]);
        let found = words.windows(2).position(is_payload);
        assert_eq!(
            found.map(|word| word * 8),
            None,
            "a removed batch in {path}"
        );
    }
}

/// Purges while the workload goes on, and calls `after_advance` after each attempt.
fn purge(workload: &mut Workload, mut after_advance: impl FnMut(&mut Workload)) {
    let mut purge = workload.store.begin_purge(u64::MAX);
    for _ in 0..100 {
        let status = workload.store.advance_purge(&mut purge, &|| false);
        after_advance(workload);
        match status.unwrap() {
            PurgeStatus::Complete { .. } => return,
            PurgeStatus::NeedsCheckpoint => workload.checkpoint().unwrap(),
            // The slow readers and the applied indexes move on.
            PurgeStatus::Waiting => workload.run(3).unwrap(),
        }
    }
    panic!("the purge does not end");
}

#[test]
fn no_removed_batch_is_on_the_disk_after_a_purge() {
    let mut checked = 0;
    for seed in workload_seeds(WORKLOADS).chain(RARE_WORKLOADS) {
        let _told = Told(format!("workload seed {seed}"));
        let mut workload = Workload::new(seed);
        for round in 0..3 {
            workload.run(40).unwrap();
            let mut removed: HashSet<_> = workload.removed_batches().iter().map(marker).collect();
            if round == 1 {
                // The run ends between the removal and its purge.
                let fs = workload.fs.crash(CrashMode::Process, seed);
                let opened = open(&fs, seed).unwrap();
                workload.resume(fs, opened).unwrap();
                assert!(workload.store.needs_purge());
                // The crash has undone the trims that no checkpoint had.
                for batch in workload
                    .live_frames()
                    .iter()
                    .filter(|it| it.offset_count > 0)
                {
                    removed.remove(&marker(batch));
                }
            }
            let _told = Told(format!("round {round}"));
            purge(&mut workload, |_| {});
            assert_gone(&workload.fs, &removed);
            let _told = Told("after a power loss".to_owned());
            // A start removes the files that only a power loss has brought back.
            let after_power_loss = workload.fs.crash(CrashMode::PowerDropped, seed);
            drop(open(&after_power_loss, seed).unwrap());
            assert_gone(&after_power_loss, &removed);
            checked += removed.len();
        }
    }
    assert!(checked > 100, "only {checked} batches were removed");
}

#[test]
fn everything_promised_survives_a_crash_after_any_step_of_a_purge() {
    for seed in workload_seeds(CRASHING_WORKLOADS) {
        let mut workload = Workload::new(seed);
        workload.run(40).unwrap();
        workload.fs.record_images();
        purge(&mut workload, |_| {});
        for image in workload.fs.take_images() {
            let _told = Told(format!("workload seed {seed}, {image:?}"));
            let crash_seed = seed ^ (image.step << 8);
            let fs = image.crash(CrashMode::PowerTorn, crash_seed);
            let opened = open(&fs, crash_seed).unwrap();
            check(&workload.model, image.step, CrashMode::PowerTorn, &opened);
            assert_eq!(opened.quarantined_files, [""; 0]);
            works_on(fs, opened, crash_seed);
        }
    }
}

#[test]
fn a_purge_erases_nothing_that_the_older_checkpoint_needs() {
    for seed in workload_seeds(WORKLOADS) {
        let _told = Told(format!("workload seed {seed}"));
        let mut workload = Workload::new(seed);
        workload.run(40).unwrap();
        workload.checkpoint().unwrap();
        purge(&mut workload, |workload| {
            workload.model.distrust_checkpoints();
            let disk = without_newest_checkpoint(&workload.fs);
            let opened = open(&disk.crash(CrashMode::PowerTorn, seed), seed).unwrap();
            let step = workload.fs.steps();
            check(&workload.model, step, CrashMode::PowerTorn, &opened);
        });
    }
}
