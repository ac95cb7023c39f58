//! Counts of records, which are differences of offsets and so not always exact.

use highwater_client::{Losses, PartitionDescription, lag};
use serde::Serialize;

/// How a count of records relates to the true number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Accuracy {
    /// Neither of the others applies.
    #[default]
    Exact,
    /// Compaction has removed records between the offsets.
    AtMost,
    /// The offsets of some partitions are not known.
    AtLeast,
    /// Both.
    Rough,
}

impl Accuracy {
    /// Whether there is nothing to say about the count.
    #[must_use]
    pub fn is_exact(&self) -> bool {
        *self == Self::Exact
    }

    /// That of a sum of counts.
    #[must_use]
    pub fn of_sum(parts: impl IntoIterator<Item = Self>) -> Self {
        let mut inexact = parts.into_iter().filter(|part| !part.is_exact());
        match inexact.next() {
            None => Self::Exact,
            Some(first) if inexact.all(|other| other == first) => first,
            Some(_) => Self::Rough,
        }
    }

    /// The count in words, such as `at most 12`.
    #[must_use]
    pub fn show(self, count: u64) -> String {
        match self {
            Self::Exact => count.to_string(),
            Self::AtMost => format!("at most {count}"),
            Self::AtLeast => format!("at least {count}"),
            Self::Rough => format!("about {count}"),
        }
    }
}

/// The offsets of a partition that a group can lag behind.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Held {
    pub(crate) start: u64,
    pub(crate) end: u64,
    /// Compaction has removed records below this offset only.
    pub(crate) clean_offset: u64,
    pub(crate) losses: Losses,
}

impl Held {
    /// `None` unless the partition's leader has told its offsets.
    pub(crate) fn of(partition: &PartitionDescription) -> Option<Self> {
        (partition.leader.is_some() && partition.error.is_none()).then(|| Self {
            start: partition.start.0,
            end: partition.end_of_records().0,
            clean_offset: partition.compaction().map_or(0, |it| it.clean_offset.0),
            losses: partition.losses.clone(),
        })
    }

    pub(crate) fn lag(&self, committed: Option<u64>) -> u64 {
        lag::records(committed, self.start..self.end, &self.losses)
    }

    /// That of a lag, or without a commit of the records that it holds.
    pub(crate) fn accuracy(held: Option<&Self>, committed: Option<u64>) -> Accuracy {
        let Some(held) = held else {
            return Accuracy::AtLeast;
        };
        let unread = lag::unread(committed, held.start..held.end);
        match !unread.is_empty() && unread.start < held.clean_offset {
            true => Accuracy::AtMost,
            false => Accuracy::Exact,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Accuracy::{AtLeast, AtMost, Exact, Rough};
    use super::*;

    #[test]
    fn a_lag_is_an_upper_bound_while_it_reaches_into_the_compacted_part() {
        let held = Held {
            start: 0,
            end: 20,
            clean_offset: 10,
            ..Held::default()
        };
        let of = |committed| Held::accuracy(Some(&held), committed);
        assert_eq!(
            [of(None), of(Some(9)), of(Some(10))],
            [AtMost, AtMost, Exact]
        );
        assert_eq!(Held::accuracy(None, Some(3)), AtLeast);
        assert_eq!(Accuracy::of_sum([Exact, AtMost, AtMost]), AtMost);
        assert_eq!(Accuracy::of_sum([AtLeast, Exact, AtMost]), Rough);
    }
}
