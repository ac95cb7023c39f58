//! The committed records of a partition, as runs.

use std::collections::BTreeMap;
use std::ops::Range;

use super::round::{PARTITIONS, Round};
use crate::checker::{Rule, Violation};

/// Records of one round that follow each other, at offsets that do too.
///
/// A record's value is `WRITER ROUND PARTITION INDEX`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Run {
    /// The partition that holds the records.
    pub partition: usize,
    /// The offset of the first record.
    pub offset: u64,
    /// The number of records.
    pub count: u64,
    /// The round that sent them.
    pub round: Round,
    /// That of the first record.
    pub index: u64,
}

impl Run {
    /// The run that begins with this value. `None` if no writer sends that to the partition.
    pub fn parse(partition: usize, offset: u64, count: u64, value: &[u8]) -> Option<Self> {
        let (mut numbers, mut at) = ([0_u64; 4], 0);
        for byte in value {
            match byte {
                b' ' if at < 3 => at += 1,
                b'0'..=b'9' if numbers[at] < 1 << 40 => {
                    numbers[at] = numbers[at] * 10 + u64::from(byte - b'0');
                }
                _ => return None,
            }
        }
        let [writer, number, sent_to, index] = numbers;
        let writer = u32::try_from(writer).ok()?;
        (at == 3 && partition < PARTITIONS && sent_to == partition as u64).then_some(Self {
            partition,
            offset,
            count,
            round: Round { writer, number },
            index,
        })
    }

    /// The value of its first record.
    pub fn value(&self) -> String {
        let Round { writer, number } = self.round;
        format!("{writer} {number} {} {}", self.partition, self.index)
    }

    /// The offset after its last record.
    pub fn end(&self) -> u64 {
        self.offset + self.count
    }

    /// Takes in a run that continues it. Whether that one does.
    pub fn join(&mut self, next: &Self) -> bool {
        let continues = next.offset == self.end()
            && next.index == self.index + self.count
            && next.partition == self.partition
            && next.round == self.round;
        if continues {
            self.count += next.count;
        }
        continues
    }

    /// Its part within the offsets.
    pub(super) fn within(&self, offsets: &Range<u64>) -> Option<Self> {
        let (offset, end) = (self.offset.max(offsets.start), self.end().min(offsets.end));
        (offset < end).then(|| Self {
            offset,
            count: end - offset,
            index: self.index + (offset - self.offset),
            ..*self
        })
    }
}

/// What the app computes of a partition's records up to an offset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sum {
    /// That of the last record in it.
    pub offset: u64,
    /// The number of records.
    pub count: u64,
    /// The sum of a number that differs for each record, modulo 2^64.
    pub total: u64,
}

impl Sum {
    /// The sum of one run.
    pub fn of(run: &Run) -> Self {
        let first = (u64::from(run.round.writer) << 56) + (run.round.number << 20) + run.index;
        Self {
            offset: run.end() - 1,
            count: run.count,
            total: (first.wrapping_mul(run.count)).wrapping_add(run.count * (run.count - 1) / 2),
        }
    }

    /// Adds the sum of later records.
    #[must_use]
    pub fn plus(self, later: Self) -> Self {
        Self {
            offset: later.offset,
            count: self.count + later.count,
            total: self.total.wrapping_add(later.total),
        }
    }
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Log {
    /// By their ends, each with the sum of all records before it.
    runs: BTreeMap<u64, (Run, Sum)>,
    offsets: Range<u64>,
    sum: Sum,
    /// The offset of the app's last result.
    summed: Option<u64>,
}

impl Log {
    pub(super) fn start(&self) -> u64 {
        self.offsets.start
    }

    pub(super) fn end(&self) -> u64 {
        self.offsets.end
    }

    pub(super) fn append(&mut self, run: Run) -> Result<(), Violation> {
        if run.offset < self.end() {
            let what = format!("{run:?} was read after offset {}", self.end() - 1);
            return Err(Rule::Contiguous.broken(what));
        }
        self.runs.insert(run.end(), (run, self.sum));
        self.sum = self.sum.plus(Sum::of(&run));
        self.offsets.end = run.end();
        Ok(())
    }

    /// No further record lies below `end`.
    pub(super) fn extend_to(&mut self, end: u64) -> Result<(), Violation> {
        if end < self.end() {
            let what = format!("a high watermark fell from {} to {end}", self.end());
            return Err(Rule::HighWatermarkRises.broken(what));
        }
        self.offsets.end = end;
        Ok(())
    }

    pub(super) fn trim(&mut self, before: u64) {
        self.runs = self.runs.split_off(&(before + 1));
        self.offsets.start = before;
    }

    fn within(&self, offsets: Range<u64>) -> impl Iterator<Item = Run> {
        let runs = self.runs.range(offsets.start + 1..);
        runs.map_while(move |(_, (run, _))| run.within(&offsets))
    }

    /// Whether it has these records at these offsets.
    pub(super) fn holds(&self, run: &Run) -> bool {
        let held = self.within(run.offset..run.end());
        let same = held.filter(|held| run.within(&(held.offset..held.end())) == Some(*held));
        same.map(|held| held.count).sum::<u64>() == run.count
    }

    /// The first of its records within the offsets that none of the runs covers.
    pub(super) fn first_missing(&self, offsets: Range<u64>, runs: &[Run]) -> Option<Run> {
        let mut runs = runs.to_vec();
        runs.sort_unstable_by_key(|run| run.offset);
        let (mut runs, mut covered) = (runs.iter().peekable(), 0);
        self.within(offsets).find_map(|held| {
            covered = held.offset.max(covered);
            while let Some(run) = runs.next_if(|run| run.offset <= covered) {
                covered = run.end().max(covered);
            }
            held.within(&(covered..u64::MAX))
        })
    }

    /// Checks that a second reading of the offsets gave the same records.
    pub(super) fn compare(&self, offsets: Range<u64>, runs: &[Run]) -> Result<(), Violation> {
        if let Some(run) = runs.iter().find(|run| !self.holds(run)) {
            return Err(Rule::ReadIsKept.broken(format!("{run:?} was not there at first")));
        }
        if let Some(pair) = runs.windows(2).find(|pair| pair[1].offset < pair[0].end()) {
            return Err(Rule::Contiguous.broken(format!("{pair:?} were read in this order")));
        }
        match self.first_missing(offsets, runs) {
            Some(run) => Err(Rule::ReadIsKept.broken(format!("{run:?} was there, and is gone"))),
            None => Ok(()),
        }
    }

    /// Checks the app's next result for this partition.
    pub(super) fn judge_sum(&mut self, sum: Sum) -> Result<(), Violation> {
        if let Some(before) = self.summed.replace(sum.offset)
            && before >= sum.offset
        {
            let what = format!("{sum:?} follows the result for offset {before}");
            return Err(Rule::SumIsExact.broken(what));
        }
        let holder = self.runs.range(sum.offset + 1..).next();
        let right = holder.and_then(|(_, (run, before))| {
            Some(before.plus(Sum::of(&run.within(&(0..sum.offset + 1))?)))
        });
        match right == Some(sum) {
            true => Ok(()),
            false => Err(Rule::SumIsExact.broken(format!("{sum:?} for {right:?}, at {holder:?}"))),
        }
    }
}
