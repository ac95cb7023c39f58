//! Judges a load while it runs, in memory that does not grow with its length. Pure.
//!
//! Writers send [`Round`]s, and groups report the [`Run`]s that they read. From time to time the
//! checker *settles*: it takes a [`Mark`], is given what the topics hold up to ends that were asked
//! for after the mark ([`Evidence`]), judges all that was finished before the mark, and forgets it.
//!
//! - `ledger`: what writers were told, against the log.
//! - `groups`: what groups read and committed, against the log.
//! - `queue`: what workers took and accepted, in a topic of its own.
//! - `table`: the last value of each key of the compacted topic.
//! - `log`: the log itself, as runs. It also gives the app's results, and is compared with a second
//!   reading before it is trimmed.
//!
//! A recovery gives up records. After it, only the log and the rounds that it cannot have touched
//! are judged.

mod groups;
mod ledger;
mod log;
mod queue;
mod round;
mod table;

use std::collections::BTreeMap;
use std::ops::{AddAssign, Range};

use groups::Group;
use ledger::Ledger;
pub use ledger::{End, Outcome};
use log::Log;
pub use log::{Run, Sum};
use queue::Queue;
pub use queue::{Job, Step};
pub use round::{PARTITIONS, Round, TABLE, TABLE_PARTITIONS};
use table::Table;

use super::{Rule, Violation};

/// An offset for each partition.
pub type Offsets = [u64; PARTITIONS];

/// See the module.
#[derive(Debug, Default)]
pub struct Checker {
    ledger: Ledger,
    logs: [Log; PARTITIONS],
    groups: BTreeMap<String, Group>,
    queues: [Queue; PARTITIONS],
    table: Table,
    /// The app's results for offsets that are not settled yet, by partition.
    sums: [Vec<Sum>; PARTITIONS],
    is_recovered: bool,
    violations: Vec<Violation>,
}

/// A moment, with what was known then.
#[derive(Debug)]
pub struct Mark {
    number: u64,
    /// By group.
    committed: BTreeMap<String, Offsets>,
}

/// What the cluster showed after a [`Mark`].
#[derive(Debug, Default)]
pub struct Evidence {
    /// The high watermarks.
    pub ends: Offsets,
    /// The committed records from the ends of the last settlement to these, in the order read.
    pub runs: Vec<Run>,
    /// By group; 0 where it has none.
    pub committed: BTreeMap<String, Offsets>,
    /// The compacted topic: the round that wrote each key's value.
    pub table: BTreeMap<String, u64>,
    /// The app's new results, with their partitions.
    pub sums: Vec<(usize, Sum)>,
}

/// How much was judged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Checked {
    /// Records that were acknowledged, and committed if they were in a transaction.
    pub records: u64,
    /// Committed transactions.
    pub committed: u64,
    /// Aborted transactions.
    pub aborted: u64,
    /// Transactions whose writer never learned the outcome.
    pub undecided: u64,
    /// Records that groups read, with repeats.
    pub reads: u64,
    /// Records that workers took and accepted.
    pub jobs: u64,
    /// Keys of the compacted topic.
    pub keys: u64,
    /// Results of the app.
    pub sums: u64,
}

impl Checker {
    /// Notes a writer's next round, of `size` records for each partition.
    pub fn begin(&mut self, writer: u32, size: u64, is_transaction: bool) -> Round {
        let round = self.ledger.begin(writer, size, is_transaction);
        self.table.begin(round);
        round
    }

    /// Notes what became of a round's records for one partition, or for [`TABLE`].
    pub fn answer(&mut self, round: Round, slot: usize, outcome: Outcome) {
        self.ledger.answer(round, slot, outcome);
    }

    /// Notes how a transaction ended.
    pub fn end(&mut self, round: Round, end: End) {
        self.ledger.end(round, end);
    }

    /// The writer's process has ended, so its open rounds get no answer.
    pub fn abandon(&mut self, writer: u32) {
        self.ledger.abandon(writer);
    }

    /// The numbers of a writer's rounds from its first unfinished one to its last.
    pub fn open_rounds(&self, writer: u32) -> Range<u64> {
        self.ledger.open_rounds(writer)
    }

    /// Whether all records of a round are known to be stored.
    pub fn is_stored(&self, round: Round) -> bool {
        self.ledger.is_stored(round)
    }

    /// A member begins to read a partition.
    pub fn assigned(&mut self, group: &str, member: u32, partition: usize) {
        self.group(group).assigned(member, partition);
    }

    /// A member was given records.
    pub fn read(&mut self, group: &str, member: u32, run: Run) {
        let went_back = self.group(group).read(member, run);
        if !self.is_recovered {
            (self.violations)
                .extend(went_back.map(|violation| violation.of(&format!("group {group}"))));
        }
    }

    /// A member's commit was acknowledged.
    pub fn committed(&mut self, group: &str, partition: usize, offset: u64) {
        self.group(group).committed(partition, offset);
    }

    /// The offsets after the last records that a group has read.
    pub fn reached(&self, group: &str) -> Offsets {
        self.groups.get(group).map_or([0; _], Group::reached)
    }

    /// A worker of the queue has made a step.
    pub fn handled(&mut self, step: Step, job: Job) {
        let broken = self.queues[job.partition].note(step, job);
        (self.violations).extend(broken.filter(|_| !self.is_recovered));
    }

    /// The first jobs that no worker has tried to accept.
    pub fn jobs_reached(&self) -> Offsets {
        self.queues.each_ref().map(Queue::reached)
    }

    /// The first jobs that are not forgotten.
    pub fn jobs_kept(&self) -> Offsets {
        self.queues.each_ref().map(Queue::start)
    }

    /// A recovery keeps the offsets below `end`. Returns how many acknowledged records it may lose.
    pub fn give_up(&mut self, partition: usize, end: u64) -> u64 {
        let settled = self.logs[partition].end();
        if end < settled {
            let what = format!("a recovery ends {partition} at {end}; all replicas had {settled}");
            self.violations.push(Rule::ReadIsKept.broken(what));
        }
        self.is_recovered = true;
        self.ledger.give_up(partition, end)
    }

    /// Whether a recovery has given up records.
    pub fn is_recovered(&self) -> bool {
        self.is_recovered
    }

    /// Begins a settlement.
    pub fn mark(&mut self) -> Mark {
        let committed = |(name, group): (&String, &Group)| (name.clone(), group.offsets());
        Mark {
            number: self.ledger.mark(),
            committed: self.groups.iter().map(committed).collect(),
        }
    }

    /// Judges all that was finished before the mark. Each group must have reached the ends.
    pub fn settle(&mut self, mark: &Mark, evidence: &Evidence) -> Checked {
        let found = &mut self.violations;
        let starts = self.logs.each_ref().map(Log::end);
        for run in &evidence.runs {
            match self.logs[run.partition].append(*run) {
                Ok(()) => found.extend(self.ledger.find(*run)),
                Err(violation) => found.push(violation),
            }
        }
        for (log, end) in self.logs.iter_mut().zip(evidence.ends) {
            found.extend(log.extend_to(end).err());
        }
        let mut checked = self.ledger.judge(mark.number, &mut self.table, found);
        if self.is_recovered {
            return checked;
        }
        for (name, group) in &mut self.groups {
            let mut wrong = Vec::new();
            checked.reads += group.judge(&self.logs, starts, &self.ledger, &mut wrong);
            if let Some(shown) = evidence.committed.get(name) {
                let known = mark.committed.get(name).copied().unwrap_or_default();
                group.shown(known, *shown, &mut wrong);
            }
            let subject = format!("group {name}");
            found.extend(wrong.into_iter().map(|violation| violation.of(&subject)));
        }
        checked.jobs = self.queues.iter_mut().map(Queue::settle).sum();
        checked.keys = self.table.judge(&evidence.table, &self.ledger, found);
        for (partition, sum) in &evidence.sums {
            self.sums[*partition].push(*sum);
        }
        for (log, sums) in self.logs.iter_mut().zip(&mut self.sums) {
            let end = log.end();
            for sum in sums.extract_if(.., |sum| sum.offset < end) {
                found.extend(log.judge_sum(sum).err());
                checked.sums += 1;
            }
        }
        checked
    }

    /// The settled offsets of a partition that are not forgotten.
    pub fn kept(&self, partition: usize) -> Range<u64> {
        self.logs[partition].start()..self.logs[partition].end()
    }

    /// Compares a second reading of settled offsets with the first.
    pub fn read_again(&mut self, partition: usize, offsets: Range<u64>, runs: &[Run]) {
        let compared = self.logs[partition].compare(offsets, runs);
        self.violations.extend(compared.err());
    }

    /// Forgets the offsets below `before`.
    pub fn trim(&mut self, partition: usize, before: u64) {
        self.logs[partition].trim(before);
    }

    /// Notes what the caller has found.
    pub fn report(&mut self, violation: Violation) {
        self.violations.push(violation);
    }

    /// Every violation so far.
    pub fn violations(&self) -> &[Violation] {
        &self.violations
    }

    fn group(&mut self, name: &str) -> &mut Group {
        self.groups.entry(name.to_owned()).or_default()
    }
}

impl AddAssign for Checked {
    fn add_assign(&mut self, more: Self) {
        self.records += more.records;
        self.committed += more.committed;
        self.aborted += more.aborted;
        self.undecided += more.undecided;
        self.reads += more.reads;
        self.jobs += more.jobs;
        self.keys += more.keys;
        self.sums += more.sums;
    }
}

#[cfg(test)]
mod tests;
