//! Why a dead letter is not replayed, and how the user is told.

use std::collections::BTreeMap;

use highwater_streams_plan::retry::Refusal;
use highwater_terminal::counted;

/// The records that a note names.
const NAMED: usize = 10;

/// Why a dead letter is not replayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Skip {
    /// The dead topic has only a note, or an event that the app computed.
    NoRecord,
    /// A reset or a restore has made the app read it again.
    ReadAgain,
    /// A replay of release 0.1 may have appended it to its input.
    MayHaveCopy,
    /// Its partition has a later record of its key.
    Replaced,
    /// Another partition has a record of its key.
    KeyElsewhere,
    /// Another input has lost records that may be newer.
    ExpiredElsewhere,
    /// It is a row that its partition does not have any more.
    Gone,
    /// Its input does not have the same record at the offset that it names.
    Unverified,
    /// It cannot reach what has missed it without being processed twice somewhere.
    PartlyProcessed,
    Refused(Refusal),
    /// The app does not read its topic or its partition.
    NotRead,
    /// It is of a repartition topic, and an operator is on the other side of that topic now.
    OtherSide,
    /// The name of its retry topic would be too long.
    NameTooLong,
}

impl Skip {
    /// Whether another version of the program could take the record.
    pub(super) fn may_pass(self) -> bool {
        matches!(
            self,
            Self::NotRead | Self::OtherSide | Self::Refused(Refusal::Rerouted)
        )
    }

    fn explain(self, app: &str, is_kept: bool) -> String {
        let reset = format!("process all input again: highwater app reset {app} --to earliest");
        let by_hand =
            format!("produce again what is still current (see: highwater app dead {app})");
        let next_step = if is_kept {
            "the next replay tries again"
        } else {
            &format!("{by_hand}, or {reset}")
        };
        match self {
            Self::NoRecord => "the dead topic has no copy of an input record".to_owned(),
            Self::ReadAgain => "a reset or a restore has made the app read it again".to_owned(),
            Self::MayHaveCopy => format!(
                "a replay of release 0.1 has appended it to its input or skipped it; if it was \
                 skipped, {by_hand}"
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
            Self::PartlyProcessed => format!(
                "a stateful operator before the failure, or an output after it, has already had \
                 the record or a part of it, and would get that twice; {reset}"
            ),
            Self::Refused(refusal) => format!("{refusal}; {next_step}"),
            Self::NotRead => format!(
                "the program that ran last does not read that topic or partition; {next_step}"
            ),
            Self::OtherSide => format!(
                "the record would pass an operator twice or never, because the program that ran \
                 last has it on the other side of the repartition topic; {next_step}"
            ),
            Self::NameTooLong => {
                format!("the name of the input is too long for a retry topic; {next_step}")
            }
        }
    }
}

/// The skipped records: for each cause their number, and the places of the first. The flag says
/// whether they are kept for the next replay.
#[derive(Debug, Default)]
pub(super) struct Skipped(BTreeMap<(Skip, bool), (u64, Vec<String>)>);

impl Skipped {
    pub(super) fn add(&mut self, skip: Skip, is_kept: bool, place: String) {
        let (count, places) = self.0.entry((skip, is_kept)).or_default();
        *count += 1;
        if places.len() < NAMED {
            places.push(place);
        }
    }

    /// One line for each cause.
    pub(super) fn notes(&self, app: &str) -> impl Iterator<Item = String> {
        self.0
            .iter()
            .map(move |((skip, is_kept), (count, places))| {
                let more = match count - places.len() as u64 {
                    0 => String::new(),
                    more => format!(" and {more} more"),
                };
                let records = counted(*count, "record");
                let why = skip.explain(app, *is_kept);
                format!("skipped {records} ({}{more}): {why}", places.join(", "))
            })
    }
}
