//! A history, a crash, damaged files and a repair: the logs go on, and no loss is silent.
//!
//! What a log must hold is what a start finds on a copy of the disk without the damage.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use highwater_storage::fs::{CrashMode, Fs, SimFs};
use highwater_storage::{
    Error, Finding, Frame, FrameKind, Log, LogId, Offset, Opened, RaftIndex, RecoveredLog, Repair,
    Result,
};
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand::{RngExt, SeedableRng};

use crate::crash::{Told, seeds, works_on};
use crate::history::{HISTORIES, History};
use crate::model::{Change, LogModel};
use crate::recovery::{check, describe, frames_of, open, tiny};

/// How many copies of the disk of one history are damaged.
const DAMAGES: usize = 3;
/// Histories that have found faults.
const KEPT: [u64; 7] = [267, 405, 1086, 1998, 3919, 4262, 5243];
const KEPT_WIDESPREAD: [u64; 6] = [3466, 6126, 9710, 11602, 13650, 25777];
const KEPT_OF_ANY_KIND: [u64; 2] = [1585, 4533];

/// What one log was given in all its runs.
#[derive(Default)]
struct Written {
    /// Also those that were truncated.
    frames: Vec<Frame>,
    /// Where a state goes on that has applied an index.
    offset_after: BTreeMap<RaftIndex, Offset>,
    /// The end of the offsets that were promised last.
    next_offset: Offset,
}

/// What the starts and the repairs have told the operator.
struct Reported {
    findings: Vec<Finding>,
    is_journal_damaged: bool,
}

struct Damage {
    path: String,
    harm: Harm,
}

#[derive(Clone, Copy, Debug)]
enum Harm {
    Removed,
    Cut(usize),
    Flipped(usize),
}

struct Trial {
    history: History,
    written: BTreeMap<LogId, Written>,
    extent: Extent,
}

/// What else is damaged after the first file.
#[derive(Clone, Copy, PartialEq)]
enum Extent {
    Nothing,
    Segments,
    /// Further segments after each start too.
    Growing,
    /// Files of any kind.
    Anything,
}

impl Damage {
    /// Whether it hit the very last frame of a cached log, which the manual says goes unnoticed.
    fn passes_for_the_end(&self, log: &Log, intact: &Log) -> bool {
        matches!(self.harm, Harm::Flipped(_))
            && Path::new(&self.path).starts_with(&intact.spec().directory)
            && intact.write_caching()
            && log.last_index().next() == intact.last_index()
    }

    /// Whether it may have removed, without a trace, the only record of where a cached log ends.
    fn forgets_the_end(&self, intact: &Log) -> bool {
        let is_removed = matches!(self.harm, Harm::Removed);
        is_removed && self.path.ends_with(".checkpoint") && intact.write_caching()
    }
}

/// Whether the last writes may be gone together with the files that tell of them. The manual says
/// that this can go unnoticed.
fn may_hide_the_end(damages: &[Damage], is_journal_damaged: bool) -> bool {
    let paths = BTreeSet::from_iter(damages.iter().map(|it| it.path.as_str()));
    let count = |kind| paths.iter().filter(|path| path.starts_with(kind)).count();
    let [journal, mark, checkpoint] = ["journal", "synced", "checkpoint"].map(count);
    journal > 0 && mark > 0 || !is_journal_damaged && journal + mark + checkpoint > 1
}

impl Written {
    fn add(&mut self, model: &LogModel) {
        self.frames.extend(model.appended());
        let end = |frame: &Frame| (frame.index, frame.next_offset());
        let base = model.found.base;
        let found = model.found.frames.iter().map(end);
        let found = found.chain([(base.index, base.offset)]);
        let offsets = &mut self.offset_after;
        offsets.extend(found.filter(|(index, _)| *index >= model.initial.index));
        for (_, change) in &model.changes {
            match change {
                Change::Append(frames) => offsets.extend(frames.iter().map(end)),
                Change::Install(applied, base, frames) => {
                    let offset = frames.last().map_or(base.offset, Frame::next_offset);
                    offsets.insert(applied.index, offset);
                }
                Change::Truncate(_) | Change::HardState(..) | Change::Caching(_) => {}
            }
        }
        self.next_offset = model.contents(model.changes.len()).next_offset();
    }
}

impl Trial {
    fn run(seed: u64, extents: &[Extent]) {
        for extent in extents {
            let mut trial = Self {
                history: History::new(seed),
                written: BTreeMap::new(),
                extent: Extent::Nothing,
            };
            let (disk, intact) = trial.work_and_crash().unwrap();
            trial.extent = *extent;
            for _ in 0..DAMAGES {
                let copy = disk.crash(CrashMode::Process, 0);
                trial.damage_and_repair(copy, &intact).unwrap();
            }
        }
    }

    /// Returns the disk, and what a start finds on it.
    fn work_and_crash(&mut self) -> Result<(SimFs, Opened)> {
        for _ in 0..self.history.random.random_range(0..4) {
            self.work()?;
            self.history.restart()?;
        }
        self.work()?;
        self.work()?;
        // Only a later group tells damage to the journal's last one from a torn write.
        self.history.workload.sync()?;
        self.history.workload.heartbeat()?;
        let fs = self.history.workload.fs.clone();
        fs.take_images();
        let (disk, step, mode) = self.history.crash(&fs);
        let intact = open(&disk.crash(CrashMode::Process, 0), step)?;
        check(&self.history.workload.model, step, mode, &intact);
        Ok((disk, intact))
    }

    fn work(&mut self) -> Result<()> {
        self.history.work()?;
        for (id, model) in &self.history.workload.model.logs {
            self.written.entry(*id).or_default().add(model);
        }
        Ok(())
    }

    fn damage_and_repair(&mut self, mut disk: SimFs, intact: &Opened) -> Result<()> {
        let mut damages = self.first_damages(&disk, intact)?;
        let checkpoints = (damages.iter()).filter(|it| it.path.starts_with("checkpoint"));
        let first = match open(&disk.crash(CrashMode::Process, 0), 0) {
            // No checkpoint is left, and so the directory is refused.
            Err(Error::Corrupt { .. }) if checkpoints.count() > 1 => return Ok(()),
            first => first?,
        };
        let mut reported = Reported {
            findings: vec![],
            is_journal_damaged: first.damage.is_some(),
        };
        for _ in 0..self.history.random.random_range(0..3) {
            self.history.tell("a start");
            let _opened = open(&disk, self.history.random.random())?;
            (disk, ..) = self.history.crash(&disk);
            if self.extent == Extent::Growing {
                damages.extend(self.damage_segments(&disk, intact, 1)?);
            }
        }
        while self.history.random.random_ratio(1, 3) {
            disk.record_images();
            reported.findings.extend(self.repair(&disk)?);
            (disk, ..) = self.history.crash(&disk);
        }
        reported.findings.extend(self.repair(&disk)?);
        (disk, ..) = self.history.crash(&disk);
        let left = self.plan(&disk.crash(CrashMode::Process, 0))?;
        assert_eq!(left.findings(), [], "left to repair");
        let opened = open(&disk, self.history.random.random())?;
        self.check(&opened, intact, &reported, &damages);
        // The directory of a log whose creation is lost is kept, and not used again.
        let opened = Opened {
            unknown_directories: vec![],
            ..opened
        };
        works_on(disk, opened, self.history.random.random());
        Ok(())
    }

    fn first_damages(&mut self, disk: &SimFs, intact: &Opened) -> Result<Vec<Damage>> {
        let kinds = ["topics", "topics", "journal", ""];
        let kind = kinds.choose(&mut self.history.random).unwrap();
        let mut damages = vec![self.damage(disk, kind)?];
        match self.extent {
            Extent::Nothing => {}
            Extent::Segments | Extent::Growing => {
                damages.extend(self.damage_segments(disk, intact, 2)?);
            }
            Extent::Anything => {
                for _ in 0..self.history.random.random_range(1..4) {
                    let kinds = ["topics", "journal", "checkpoint", ""];
                    let kind = kinds.choose(&mut self.history.random).unwrap();
                    damages.push(self.damage(disk, kind)?);
                }
            }
        }
        Ok(damages)
    }

    fn damage(&mut self, disk: &SimFs, directory: &str) -> Result<Damage> {
        let damage = damage_a_file(disk, directory, &mut self.history.random)?;
        self.history
            .tell(&format!("{} is {:?}", damage.path, damage.harm));
        Ok(damage)
    }

    /// Damages one more file of each log with a chance of so many `thirds`, again and again.
    fn damage_segments(&mut self, disk: &SimFs, of: &Opened, thirds: u32) -> Result<Vec<Damage>> {
        let mut damages = vec![];
        for found in &of.logs {
            let directory = format!("{}/", found.log.spec().directory);
            let has_files = || harmable(disk).keys().any(|it| it.starts_with(&directory));
            while has_files() && self.history.random.random_ratio(thirds, 3) {
                damages.push(self.damage(disk, &directory)?);
            }
        }
        Ok(damages)
    }

    fn plan(&mut self, disk: &SimFs) -> Result<Repair> {
        let mut random = StdRng::from_rng(&mut self.history.random);
        let random = Box::new(move || random.random());
        Repair::plan(Arc::new(disk.clone()), random, tiny())
    }

    fn repair(&mut self, disk: &SimFs) -> Result<Vec<Finding>> {
        let plan = self.plan(disk)?;
        let findings = plan.findings().to_vec();
        self.history.tell("a repair");
        for finding in &findings {
            self.history.tell(&finding.to_string());
        }
        plan.execute_with(|found| Some(self.applied_offset(found)), |_| ())?;
        Ok(findings)
    }

    fn applied_offset(&self, found: &RecoveredLog) -> Offset {
        self.written[&found.log.id()].offset_after[&found.applied.index]
    }

    fn check(&self, opened: &Opened, intact: &Opened, reported: &Reported, damages: &[Damage]) {
        let is_excused = may_hide_the_end(damages, reported.is_journal_damaged);
        for RecoveredLog { log: intact, .. } in &intact.logs {
            let id = intact.id();
            let Some(found) = opened.logs.iter().find(|it| it.log.id() == id) else {
                let is_told = reported.is_journal_damaged;
                assert!(is_told || is_excused, "log {id} is gone in silence");
                continue;
            };
            let [now, before] = [&found.log, intact].map(|log| describe(&frames_of(log)));
            let applied = found.applied.index;
            let _told = Told(format!(
                "log {id} held {before}, now {now}, applied {applied}"
            ));
            let findings = Vec::from_iter(reported.findings.iter().filter(|it| it.log == id));
            check_frames(found, &self.written[&id]);
            let passes = |it: &Damage| it.passes_for_the_end(&found.log, intact);
            let is_forgotten =
                |it: &Damage| self.extent == Extent::Anything && it.forgets_the_end(intact);
            if !is_excused && !damages.iter().any(|it| passes(it) || is_forgotten(it)) {
                check_reported(&found.log, intact, &findings);
                check_offsets(&found.log, &self.written[&id]);
            }
        }
    }
}

fn harmable(disk: &SimFs) -> BTreeMap<String, Vec<u8>> {
    let mut files = disk.files();
    // Without its identity a directory is refused.
    files.retain(|path, bytes| path != "identity" && bytes.iter().any(|byte| *byte != 0));
    files
}

/// Removes a file, cuts it or flips a bit of it: one in `directory`, if that has any.
fn damage_a_file(disk: &SimFs, directory: &str, random: &mut StdRng) -> Result<Damage> {
    let files = harmable(disk);
    let of_kind = files.iter().filter(|(path, _)| path.starts_with(directory));
    let (name, bytes) = of_kind.choose(random).or(files.first_key_value()).unwrap();
    let mut places = std::iter::repeat_with(|| random.random_range(0..bytes.len()));
    let (path, at) = (Path::new(name), places.find(|at| bytes[*at] != 0).unwrap());
    let harm = *[Harm::Removed, Harm::Cut(at), Harm::Flipped(at)]
        .choose(random)
        .unwrap();
    match harm {
        Harm::Removed => disk.remove_file(path)?,
        Harm::Cut(at) => {
            disk.remove_file(path)?;
            let file = disk.create(path, at as u64)?;
            file.write_all_at(&bytes[..at], 0)?;
            file.sync_data()?;
        }
        Harm::Flipped(at) => disk.corrupt(path, |bytes| bytes[at] ^= 1),
    }
    disk.sync_dir(path.parent().unwrap())?;
    let path = name.clone();
    Ok(Damage { path, harm })
}

fn is_stand_in(frame: &Frame) -> bool {
    matches!(frame.kind, FrameKind::Lost | FrameKind::Filler)
}

/// The frames follow each other and the applied state, and none is made up.
fn check_frames(found: &RecoveredLog, written: &Written) {
    let (log, applied) = (&found.log, found.applied.index);
    let frames = frames_of(log);
    let starts = frames
        .iter()
        .map(|it| it.base_offset)
        .chain([log.next_offset()]);
    for (frame, next) in frames.iter().zip(starts.skip(1)) {
        let index = frame.index;
        assert_eq!(frame.next_offset(), next, "the offset after {index}");
        let is_known = is_stand_in(frame) || written.frames.contains(frame);
        assert!(is_known, "{index} was never written");
    }
    assert!((log.first_index().previous()..=log.last_index()).contains(&applied));
    let next = frames.iter().find(|frame| frame.index > applied);
    let offset = next.map_or(log.next_offset(), |frame| frame.base_offset);
    assert_eq!(
        offset, written.offset_after[&applied],
        "after the applied state"
    );
}

/// Each frame that `log` lacks is in a finding or in its lost tail.
fn check_reported(log: &Log, intact: &Log, findings: &[&Finding]) {
    let kept = frames_of(log);
    for frame in frames_of(intact).iter().filter(|it| !kept.contains(it)) {
        let index = frame.index;
        let is_trimmed = index < log.first_index() && frame.next_offset() <= intact.log_start();
        let mut holes = findings.iter().flat_map(|it| &it.missing);
        let is_reported = holes.any(|hole| (hole.from..hole.to).contains(&index))
            || findings.iter().any(|it| it.unknown_tail)
            || log.lost_tail().is_some() && index > log.last_index();
        assert!(is_trimmed || is_reported, "{index} is gone in silence");
    }
    let [now, before] = [log, intact].map(Log::hard_state);
    let is_same = (now.term, now.vote) == (before.term, before.vote);
    assert!(is_same || now.term > before.term, "the vote is forgotten");
}

/// No offset is given again: the log has it, or has a lost tail that covers it.
fn check_offsets(log: &Log, written: &Written) {
    let skipped = log.lost_tail().map(|lost| match lost.kind {
        highwater_storage::TailKind::Bounded => lost.to_offset,
        _ => Offset(u64::MAX),
    });
    let next = log.next_offset().max(skipped.unwrap_or_default());
    assert!(
        next >= written.next_offset,
        "offsets {next} to {} are given again",
        written.next_offset
    );
}

#[test]
fn logs_go_on_after_the_repair_of_any_one_file() {
    let seeds = seeds();
    for seed in (seeds.start * HISTORIES..seeds.end * HISTORIES).chain(KEPT) {
        Trial::run(seed, &[Extent::Nothing]);
    }
}

#[test]
fn logs_go_on_after_the_repair_of_many_segments() {
    let seeds = seeds();
    for seed in (seeds.start * HISTORIES..seeds.end * HISTORIES).chain(KEPT_WIDESPREAD) {
        Trial::run(seed, &[Extent::Segments, Extent::Growing]);
    }
}

#[test]
fn logs_go_on_after_the_repair_of_several_files_of_any_kind() {
    let seeds = seeds();
    for seed in (seeds.start * HISTORIES..seeds.end * HISTORIES).chain(KEPT_OF_ANY_KIND) {
        Trial::run(seed, &[Extent::Anything]);
    }
}
