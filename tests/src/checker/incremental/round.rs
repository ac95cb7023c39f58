//! The unit of a writer's work.

/// Partitions of the topic that all write to.
pub const PARTITIONS: usize = 6;
/// The number that stands for the compacted topic, beside those of the partitions.
pub const TABLE: usize = PARTITIONS;
/// Partitions of the compacted topic.
pub const TABLE_PARTITIONS: u64 = 3;

/// The same number of records for each partition, and one record for the compacted topic. A
/// transactional writer sends it as one transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Round {
    /// The writer's number.
    pub writer: u32,
    /// Counts the writer's rounds from 0.
    pub number: u64,
}

impl Round {
    /// Its key in the compacted topic. No two writers share a key.
    pub fn key(self) -> String {
        format!("{}-{}", self.writer, self.key_number())
    }

    /// The partition of its key.
    pub fn key_partition(self) -> u64 {
        self.key_number() % TABLE_PARTITIONS
    }

    /// Nine keys change all the time. A hundred keep their values through many cleanings.
    fn key_number(self) -> u64 {
        match self.number % 10 {
            0 => self.number % 1_000,
            hot => hot,
        }
    }

    /// Whether it writes a tombstone.
    pub fn deletes(self) -> bool {
        self.number % 11 == 5
    }

    /// Whether a transactional writer aborts it on purpose.
    pub fn aborts(self) -> bool {
        self.number % 7 == 3
    }
}
