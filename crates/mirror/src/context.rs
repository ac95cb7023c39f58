//! What all parts of a running mirror share.

use std::cell::Cell;
use std::time::{Duration, Instant};

use crate::retry::Retry;
use crate::{Cluster, Error, Event, Options};

/// Longer than the pause between two fetches of an idle partition, and shorter than a restore.
const SILENCE: Duration = Duration::from_secs(2);

pub(crate) struct Context<'a> {
    pub(crate) source: &'a dyn Cluster,
    pub(crate) target: &'a dyn Cluster,
    pub(crate) options: Options,
    /// Whether a partition that this run begins to copy keeps its offsets.
    pub(crate) keeps_offsets: Cell<bool>,
    /// When the source last answered a fetch, and when it last did so after a silence.
    pub(crate) answered_at: Cell<Instant>,
    pub(crate) returned_at: Cell<Instant>,
    pub(crate) retry: Retry<'a>,
    pub(crate) report: &'a dyn Fn(Event),
}

impl Context<'_> {
    /// Records that the source has answered a fetch. Not every outage shows as an error: clients
    /// repeat requests, and this process may have been paused.
    pub(crate) fn source_has_answered(&self) {
        let now = Instant::now();
        if now - self.answered_at.replace(now) > SILENCE.min(self.options.interval) {
            self.returned_at.set(now);
        }
    }

    pub(crate) fn note(&self, note: String) {
        (self.report)(Event::Note(note));
    }

    pub(crate) fn fail(&self, subject: String, error: Error) {
        (self.report)(Event::Failed { subject, error });
    }
}
