//! Why an app ends.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;

use crate::Time;

/// The error of a codec or a key.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

/// Why an app did not start or has ended. Nothing that was committed is lost.
///
/// A running app retries temporary failures itself, so each of these needs a change before another
/// start. `Debug` prints the message, because that is what `main` shows.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The program describes something that cannot run.
    #[error("the app cannot run: {0}")]
    Invalid(String),

    /// The program or its topics do not fit what the app has stored.
    #[error(
        "the app does not fit its stored state: {0}. To discard the state and begin again, run \
         `highwater app reset`"
    )]
    Incompatible(String),

    /// The app's state may be wrong. No instance starts until one of the named commands has run.
    #[error(
        "the app is halted because {cause}. For correct results, run `highwater app reset {app} \
         --to earliest` or `highwater app restore {app} FILE`. To go on with the state as it is, \
         run `highwater app resume {app}`"
    )]
    Halted {
        /// The app's name.
        app: String,
        /// Why the state may be wrong.
        cause: String,
    },

    /// The brokers refused a request, or could not be reached at the start.
    #[error(transparent)]
    Client(Box<highwater_client::Error>),

    /// A record could not be processed, and the app is set to stop at such records.
    #[error(
        "the record at offset {offset} of {topic}/{partition} cannot be processed: {cause}. \
         Correct the program, or set such records aside with `OnUnreadable::Dead`"
    )]
    Poison {
        /// The record's topic.
        topic: String,
        /// Its partition.
        partition: u32,
        /// Its offset.
        offset: u64,
        /// What failed.
        cause: String,
    },

    /// So many records fail that the program is probably wrong.
    #[error(
        "too many of the 1,000 records up to offset {offset} of {topic}/{partition} cannot be \
         processed; the last: {cause}. Check the topic's codec and its key and value types. If \
         the records are at fault, raise `App::max_dead_per_thousand`"
    )]
    MostlyPoison {
        /// The topic.
        topic: String,
        /// The partition.
        partition: u32,
        /// The offset of the last failed record.
        offset: u64,
        /// Why that one failed.
        cause: String,
    },

    /// An operator failed in a way that skipping a record does not repair, as on a window's result.
    #[error("operator `{step}` failed: {cause}. Correct the program and start it again")]
    Step {
        /// The operator's name.
        step: String,
        /// What failed.
        cause: String,
    },

    /// An event belongs to a result that an earlier [`App::run_to_end`](crate::App::run_to_end) has
    /// given as final.
    #[error(
        "operator `{operator}` has got an event of {time}, but an earlier `run_to_end` has closed \
         its results up to {closed_until}. A job that runs again must use `App::catch_up`, which \
         leaves results open. To compute them again, run `highwater app reset` or restore a \
         savepoint. To go on and treat such events as late, set `App::allow_late_after_end`"
    )]
    Closed {
        /// The operator's name.
        operator: String,
        /// The event's time.
        time: Time,
        /// Events before this time are refused.
        closed_until: Time,
    },

    /// A record is not in the partition that murmur2 gives for its key.
    #[error(
        "the record at offset {offset} of {topic}/{partition} is not in the partition that murmur2 \
         gives for its key, so joins and counts by key would be wrong. `Topic::repartition` moves \
         such records"
    )]
    Misplaced {
        /// The topic.
        topic: String,
        /// The partition.
        partition: u32,
        /// The record's offset.
        offset: u64,
    },

    /// Records were deleted before the app read them.
    #[error(
        "{missing} records of {topic}/{partition} were deleted before the app read them. To go on \
         without them, move that partition to its first offset with `highwater group seek APP \
         --to-file FILE`"
    )]
    Gap {
        /// The topic.
        topic: String,
        /// The partition.
        partition: u32,
        /// The number of offsets that are gone.
        missing: u64,
    },

    /// A batch of records is damaged.
    #[error("{topic} holds a corrupt batch: {source}. Check the topic with `highwater consume`")]
    BadBatch {
        /// The topic.
        topic: String,
        /// What is wrong, and where.
        source: Box<highwater_proto::batch::BadBatch>,
    },

    /// The state folder cannot be used.
    #[error("the state folder {} cannot be used: {problem}", folder.display())]
    Store {
        /// The folder.
        folder: PathBuf,
        /// What failed, and what to do.
        problem: String,
        /// Whether its content is damaged. The app then rebuilds it once from the changelog.
        is_damaged: bool,
    },
}

impl Error {
    pub(crate) fn step(step: &str, cause: impl ToString) -> Self {
        Self::Step {
            step: step.to_owned(),
            cause: cause.to_string(),
        }
    }

    pub(crate) fn bad_batch(topic: &str, source: highwater_proto::batch::BadBatch) -> Self {
        Self::BadBatch {
            topic: topic.to_owned(),
            source: Box::new(source),
        }
    }
}

impl From<highwater_client::Error> for Error {
    fn from(error: highwater_client::Error) -> Self {
        Self::Client(Box::new(error))
    }
}

impl std::fmt::Debug for Error {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(self, f)
    }
}

/// Runs user code and turns a panic into its message. The caller discards what it may have changed.
#[inline]
pub(crate) fn catch_panic<T>(call: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(call)).map_err(|panic| describe(&*panic))
}

#[cold]
pub(crate) fn describe(panic: &(dyn Any + Send)) -> String {
    let owned = panic.downcast_ref::<String>().map(String::as_str);
    let message = owned.or_else(|| panic.downcast_ref::<&str>().copied());
    format!("panicked: {}", message.unwrap_or("without a message"))
}
