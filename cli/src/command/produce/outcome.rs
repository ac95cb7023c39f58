//! The outcome of `produce`, and how the user can continue.

use std::cell::Cell;

use highwater_client::{Error, Reason};
use highwater_formats::{input, lines};
use highwater_terminal::counted;

use super::BATCH_BYTES_MAX;
use crate::broker_watch::Activity;
use highwater_commands::explain::explain_for_topic;
use highwater_commands::failure::Failure;

/// What has happened to the records so far. Answers are counted in the order of the input.
#[derive(Debug, Default)]
pub(super) struct Counts {
    /// Records that an earlier run has stored.
    skipped: u64,
    pub(super) sent: Cell<u64>,
    pub(super) acknowledged: Cell<u64>,
    /// Those of the acknowledged ones that follow a refused one.
    acknowledged_later: Cell<u64>,
    /// Records that were refused or not acknowledged in time.
    refused: Cell<u64>,
    /// Those of them that may be stored all the same.
    in_doubt: Cell<u64>,
    /// Whether a record has another number than its line.
    differs_from_lines: Cell<bool>,
}

impl Counts {
    pub(super) fn after(skipped: u64) -> Self {
        Self {
            skipped,
            ..Self::default()
        }
    }

    pub(super) fn count_sent(&self, line: u64) {
        add(&self.sent, true);
        if line != self.skipped + self.sent.get() {
            self.differs_from_lines.set(true);
        }
    }

    pub(super) fn count_answer<T>(&self, answer: &Result<T, Error>) {
        add(&self.acknowledged, answer.is_ok());
        add(
            &self.acknowledged_later,
            answer.is_ok() && self.refused.get() > 0,
        );
        add(&self.refused, answer.is_err());
        add(
            &self.in_doubt,
            answer.as_ref().is_err_and(|error| !error.is_definite()),
        );
    }

    pub(super) fn outstanding(&self) -> u64 {
        self.sent.get() - self.acknowledged.get() - self.refused.get()
    }

    pub(super) fn activity(&self) -> Activity {
        let outstanding = self.outstanding();
        Activity {
            done: self.acknowledged.get() + self.refused.get(),
            owed: (outstanding > 0)
                .then(|| format!("{} not acknowledged yet", counted(outstanding, "record"))),
            message: match self.sent.get() {
                0 => "checking the input".to_owned(),
                _ => format!("{} stored", counted(self.acknowledged.get(), "record")),
            },
        }
    }

    pub(super) fn where_it_stopped(&self, is_sent_whole: bool) -> String {
        let stored = self.stored();
        match self.outstanding() {
            0 if is_sent_whole => format!("interrupted: {stored}, which is the whole input"),
            0 => format!("interrupted: {stored}, the rest was not sent"),
            unknown => format!("interrupted: {stored}; the next {unknown} may or may not be"),
        }
    }

    /// The number of the last record up to which all are stored.
    fn last_stored(&self) -> u64 {
        self.skipped + self.acknowledged.get() - self.acknowledged_later.get()
    }

    fn stored(&self) -> String {
        let noun = if self.differs_from_lines.get() {
            "record"
        } else {
            "line"
        };
        match self.last_stored() {
            0 => format!("no {noun} is known to be stored"),
            1 => format!("{noun} 1 is stored"),
            last => format!("{noun}s 1 to {last} are stored"),
        }
    }

    fn how_to_continue(&self) -> String {
        let later = self.acknowledged_later.get();
        let in_doubt = self.in_doubt.get() + self.outstanding();
        if self.acknowledged.get() + in_doubt == 0 {
            return "nothing was stored".to_owned();
        }
        let again = match self.last_stored() {
            0 => "to continue, run the command again".to_owned(),
            last => format!("{}; to continue, add --skip-records {last}", self.stored()),
        };
        match later + in_doubt {
            0 => again,
            twice => format!(
                "{again}, which stores up to {} twice",
                counted(twice, "record")
            ),
        }
    }
}

fn add(count: &Cell<u64>, is_counted: bool) {
    count.set(count.get() + u64::from(is_counted));
}

/// Why the input was not sent completely.
#[derive(Debug)]
pub(super) enum Refusal {
    /// Reading the input failed.
    Input(input::Error),
    /// The record in this line was refused, or not acknowledged in time.
    Record(u64, Error),
}

impl Refusal {
    /// Number of the line; what cannot be read comes after all that was sent.
    pub(super) fn line(&self) -> u64 {
        match self {
            Self::Record(line, _) => *line,
            Self::Input(_) => u64::MAX,
        }
    }

    pub(super) fn explain(
        self,
        what: String,
        input: &str,
        topic: &str,
        counts: &Counts,
    ) -> Failure {
        let failure = match self {
            Self::Input(input::Error::Input(lines::Error::Read(error))) => {
                Failure::new(format!("cannot read {input} to its end"), error)
            }
            Self::Input(input::Error::Input(error)) => Failure::new(what, error)
                .remedy("each line becomes a record: is this a file of lines?"),
            Self::Input(input::Error::Line(line, why)) => {
                Failure::new(format!("{what}, line {line}"), why)
            }
            Self::Record(line, error) => {
                explain_record(format!("{what}, line {line}"), topic, &error)
            }
        };
        failure.remedy(counts.how_to_continue())
    }
}

fn explain_record(what: String, topic: &str, error: &Error) -> Failure {
    let (failure, most) = (explain_for_topic(what, topic, error), BATCH_BYTES_MAX >> 20);
    match error {
        _ if error.reason() == Reason::InvalidRecord && has_validation(error) => failure.remedy(
            format!("to encode JSON with a schema: --schema {topic}-value"),
        ),
        _ if error.reason() != Reason::MessageTooLarge => failure,
        Error::Record(_) => failure.remedy(format!(
            "no topic takes more than {most} MiB: split the record, or send a reference to it"
        )),
        // Keys and headers have limits of their own.
        _ if error.to_string().contains("max.message.bytes") => failure.remedy(format!(
            "allow larger ones: highwater topic alter {topic} -c max.message.bytes={most}MiB"
        )),
        _ => failure,
    }
}

/// Whether the topic's validation of schemas has refused the record.
fn has_validation(error: &Error) -> bool {
    matches!(error, Error::Api(api) | Error::Delivery { source: api, .. }
        if api.metadata.contains_key("subject"))
}
