//! The events of a history, and how a seed chooses them.

use super::site::Outcome;

/// A cluster, by whether the clients use it at that time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Active,
    Standby,
}

/// `import` with `--from`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Import {
    pub(crate) resume: bool,
    pub(crate) finish: bool,
    pub(crate) renumber: bool,
    /// It is killed after so many writes.
    pub(crate) cut: Option<u32>,
}

/// Numbers of partitions wrap around.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    /// A partition gets so many records.
    Produce(Role, usize, u32),
    /// The same in a transaction.
    Transact(Role, usize, u32, Outcome),
    /// The open transactions end.
    Decide(Role, Outcome),
    /// A group reads at most so many records of a partition, and commits.
    Read(&'static str, usize, usize),
    /// The same in the standby, where it does not count as read.
    Drill(&'static str, usize, usize),
    /// A partition keeps so many offsets.
    Trim(Role, usize, u64),
    AddPartition,
    /// A copy into this cluster. If it finishes with 0, the clients go there.
    Copy(Role, Import),
    /// `import --finish` in the standby, perhaps killed after so many writes. Otherwise the
    /// clients go there.
    FailOver(Option<u32>),
    /// `import --follow` starts in the standby, in place of any other.
    Follow,
    /// It runs for so many milliseconds. During other steps it is paused.
    Wait(u64),
    /// The active cluster's topic is deleted and created again.
    Recreate,
    /// The standby's topic is deleted, with its checkpoints or without.
    Delete(bool),
    BackUp(Role),
    Restore(Role),
    /// A partition loses so many batches, and uses their offsets again. Its checkpoints stay.
    LoseTail(Role, usize, usize),
    /// The same, but it skips their offsets, as Highwater does.
    Recover(Role, usize, usize),
}

impl Step {
    /// Whether it may leave the clusters so that a copy must start over.
    pub(crate) fn is_damage(self) -> bool {
        matches!(
            self,
            Self::Recreate
                | Self::Delete(_)
                | Self::Restore(_)
                | Self::LoseTail(..)
                | Self::Recover(..)
        )
    }
}

/// SplitMix64, so that a seed means the same history with any version of any library.
struct Dice(u64);

impl Dice {
    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        usize::try_from((mixed ^ (mixed >> 31)) % limit as u64).unwrap()
    }

    fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }
}

/// Whether each of the two clusters is Highwater, or else Kafka.
pub(crate) fn kinds(seed: u64) -> [bool; 2] {
    match seed % 4 {
        0 => [false, true],
        1 => [false, false],
        _ => [true, true],
    }
}

/// Lost records are recognized only while both sides hold the last copies. So a history has either
/// trims or losses.
pub(crate) fn history(seed: u64) -> Vec<Step> {
    use Outcome::{Aborted, Committed, Open};
    use Role::{Active, Standby};
    let dice = &mut Dice(seed);
    let has_losses = dice.one_in(3);
    let has_deletions = dice.one_in(5);
    let renumbers = dice.one_in(3);
    let skips = kinds(seed) == [true, true] && !dice.one_in(3);
    let length = 15 + dice.below(16);
    let mut steps = Vec::new();
    while steps.len() < length {
        let (side, count) = (dice.pick(&[Active, Standby]), dice.pick(&[1, 1, 2, 4]));
        let partition = dice.pick(&[0, 0, 0, 1, 1, 2]);
        let writer = if dice.one_in(15) { Standby } else { Active };
        let import = Import {
            resume: dice.one_in(8),
            finish: false,
            renumber: renumbers && dice.one_in(2),
            cut: dice.one_in(4).then(|| dice.pick(&[0, 1, 2, 3, 4, 6, 9])),
        };
        let finish = Import {
            finish: true,
            ..import
        };
        steps.push(match dice.below(42) {
            0..7 => Step::Produce(writer, partition, count),
            7..10 => {
                let outcome = dice.pick(&[Committed, Aborted, Aborted, Open]);
                Step::Transact(writer, partition, count, outcome)
            }
            10 => Step::Decide(side, dice.pick(&[Committed, Aborted])),
            11..16 => Step::Read(dice.pick(&["a", "b"]), partition, dice.pick(&[0, 1, 2, 99])),
            16..21 => Step::Copy(Standby, import),
            21..24 => Step::Copy(Standby, finish),
            24 => Step::Copy(Active, import),
            25..29 => Step::FailOver(dice.one_in(8).then(|| dice.pick(&[0, 1, 2, 4]))),
            29 => Step::AddPartition,
            30 => Step::Follow,
            31..34 => Step::Wait(dice.pick(&[2, 25])),
            34 if has_deletions => Step::Recreate,
            35 if has_deletions => Step::Delete(dice.one_in(2)),
            36..40 if has_losses && skips => Step::Recover(side, partition, dice.below(3)),
            36 if has_losses => Step::BackUp(side),
            37 if has_losses => Step::Restore(side),
            38 | 39 if has_losses => Step::LoseTail(side, partition, 1 + dice.below(3)),
            36..40 => Step::Trim(side, partition, dice.pick(&[0, 1, 3])),
            40.. if !has_losses => Step::Drill(dice.pick(&["a", "b"]), partition, 99),
            _ => continue,
        });
    }
    steps
}
