//! The actions that the producer's core asks its task to perform.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use highwater_proto::TopicId;
use highwater_proto::batch::{BatchBuilder, ProducerStamp};

use super::outcome::{Outcome, Stored};
use super::pipeline::ConnectionId;
use crate::Error;

/// The body of a batch to send.
#[derive(Debug)]
pub(crate) enum Body {
    /// To be encoded and stamped; the bytes go to [`super::core::Core::encoded`].
    Gathered(BatchBuilder, Option<ProducerStamp>),
    /// To be sent as it is.
    Encoded(Bytes),
    /// Needs a new stamp; the bytes go to [`super::core::Core::encoded`].
    Restamp(Bytes, ProducerStamp),
}

/// A batch to send now.
#[derive(Debug)]
pub(crate) struct Send {
    pub(crate) connection: ConnectionId,
    pub(crate) correlation: u64,
    pub(crate) topic: Arc<str>,
    pub(crate) topic_id: TopicId,
    pub(crate) partition: u32,
    pub(crate) body: Body,
}

/// The slots of finished batches. Resolving them wakes their waiters, so it happens after the core
/// is unlocked.
#[derive(Debug, Default)]
#[must_use]
pub(crate) struct Resolutions(Vec<(Arc<Outcome>, u32, Result<Stored, Error>)>);

impl Resolutions {
    pub(crate) fn resolve(self) {
        for (outcome, _, result) in self.0 {
            outcome.resolve(result);
        }
    }

    /// How many records are acknowledged, and how many have failed.
    pub(crate) fn records(&self) -> (u64, u64) {
        let count = |is_ok| {
            let batches = self
                .0
                .iter()
                .filter(|(_, _, result)| result.is_ok() == is_ok);
            batches.map(|(_, records, _)| u64::from(*records)).sum()
        };
        (count(true), count(false))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn add(
        &mut self,
        outcome: Arc<Outcome>,
        records: u32,
        result: Result<Stored, Error>,
    ) {
        self.0.push((outcome, records, result));
    }

    pub(crate) fn extend(&mut self, more: Self) {
        self.0.extend(more.0);
    }
}

/// What to do now.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    pub(crate) sends: Vec<Send>,
    /// Connections on which an answer is overdue.
    pub(crate) hung: Vec<ConnectionId>,
    pub(crate) wants_identity: bool,
    pub(crate) wants_metadata: bool,
    /// The topics to watch from now on, when these have changed.
    pub(crate) watch: Option<Vec<String>>,
    /// When to ask again, if nothing happens before.
    pub(crate) wake_at: Option<Instant>,
    pub(crate) resolutions: Resolutions,
}

impl Plan {
    pub(super) fn wake_by(&mut self, at: Instant) {
        self.wake_at = Some(self.wake_at.map_or(at, |wake_at| wake_at.min(at)));
    }
}

/// Why a record was refused.
#[derive(Debug)]
pub(crate) enum NotAppended {
    /// The topic must be looked up first; see [`super::core::Core::learn`].
    UnknownTopic,
    /// The topic must be looked up again: it may have grown.
    UnknownPartition(u32),
    /// Wait for buffer space. `completed`: there is a batch to send.
    Full {
        completed: bool,
    },
    Failed(Box<Error>),
}
