//! What all parts of a running mirror share.

use std::cell::Cell;

use crate::retry::Retry;
use crate::{Cluster, Error, Event, Options};

pub(crate) struct Context<'a> {
    pub(crate) source: &'a dyn Cluster,
    pub(crate) target: &'a dyn Cluster,
    pub(crate) options: Options,
    /// Whether a partition that this run begins to copy keeps its offsets.
    pub(crate) keeps_offsets: Cell<bool>,
    pub(crate) retry: Retry<'a>,
    pub(crate) report: &'a dyn Fn(Event),
}

impl Context<'_> {
    pub(crate) fn note(&self, note: String) {
        (self.report)(Event::Note(note));
    }

    pub(crate) fn fail(&self, subject: String, error: Error) {
        (self.report)(Event::Failed { subject, error });
    }
}
