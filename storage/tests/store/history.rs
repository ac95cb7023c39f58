//! Work that goes on across many starts, each on the disk that the run before it left.

use highwater_storage::Result;
use highwater_storage::fs::{CrashMode, SimFs};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use crate::crash::{Told, seeds};
use crate::recovery::{check, open, without_newest_checkpoint};
use crate::workload::Workload;

/// Histories for each of the [`seeds`].
pub(crate) const HISTORIES: u64 = 25;
/// Restarts in one history.
const RESTARTS: usize = 10;

const MODES: [CrashMode; 4] = [
    CrashMode::Process,
    CrashMode::PowerKept,
    CrashMode::PowerDropped,
    CrashMode::PowerTorn,
];

pub(crate) struct History {
    pub(crate) workload: Workload,
    pub(crate) random: StdRng,
    /// What has happened so far.
    told: Told,
}

/// A store that is not running.
struct Stopped {
    disk: SimFs,
    /// How far its workload came.
    step: u64,
    is_clean: bool,
    has_lost_power: bool,
}

impl History {
    pub(crate) fn new(seed: u64) -> Self {
        let part = seed / HISTORIES;
        Self {
            workload: Workload::new(seed),
            random: StdRng::seed_from_u64(!seed),
            told: Told(format!("history {seed}, CRASH_SEEDS={part}..{}", part + 1)),
        }
    }

    fn run(seed: u64) {
        let mut history = Self::new(seed);
        for _ in 0..RESTARTS {
            history.work().expect("a disk without faults");
            history.restart().expect("a disk without faults");
        }
    }

    /// From the end of the work to the next start that succeeds.
    pub(crate) fn restart(&mut self) -> Result<()> {
        let mut stopped = self.stop()?;
        self.crash_some_starts(&mut stopped)?;
        if self.random.random_ratio(1, 4) {
            self.tell("the newest checkpoint is corrupt");
            stopped.disk = without_newest_checkpoint(&stopped.disk);
            self.workload.model.distrust_checkpoints();
            self.crash_some_starts(&mut stopped)?;
        }
        self.start(stopped)
    }

    /// Often little or nothing, so that the next start meets what the last one wrote.
    pub(crate) fn work(&mut self) -> Result<()> {
        let turns = *[0, 1, 2, 4, 8, 16].choose(&mut self.random).unwrap();
        self.tell(&format!("{turns} turns"));
        self.workload.fs.record_images();
        self.workload.run(turns)?;
        if self.random.random_ratio(1, 3) {
            self.tell("a checkpoint is begun");
            let finishes = self.random.random_ratio(3, 4);
            self.workload.attempt_checkpoint(finishes)?;
        }
        Ok(())
    }

    /// Stops cleanly, or crashes at the end of the work or after any step of it.
    fn stop(&mut self) -> Result<Stopped> {
        let closes = self.random.random_ratio(1, 4);
        if closes {
            self.tell("the store is closed");
            self.workload.close()?;
        }
        let fs = self.workload.fs.clone();
        let (disk, step, mode) = self.crash(&fs);
        Ok(Stopped {
            disk,
            step,
            is_clean: closes && step == fs.steps(),
            has_lost_power: mode != CrashMode::Process,
        })
    }

    fn crash_some_starts(&mut self, stopped: &mut Stopped) -> Result<()> {
        while self.random.random_ratio(1, 4) {
            self.tell("a start is begun");
            stopped.disk.record_images();
            let _opened = open(&stopped.disk, self.random.random())?;
            let (disk, _, mode) = self.crash(&stopped.disk);
            stopped.disk = disk;
            stopped.has_lost_power |= mode != CrashMode::Process;
        }
        Ok(())
    }

    /// Crashes `fs` now or after a recorded step. Returns what is left, after which step, and how.
    pub(crate) fn crash(&mut self, fs: &SimFs) -> (SimFs, u64, CrashMode) {
        let mode = *MODES.choose(&mut self.random).unwrap();
        let seed = self.random.random();
        match fs.take_images().choose(&mut self.random) {
            Some(image) if self.random.random_ratio(2, 3) => {
                self.tell(&format!("{mode:?}, {image:?}"));
                (image.crash(mode, seed), image.step, mode)
            }
            _ => {
                self.tell(&format!("{mode:?} at the end"));
                (fs.crash(mode, seed), fs.steps(), mode)
            }
        }
    }

    fn start(&mut self, stopped: Stopped) -> Result<()> {
        self.tell("start");
        let opened = open(&stopped.disk, self.random.random())?;
        assert_eq!(opened.damage, None);
        for recovered in &opened.logs {
            assert_eq!(recovered.damage, None, "log {}", recovered.log.id());
        }
        // After a clean stop, a power loss takes no more than the end of the process does.
        let mode = if stopped.has_lost_power && !stopped.is_clean {
            CrashMode::PowerTorn
        } else {
            CrashMode::Process
        };
        check(&self.workload.model, stopped.step, mode, &opened);
        self.workload.resume(stopped.disk, opened)
    }

    pub(crate) fn tell(&mut self, event: &str) {
        self.told.0.extend(["\n  ", event]);
    }
}

#[test]
fn everything_promised_or_shown_survives_any_history_of_starts() {
    let seeds = seeds();
    (seeds.start * HISTORIES..seeds.end * HISTORIES).for_each(History::run);
}

#[test]
fn frames_that_a_start_left_out_stay_out_when_caching_is_turned_on() {
    History::run(283);
    History::run(344);
}

#[test]
fn a_removed_file_that_comes_back_under_a_reused_name_is_no_damage() {
    History::run(170);
}
