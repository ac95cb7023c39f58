//! The rounds of the writers: what they were told, and what the log has of them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::Checked;
use super::log::Run;
use super::round::{PARTITIONS, Round, TABLE};
use super::table::Table;
use crate::checker::placement::{Placement, SessionEnd, Span};
use crate::checker::{Rule, Violation};

/// Settlements for which a judged round is kept: a record of unknown outcome may still arrive.
const KEPT_SETTLEMENTS: u64 = 3;

/// What a writer was told of a round's records for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// With the offsets of the first and the last record, if it was told them.
    Acked(Option<(u64, u64)>),
    /// None is stored.
    Refused,
    /// Any of them may be stored.
    Unknown,
}

/// What a writer was told of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The commit was confirmed.
    Committed,
    /// The abort was confirmed.
    Aborted,
    /// The writer never learned the outcome.
    Unknown,
}

/// Whether readers of committed records see something.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Stored,
    Absent,
    Open,
}

#[derive(Debug)]
struct Entry {
    round: Round,
    size: u64,
    is_transaction: bool,
    outcomes: [Option<Outcome>; PARTITIONS + 1],
    end: Option<End>,
    found: [Placement; PARTITIONS],
    /// The number of the first mark after it was finished.
    finished_at: Option<u64>,
    judged_at: Option<u64>,
    /// A recovery may have taken any part of it.
    is_given_up: bool,
}

#[derive(Debug, Default)]
struct Writer {
    next: u64,
    first_open: u64,
    first_unjudged: u64,
    /// The offsets after its last records that were judged.
    ends: [SessionEnd; PARTITIONS],
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    entries: BTreeMap<Round, Entry>,
    writers: BTreeMap<u32, Writer>,
    next_mark: u64,
}

impl Ledger {
    pub(super) fn begin(&mut self, writer: u32, size: u64, is_transaction: bool) -> Round {
        let next = &mut self.writers.entry(writer).or_default().next;
        let number = std::mem::replace(next, *next + 1);
        let round = Round { writer, number };
        let entry = Entry {
            round,
            size,
            is_transaction,
            outcomes: [None; _],
            end: None,
            found: Default::default(),
            finished_at: None,
            judged_at: None,
            is_given_up: false,
        };
        self.entries.insert(round, entry);
        round
    }

    pub(super) fn answer(&mut self, round: Round, slot: usize, outcome: Outcome) {
        self.change(round, |entry| entry.outcomes[slot] = Some(outcome));
    }

    pub(super) fn end(&mut self, round: Round, end: End) {
        self.change(round, |entry| entry.end = Some(end));
    }

    pub(super) fn abandon(&mut self, writer: u32) {
        for number in self.open_rounds(writer) {
            self.change(Round { writer, number }, |entry| {
                entry.end = Some(End::Unknown);
            });
        }
    }

    /// Changes a round unless it is finished.
    fn change(&mut self, round: Round, change: impl FnOnce(&mut Entry)) {
        let open = self.entries.get_mut(&round);
        let Some(entry) = open.filter(|entry| entry.finished_at.is_none()) else {
            return;
        };
        change(entry);
        let is_answered = !entry.is_transaction && !entry.outcomes.contains(&None);
        if is_answered || entry.end.is_some() {
            entry.finished_at = Some(self.next_mark);
        }
        let writer = self.writers.entry(round.writer).or_default();
        let is_finished = |number| {
            let entry = self.entries.get(&Round { number, ..round });
            entry.is_some_and(|entry| entry.finished_at.is_some())
        };
        while is_finished(writer.first_open) {
            writer.first_open += 1;
        }
    }

    pub(super) fn open_rounds(&self, writer: u32) -> Range<u64> {
        let writer = self.writers.get(&writer);
        writer.map_or(0..0, |writer| writer.first_open..writer.next)
    }

    pub(super) fn is_stored(&self, round: Round) -> bool {
        (0..=TABLE).all(|slot| self.fate(round, slot) == Fate::Stored)
    }

    pub(super) fn fate(&self, round: Round, slot: usize) -> Fate {
        let entry = self.entries.get(&round);
        entry.map_or(Fate::Open, |entry| entry.fate(slot))
    }

    pub(super) fn is_aborted(&self, round: Round) -> bool {
        self.entries.get(&round).is_some_and(Entry::is_aborted)
    }

    pub(super) fn mark(&mut self) -> u64 {
        self.next_mark += 1;
        self.next_mark - 1
    }

    /// Notes records of the log.
    pub(super) fn find(&mut self, run: Run) -> Option<Violation> {
        let was_begun = run.round.number < self.open_rounds(run.round.writer).end;
        let entry = self.entries.get_mut(&run.round);
        let Some(entry) = entry.filter(|entry| run.index + run.count <= entry.size) else {
            return Some(match was_begun && !self.entries.contains_key(&run.round) {
                true => Rule::StoredOnce.broken(format!("{run:?} is of a round that was settled")),
                false => Rule::OnlyWhatWasSent.broken(format!("{run:?} was never sent")),
            });
        };
        let span = Span {
            index: run.index,
            offset: run.offset,
            count: run.count,
        };
        if let Err(violation) = entry.found[run.partition].add(span) {
            return Some(entry.of_write(run.partition, violation));
        }
        // Otherwise that comes when it is judged.
        entry.judged_at?;
        entry.judge_presence().err()
    }

    /// Judges each writer's rounds up to the first that was not finished before the mark.
    pub(super) fn judge(
        &mut self,
        mark: u64,
        table: &mut Table,
        violations: &mut Vec<Violation>,
    ) -> Checked {
        let mut checked = Checked::default();
        for (id, writer) in &mut self.writers {
            while let Some(entry) = self.entries.get_mut(&Round {
                writer: *id,
                number: writer.first_unjudged,
            }) && entry.finished_at.is_some_and(|at| at <= mark)
            {
                writer.first_unjudged += 1;
                entry.judged_at = Some(mark);
                let judged = entry.judge_presence();
                violations.extend(judged.and_then(|()| entry.judge_order(writer)).err());
                entry.count(&mut checked);
                table.decide(entry.round, entry.table_fate());
            }
        }
        let is_kept = |at| mark < at + KEPT_SETTLEMENTS;
        (self.entries).retain(|_, entry| entry.judged_at.is_none_or(is_kept));
        checked
    }

    /// Gives up the rounds that a recovery at `end` may cut, and counts the acknowledged records of
    /// those that it does cut.
    pub(super) fn give_up(&mut self, partition: usize, end: u64) -> u64 {
        let (mut lost, mut seen) = (0, BTreeSet::new());
        for entry in self.entries.values_mut().rev() {
            if entry.judged_at.is_some() {
                continue;
            }
            match entry.outcomes[partition] {
                Some(Outcome::Acked(Some((_, last)))) if last < end => {
                    // The end of a writer's last transaction may lie beyond the records.
                    let is_last = seen.insert(entry.round.writer);
                    entry.is_given_up |= entry.is_transaction && is_last;
                }
                Some(Outcome::Acked(_)) => {
                    lost += entry.size;
                    entry.is_given_up = true;
                }
                None => entry.is_given_up = true,
                Some(Outcome::Refused | Outcome::Unknown) => {}
            }
        }
        lost
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }
}

impl Entry {
    fn is_aborted(&self) -> bool {
        self.is_transaction && self.round.aborts() || self.end == Some(End::Aborted)
    }

    fn fate(&self, slot: usize) -> Fate {
        match self.outcomes[slot] {
            _ if self.is_aborted() => Fate::Absent,
            _ if self.is_given_up => Fate::Open,
            _ if self.end == Some(End::Committed) => Fate::Stored,
            _ if self.is_transaction => Fate::Open,
            Some(Outcome::Acked(_)) => Fate::Stored,
            Some(Outcome::Refused) => Fate::Absent,
            Some(Outcome::Unknown) | None => Fate::Open,
        }
    }

    /// The other partitions show how a transaction of unknown outcome ended.
    fn table_fate(&self) -> Fate {
        match self.fate(TABLE) {
            Fate::Open if self.is_transaction && self.found[0].count() == 0 => Fate::Absent,
            Fate::Open if self.is_transaction => Fate::Stored,
            fate => fate,
        }
    }

    fn judge_presence(&self) -> Result<(), Violation> {
        let counts = self.found.each_ref().map(Placement::count);
        let (is_none, is_all) = (counts == [0; _], counts == [self.size; _]);
        let rule = if self.is_aborted() && !is_none {
            Rule::AbortedIsHidden
        } else if self.is_given_up {
            return Ok(());
        } else if self.is_transaction && !is_none && !is_all {
            Rule::TransactionIsWhole
        } else if self.is_transaction && is_none && self.fate(0) == Fate::Stored {
            Rule::CommittedIsKept
        } else {
            return self.judge_writes();
        };
        Err(rule.broken(format!("the partitions have {counts:?} of {self:?}")))
    }

    fn judge_writes(&self) -> Result<(), Violation> {
        for (partition, placement) in self.found.iter().enumerate() {
            let acked = match self.outcomes[partition] {
                Some(Outcome::Acked(offsets)) => offsets,
                _ => None,
            };
            let checked = match self.fate(partition) {
                Fate::Stored => placement.check_acked(0..self.size, acked),
                Fate::Absent => placement.check_refused(),
                Fate::Open => Ok(()),
            };
            checked.map_err(|violation| self.of_write(partition, violation))?;
        }
        Ok(())
    }

    /// Records of unknown outcome have no order: a request that timed out may be overtaken.
    fn judge_order(&self, writer: &mut Writer) -> Result<(), Violation> {
        for (partition, end) in writer.ends.iter_mut().enumerate() {
            if self.fate(partition) == Fate::Stored
                && let Some(offsets) = self.found[partition].offsets()
            {
                let checked = end.advance(offsets);
                checked.map_err(|violation| self.of_write(partition, violation))?;
            }
        }
        Ok(())
    }

    /// Adds this round and the partition to a violation.
    fn of_write(&self, partition: usize, violation: Violation) -> Violation {
        violation.of(&format!("{:?} in partition {partition}", self.round))
    }

    fn count(&self, checked: &mut Checked) {
        let stored = (0..PARTITIONS).filter(|at| self.fate(*at) == Fate::Stored);
        checked.records += self.size * stored.count() as u64;
        match self.fate(0) {
            _ if !self.is_transaction => {}
            Fate::Stored => checked.committed += 1,
            Fate::Absent => checked.aborted += 1,
            Fate::Open => checked.undecided += 1,
        }
    }
}
