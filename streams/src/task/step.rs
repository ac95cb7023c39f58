//! The definition of a step.

use std::time::Duration;

use super::{HeldEvents, Pass};
use crate::error::Result;
use crate::state::{Persist, Store, Upgrade};
use crate::topology::PlannedStep;

pub(crate) trait Step: Send + 'static {
    /// Handles the events of a chunk, then the timers that the new watermark makes due.
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()>;

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        Vec::new()
    }

    fn sorter(&mut self) -> Option<&mut dyn HeldEvents> {
        None
    }

    /// An estimate of what it holds for the next commit outside its caches.
    fn held_bytes(&self) -> usize {
        0
    }

    /// The most results or entries that it may make of one event.
    fn fan_out(&self) -> usize {
        1
    }
}

/// What a step is opened with.
pub(crate) struct Setup<'a> {
    pub(crate) name: &'a str,
    pub(crate) upgrades: &'a [Upgrade],
    pub(crate) time_to_live: Option<Duration>,
    /// A tool has set the offsets of the task, so its time begins again.
    pub(crate) restarts_time: bool,
    pub(crate) in_time_order: bool,
    /// Its events reach a later step with state in the same stage.
    pub(crate) feeds_state: bool,
    pub(crate) store: &'a Store,
}

impl<'a> Setup<'a> {
    pub(crate) fn new(step: &'a PlannedStep, store: &'a Store) -> Self {
        Self {
            name: &step.node.name,
            upgrades: &step.node.upgrades,
            time_to_live: step.node.time_to_live,
            restarts_time: false,
            in_time_order: step.node.in_time_order,
            feeds_state: step.needs.state,
            store,
        }
    }
}

/// Why the steps run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Occasion {
    Chunk,
    /// A commit follows.
    Commit(Announce),
}

/// Whether a commit writes the marks that have changed to the repartition topics.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Announce {
    Nothing,
    Changes,
}

/// Whether a step has futures running.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Jobs {
    None,
    Some,
    /// The task must read no more until some are done.
    Enough,
}
