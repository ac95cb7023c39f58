//! Why a dead record does not go back, and how the user is told.

use std::collections::BTreeMap;

use highwater_terminal::counted;

/// The records that a note names.
const NAMED: usize = 10;

/// Why a dead record does not go back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Skip {
    /// The dead topic has only a note, or an event that the app computed.
    NoRecord,
    /// A reset or a restore has made the app read it again.
    ReadAgain,
    /// A restore has taken back a replay that has passed it, and no copy shows what that did.
    MayHaveCopy,
    /// Its partition has a later record of its key.
    Replaced,
    /// Another partition has a record of its key.
    KeyElsewhere,
    /// Another input has lost records that may be newer.
    ExpiredElsewhere,
    /// Its partition does not have it any more.
    Gone,
    /// Its input does not have the same record at the offset that it names.
    Unverified,
    ComputedKey,
    TimedResult,
    /// It has passed a `deduplicate` before it failed.
    Duplicate,
    /// It has caused a panic, and a sink or an operator with state may have kept it.
    Kept,
    /// Its topic belongs to an app that would not understand it.
    Closed,
    /// Its topic does not take it. A later replay tries it again if it `is_kept`.
    Refused {
        by: Obstacle,
        is_kept: bool,
    },
}

/// Why a topic does not take a record. The user can change each of these.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Obstacle {
    NoPartition,
    /// The plan does not show what its records would overwrite.
    NotRead,
    /// A record of a moved topic would pass a step twice, or miss one.
    OtherWay,
    NoKey,
    TooLarge,
    TooOld,
}

impl From<Obstacle> for Skip {
    fn from(by: Obstacle) -> Self {
        Self::Refused { by, is_kept: true }
    }
}

impl Skip {
    fn explain(self, app: &str) -> String {
        let reset = format!("process all input again: highwater app reset {app} --to earliest");
        let by_hand =
            format!("produce again what is still current (see: highwater app dead {app})");
        match self {
            Self::NoRecord => "the dead topic has no copy of an input record".to_owned(),
            Self::ReadAgain => "a reset or a restore has made the app read it again".to_owned(),
            Self::MayHaveCopy => format!(
                "an earlier replay has sent or skipped it, and the input does not show which; if \
                 it was skipped, {by_hand}"
            ),
            Self::Replaced => "the key has a newer record".to_owned(),
            Self::KeyElsewhere => format!(
                "another partition or input has a record of the key, which may be newer; {by_hand}"
            ),
            Self::ExpiredElsewhere => format!(
                "another input does not reach back to that time, so it may have had a newer \
                 record of the key; {by_hand}"
            ),
            Self::Gone => format!(
                "the input no longer has the record, so it does not show whether the key has a \
                 newer one; {by_hand}"
            ),
            Self::Unverified => "the input does not have the same record there".to_owned(),
            Self::ComputedKey => format!(
                "that could overwrite newer rows, because the app keeps the last value by a key \
                 that it computes; {by_hand}, or {reset}"
            ),
            Self::TimedResult => format!(
                "a partial result of a window, join or pattern could overwrite a complete one; \
                 {reset}"
            ),
            Self::Duplicate => format!(
                "the step that failed is behind `deduplicate`, which would drop the record now; \
                 {reset}"
            ),
            Self::Kept => format!(
                "an earlier operator or another branch may have kept the record, and would count \
                 or write it twice; {reset}"
            ),
            Self::Closed => format!(
                "the topic belongs to another app, or holds events of another type by now; {reset}"
            ),
            Self::Refused { by, is_kept } => {
                let why = match by {
                    Obstacle::NoPartition => "the topic or its partition does not exist",
                    Obstacle::NotRead => "the program that ran last does not read the topic",
                    Obstacle::OtherWay => {
                        "the record would pass a step twice or never, because the program that \
                         ran last has it on another side of the moved topic"
                    }
                    Obstacle::NoKey => "the topic is compacted and takes no record without a key",
                    Obstacle::TooLarge => {
                        "larger than the topic's max.message.bytes, even compressed"
                    }
                    Obstacle::TooOld => "older than the topic's message.timestamp.before.max.ms",
                };
                match is_kept {
                    true => format!("{why}; the next replay tries again"),
                    false => format!("{why}, and too many wait for the next replay; {by_hand}"),
                }
            }
        }
    }
}

/// The skipped records: for each cause their number, and the places of the first.
#[derive(Debug, Default)]
pub(super) struct Skipped(BTreeMap<Skip, (u64, Vec<String>)>);

impl Skipped {
    pub(super) fn add(&mut self, skip: Skip, place: String) {
        let (count, places) = self.0.entry(skip).or_default();
        *count += 1;
        if places.len() < NAMED {
            places.push(place);
        }
    }

    /// One line for each cause.
    pub(super) fn notes(&self, app: &str) -> impl Iterator<Item = String> {
        self.0.iter().map(move |(skip, (count, places))| {
            let more = match count - places.len() as u64 {
                0 => String::new(),
                more => format!(" and {more} more"),
            };
            let (records, places) = (counted(*count, "record"), places.join(", "));
            format!("skipped {records} ({places}{more}): {}", skip.explain(app))
        })
    }
}
