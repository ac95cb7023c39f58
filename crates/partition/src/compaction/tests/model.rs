//! Random writes, transactions, cleaning steps and crashes, compared with the full history.
//! `HIGHWATER_COMPACTION_SEEDS` sets the number of runs.

use std::collections::BTreeMap;

use highwater_proto::batch::Compression;
use highwater_proto::transaction::Outcome;
use highwater_storage::fs::CrashMode;
use highwater_storage::{Offset, SplitMix64};

use super::Replica;
use crate::compaction::{Activity, Pass};

const CRASHES: [CrashMode; 3] = [
    CrashMode::Process,
    CrashMode::PowerDropped,
    CrashMode::PowerTorn,
];

/// Records by offset.
type History = BTreeMap<u64, String>;

struct Run {
    replica: Replica,
    random: SplitMix64,
    pass: Option<Pass>,
    committed: History,
    aborted: History,
    /// By producer.
    open: BTreeMap<i64, History>,
}

#[test]
fn the_last_committed_value_of_each_key_survives_everything() {
    let is_thorough = std::env::var_os("THOROUGH").is_some();
    let default = if is_thorough { 20 } else { 6 };
    let seeds =
        std::env::var("HIGHWATER_COMPACTION_SEEDS").map_or(default, |text| text.parse().unwrap());
    for seed in 0..seeds {
        println!("seed {seed}");
        let mut run = Run {
            replica: Replica::new(|config| config.compaction.delete_retention_ms = 20),
            random: SplitMix64::new(seed),
            pass: None,
            committed: History::new(),
            aborted: History::new(),
            open: BTreeMap::new(),
        };
        for now_ms in 0..300 {
            run.replica.now_ms = now_ms;
            run.act();
            run.check();
        }
        run.finish();
    }
}

impl Run {
    fn below(&mut self, count: usize) -> usize {
        usize::try_from(self.random.next_u64() % count as u64).unwrap()
    }

    fn act(&mut self) {
        match self.below(20) {
            0..7 => self.write(),
            7..9 => self.end_transaction(),
            9..11 => self.replica.roll(),
            11..16 => self.clean_a_little(),
            16 => self.replica.checkpoint(),
            17..19 => self
                .replica
                .note_cleaned(self.replica.log.reader().durable_clean_offset().0),
            _ => self.crash(),
        }
    }

    fn write(&mut self) {
        let first = self.replica.log.next_offset().0;
        let count = 1 + self.below(5);
        let record = |offset| match (self.below(25), self.below(4)) {
            (key, 0) => (offset, format!("k{key}=")),
            (key, _) => (offset, format!("k{key}={offset}")),
        };
        let records: History = (first..).take(count).map(record).collect();
        let text = records.values().cloned().collect::<Vec<_>>().join(" ");
        self.replica.codec = [Compression::None, Compression::Snappy][self.below(2)];
        if self.below(5) == 0 {
            self.replica
                .write_in_transaction(first.cast_signed(), &text);
            self.open.insert(first.cast_signed(), records);
        } else {
            self.replica.write(&text);
            self.committed.extend(records);
        }
    }

    fn end_transaction(&mut self) {
        let ended = if self.below(2) == 0 {
            self.open.pop_first()
        } else {
            self.open.pop_last()
        };
        if let Some((producer, records)) = ended {
            let commits = self.below(2) == 0;
            self.replica.end(producer, Outcome::commit_if(commits));
            if commits {
                self.committed.extend(records);
            } else {
                self.aborted.extend(records);
            }
        }
    }

    fn clean_a_little(&mut self) {
        self.replica.limits.key_map_bytes = [200, 1 << 20][self.below(2)];
        self.pass = self.pass.take().or_else(|| self.replica.begin_pass().ok());
        for _ in 0..self.below(20) {
            self.pass.take_if(|pass| !self.replica.step(pass));
        }
    }

    /// Crashes at a random operation of the disk during cleaning and checkpoints.
    fn crash(&mut self) {
        self.replica.fs.record_images();
        for _ in 0..2 {
            self.clean_a_little();
            self.replica.checkpoint();
        }
        let images = self.replica.fs.take_images();
        let (mode, seed) = (CRASHES[self.below(CRASHES.len())], self.random.next_u64());
        let fs = images[self.below(images.len())].crash(mode, seed);
        self.pass = None;
        self.replica = Replica::open(fs, self.replica.shared.config(), seed);
    }

    /// A reader of committed records gets a part of the history that ends in the same values, and
    /// every delete that has not expired.
    fn check(&self) {
        let shared = &self.replica.shared;
        let stable = shared.last_stable_offset();
        let aborted = shared.transactions().aborted.overlapping(Offset(0)..stable);
        let read = self.replica.records(|batch| {
            batch.base_offset.0 < stable.0 && !batch.control && !aborted.contains(batch)
        });
        assert!(read.is_sorted_by(|one, next| one.0 < next.0));
        for (offset, record) in &read {
            assert_eq!(self.committed.get(offset), Some(record));
        }
        self.check_ends();
        let log = self.replica.partition_log(None);
        let end = Offset(read.last().map_or(0, |(offset, _)| offset + 1));
        assert_eq!(log.readable_end(true, 1 << 20).unwrap(), end);
        assert!(end == stable || log.may_end_in_gap(stable));
        let expired_below = shared.delete_horizon().expired_below().0;
        assert_eq!(
            last_records(
                read.iter().map(|(offset, record)| (offset, record)),
                expired_below
            ),
            last_records(self.committed.range(..stable.0), expired_below)
        );
    }

    /// The log ends in a record or a marker. So does its stable part, unless an aborted record
    /// stood just before an open transaction.
    fn check_ends(&self) {
        let (shared, stored) = (&self.replica.shared, self.replica.records(|_| true));
        let ends_at = |end: u64| end == 0 || stored.iter().any(|(offset, _)| offset + 1 == end);
        assert!(ends_at(shared.high_watermark().0));
        let stable = shared.last_stable_offset().0;
        assert!(ends_at(stable) || self.aborted.contains_key(&(stable - 1)));
    }

    /// In the end nothing is left but the values.
    fn finish(mut self) {
        while !self.open.is_empty() {
            self.end_transaction();
        }
        let last = self.replica.log.next_offset().0;
        self.replica.write("last=1");
        self.committed.insert(last, "last=1".to_owned());
        self.replica.roll();
        for _ in 0..3 {
            assert_eq!(self.replica.clean(), Activity::Clean);
            self.replica.now_ms += 1000;
            self.replica.note_cleaned(self.replica.log.next_offset().0);
        }
        let left = History::from_iter(self.replica.records(|_| true));
        assert_eq!(left, last_records(self.committed.iter(), u64::MAX));
    }
}

/// The last record of each key, unless it is an expired tombstone.
fn last_records<'a>(
    records: impl Iterator<Item = (&'a u64, &'a String)>,
    expired_below: u64,
) -> History {
    let by_key: BTreeMap<_, _> = records
        .map(|(offset, record)| (record.split('=').next(), (*offset, record.clone())))
        .collect();
    by_key
        .into_values()
        .filter(|(offset, record)| *offset >= expired_below || !record.ends_with('='))
        .collect()
}
