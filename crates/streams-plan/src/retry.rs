//! What a replay and an app tell each other about a record that gets another try.
//!
//! A *destination* is where an event first has a lasting effect: an output topic, or an input of a
//! stateful operator. A dead letter names the destinations that have missed its record, and the
//! plan says what a retried record would do at each. Both sides decide with [`assess`]: the replay
//! so that it can report at once, and the app because its program may have changed since.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

/// The destinations of one input, by names such as `topic totals` or `operator count`.
pub type Destinations = BTreeMap<String, Destination>;

/// The header [`REPLAYED`](crate::headers::REPLAYED) of a record in a retry topic, as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retry {
    /// The offset of its dead letter.
    pub letter: u64,
    /// Its offset in the input.
    pub offset: u64,
    /// The destinations that have missed it. `None` stands for all, because the dead letter is from
    /// a library that did not name them.
    pub missed: Option<BTreeSet<String>>,
    /// For a row: by topic and partition, the offsets before which its key has no newer record.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub checked: BTreeMap<String, Vec<u64>>,
}

/// What a retried record does at a destination and after it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Destination {
    /// If the record becomes the row of its key, the inputs whose records become the same rows.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub row_inputs: BTreeSet<String>,
    /// It reaches a window, a join of streams or a pattern, and is late if that has closed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_timed: bool,
    /// Why no record can be retried here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusal: Option<Refusal>,
}

/// Where a repartition topic stands among the stateless operators, which have only kinds and no
/// names. A new branch can make the planner put the topic on the other side of such an operator.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// By kind, the number of operators that lead to the topic.
    pub before: BTreeMap<String, usize>,
    /// The same for all others. Letters of release 0.1 do not have them.
    #[serde(default)]
    pub others: Option<BTreeMap<String, usize>>,
}

impl Placement {
    /// Whether an operator may have changed sides, so that a record would pass it twice or never.
    pub fn conflicts_with(&self, next: &Self) -> bool {
        self.before.keys().chain(next.before.keys()).any(|kind| {
            let before = self.before.get(kind).cmp(&next.before.get(kind));
            let mut others = self.others.iter().zip(&next.others);
            before.is_ne() && others.all(|(own, next)| next.get(kind).cmp(&own.get(kind)) == before)
        })
    }
}

/// Why an app cannot retry a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Refusal {
    /// It would become a row, and no input shows whether that row is the newest.
    ComputedKey,
    /// It would change the result of a window, join or pattern, which becomes a row.
    TimedResult,
    /// The destination is gone, or lies behind a stateful operator now.
    Rerouted,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ComputedKey => {
                "the record could overwrite newer rows, because the app keeps the last value by a \
                 key that it computes"
            }
            Self::TimedResult => {
                "an old result of a window, join or pattern could overwrite a newer row"
            }
            Self::Rerouted => {
                "the output or operator that has missed the record is gone from the program, or \
                 comes after another stateful operator now"
            }
        })
    }
}

/// What a record does if it goes to those destinations of its input that have `missed` it. Those
/// that the program no longer has do not matter, as long as one is left.
pub fn assess(
    destinations: &Destinations,
    missed: Option<&BTreeSet<String>>,
) -> Result<Destination, Refusal> {
    let mut all = Destination::default();
    let mut has_any = missed.is_none_or(BTreeSet::is_empty);
    for (name, destination) in destinations {
        let is_missed = match missed {
            Some(missed) => missed.contains(name),
            None => destination.refusal != Some(Refusal::Rerouted),
        };
        if !is_missed {
            continue;
        }
        if let Some(refusal) = destination.refusal {
            return Err(refusal);
        }
        has_any = true;
        all.is_timed |= destination.is_timed;
        all.row_inputs.extend(destination.row_inputs.clone());
    }
    if has_any {
        Ok(all)
    } else {
        Err(Refusal::Rerouted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assess_for(missed: Option<&[&str]>) -> Result<Destination, Refusal> {
        let table = Destination {
            row_inputs: BTreeSet::from(["in".to_owned()]),
            ..Destination::default()
        };
        let indirect = Destination {
            refusal: Some(Refusal::Rerouted),
            ..Destination::default()
        };
        let destinations = Destinations::from([
            ("topic log".to_owned(), Destination::default()),
            ("topic table".to_owned(), table),
            ("topic totals".to_owned(), indirect),
        ]);
        let missed = missed.map(|names| names.iter().map(ToString::to_string).collect());
        assess(&destinations, missed.as_ref())
    }

    #[test]
    fn only_the_destinations_that_have_missed_a_record_restrict_it() {
        let is_row = |missed| !assess_for(missed).unwrap().row_inputs.is_empty();
        assert!(!is_row(Some(&["topic log", "topic removed"])));
        assert!(is_row(Some(&["topic log", "topic table"])));
        assert!(is_row(None));
    }

    #[test]
    fn an_operator_that_changes_sides_is_a_conflict_and_a_new_one_is_not() {
        let maps = |count| BTreeMap::from([("map".to_owned(), count)]);
        let placement = |before, others: Option<usize>| Placement {
            before: maps(before),
            others: others.map(maps),
        };
        let next = placement(2, Some(1));
        assert!(placement(1, Some(2)).conflicts_with(&next));
        assert!(!placement(1, Some(1)).conflicts_with(&next));
        assert!(placement(1, None).conflicts_with(&next));
        assert!(!placement(2, None).conflicts_with(&next));
    }

    #[test]
    fn a_record_is_refused_if_it_cannot_reach_what_has_missed_it() {
        for missed in [&["topic removed"][..], &["topic log", "topic totals"]] {
            assert_eq!(assess_for(Some(missed)), Err(Refusal::Rerouted));
        }
    }
}
