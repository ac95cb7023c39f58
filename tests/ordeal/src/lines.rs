//! How the ordeal talks to its clients, in whatever language they are.
//!
//! A client is a process. Its argument is its role, its settings are the variables `ORDEAL_*`, and
//! it ends when its stdin is closed. A writer reads an [`Order`] for each round. All print:
//!
//! | line | meaning |
//! |---|---|
//! | `ready` | the writer takes orders, or the app has started |
//! | `acked ROUND SLOT FIRST LAST` | its records for a partition are stored; offsets may be -1 |
//! | `failed ROUND SLOT REASON` | any of them may be stored |
//! | `refused ROUND SLOT REASON` | none is |
//! | `committed ROUND`, `aborted ROUND` | the transaction has ended |
//! | `assigned MEMBER PARTITION` | a member begins to read a partition |
//! | `read MEMBER PARTITION OFFSET COUNT VALUE` | it got a run, which begins with this value |
//! | `stored PARTITION OFFSET` | its commit was acknowledged |
//! | `taken PARTITION OFFSET COUNT KEY` | a worker of the queue has got a job |
//! | `accepting ...`, `accepted ...` | it will accept that job; the accept is confirmed |
//! | `ended REASON` | the process gives up |
//!
//! A slot is a partition, or the number after the last for the compacted topic.

use std::fmt;
use std::str::FromStr;

use anyhow::{Context as _, Result, bail, ensure};
use highwater_tests::checker::incremental::{
    End, Job, Outcome, PARTITIONS, Round, Run, Step, TABLE,
};

/// Digits of a value in the compacted topic: enough to fill its segments.
const VALUE_DIGITS: usize = 400;

/// `WRITER ROUND SIZE KEY-PARTITION KEY VALUE commit|abort`, with `-` for a tombstone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Order {
    pub(super) round: Round,
    /// Records for each partition.
    pub(super) size: u64,
}

impl Order {
    /// Its value in the compacted topic.
    pub(super) fn value(&self) -> Option<String> {
        (!self.round.deletes()).then(|| format!("{:0VALUE_DIGITS$}", self.round.number))
    }

    /// The values for a partition.
    pub(super) fn values(&self, partition: usize) -> impl Iterator<Item = String> + use<> {
        let Round { writer, number } = self.round;
        let prefix = format!("{writer} {number} {partition}");
        (0..self.size).map(move |index| format!("{prefix} {index}"))
    }

    pub(super) fn parse(line: &str) -> Result<Self> {
        let mut words = Words(line);
        let round = Round {
            writer: words.next()?,
            number: words.next()?,
        };
        let size = words.next()?;
        Ok(Self { round, size })
    }
}

impl fmt::Display for Order {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { round, size } = self;
        let (partition, key) = (round.key_partition(), round.key());
        let value = self.value().unwrap_or_else(|| "-".to_owned());
        let end = if round.aborts() { "abort" } else { "commit" };
        let Round { writer, number } = round;
        write!(
            f,
            "{writer} {number} {size} {partition} {key} {value} {end}"
        )
    }
}

/// The line about a worker's step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Handled(pub(super) Step, pub(super) Job);

impl fmt::Display for Handled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (word, job) = (format!("{:?}", self.0).to_lowercase(), self.1);
        let (partition, offset) = (job.partition, job.offset);
        write!(f, "{word} {partition} {offset} {} {}", job.count, job.key)
    }
}

/// A line that a client printed. Rounds are given by their numbers.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Said<'a> {
    Ready,
    /// With the reason of a failure.
    Answer(u64, usize, Outcome, Option<&'a str>),
    End(u64, End),
    Assigned(u32, usize),
    Read(u32, Run),
    Stored(usize, u64),
    Handled(Step, Job),
    Ended(&'a str),
}

impl<'a> Said<'a> {
    pub(super) fn parse(line: &'a str) -> Result<Self> {
        let mut words = Words(line);
        Ok(match words.word() {
            "ready" => Self::Ready,
            "acked" => {
                let (round, slot) = (words.next()?, words.up_to(TABLE)?);
                let offsets = words.next().ok().zip(words.next().ok());
                Self::Answer(round, slot, Outcome::Acked(offsets), None)
            }
            word @ ("failed" | "refused") => {
                let outcome = match word {
                    "failed" => Outcome::Unknown,
                    _ => Outcome::Refused,
                };
                Self::Answer(words.next()?, words.up_to(TABLE)?, outcome, Some(words.0))
            }
            "committed" => Self::End(words.next()?, End::Committed),
            "aborted" => Self::End(words.next()?, End::Aborted),
            "assigned" => Self::Assigned(words.next()?, words.up_to(PARTITIONS - 1)?),
            "read" => {
                let (member, partition) = (words.next()?, words.next()?);
                let run = Run::parse(partition, words.next()?, words.next()?, words.0.as_bytes());
                Self::Read(member, run.context("no writer sends that value there")?)
            }
            "stored" => Self::Stored(words.up_to(PARTITIONS - 1)?, words.next()?),
            "taken" => Self::Handled(Step::Taken, words.job()?),
            "accepting" => Self::Handled(Step::Accepting, words.job()?),
            "accepted" => Self::Handled(Step::Accepted, words.job()?),
            "ended" => Self::Ended(words.0),
            word => bail!("no line begins with {word:?}"),
        })
    }
}

/// The rest of a line.
struct Words<'a>(&'a str);

impl<'a> Words<'a> {
    fn word(&mut self) -> &'a str {
        let word;
        (word, self.0) = self.0.split_once(' ').unwrap_or((self.0, ""));
        word
    }

    fn next<T: FromStr>(&mut self) -> Result<T> {
        let word = self.word();
        let number = word.parse().ok();
        number.with_context(|| format!("{word:?} is not a number"))
    }

    fn up_to(&mut self, most: usize) -> Result<usize> {
        let number = self.next()?;
        ensure!(number <= most, "there is no partition {number}");
        Ok(number)
    }

    fn job(&mut self) -> Result<Job> {
        Ok(Job {
            partition: self.up_to(PARTITIONS - 1)?,
            offset: self.next()?,
            count: self.next()?,
            key: self.next()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_order_says_all_that_a_writer_needs() {
        let round = Round {
            writer: 2,
            number: 38,
        };
        let order = Order { round, size: 50 };
        assert_eq!(order.to_string(), "2 38 50 2 2-8 - abort");
        assert_eq!(Order::parse(&order.to_string()).unwrap(), order);
    }

    #[test]
    fn an_acknowledgement_counts_without_its_offsets() {
        let acked = |offsets| Said::Answer(4, 1, Outcome::Acked(offsets), None);
        assert_eq!(Said::parse("acked 4 1 7 9").unwrap(), acked(Some((7, 9))));
        assert_eq!(Said::parse("acked 4 1 -1 9").unwrap(), acked(None));
    }

    #[test]
    fn each_step_of_a_worker_is_read_as_it_is_printed() {
        let job = Job {
            partition: 1,
            offset: 20,
            count: 3,
            key: 4,
        };
        for step in [Step::Taken, Step::Accepting, Step::Accepted] {
            let line = Handled(step, job).to_string();
            assert_eq!(Said::parse(&line).unwrap(), Said::Handled(step, job));
        }
    }

    #[test]
    fn a_record_of_another_partition_is_refused() {
        let error = Said::parse("read 0 1 20 5 2 38 3 0").unwrap_err();
        assert_eq!(error.to_string(), "no writer sends that value there");
    }
}
