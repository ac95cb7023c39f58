//! Segments that have left a log in memory, and that a start may still read.

use std::sync::{Arc, Weak};

use super::log::Sealed;
use super::shared::Frontier;
use crate::mutex::lock;
use crate::sync::Mutex;

/// The segments that one log has given up.
#[derive(Debug, Default)]
pub(super) struct Retired {
    /// Those that left since the last capture.
    uncaptured: Vec<Sealed>,
    omitted: Omitted,
    /// Of those whose leaving is in no journal. They live while a kept checkpoint can need them.
    unjournaled: Vec<Weak<Frontier>>,
}

/// Segments that a captured entry omits. They wait here until a checkpoint takes them, so one that
/// fails leaves them to the next.
#[derive(Clone, Debug, Default)]
pub(crate) struct Omitted(Arc<Mutex<Vec<Sealed>>>);

impl Omitted {
    pub(crate) fn take(&self) -> Vec<Sealed> {
        std::mem::take(&mut lock(&self.0))
    }
}

impl Retired {
    /// Adds segments that a record of the journal removes.
    pub(super) fn add(&mut self, segments: impl IntoIterator<Item = Sealed>) {
        self.uncaptured.extend(segments);
    }

    /// Adds segments that only a checkpoint removes. A start from an earlier one builds the log
    /// from them.
    pub(super) fn add_unjournaled(&mut self, segments: impl IntoIterator<Item = Sealed>) {
        self.unjournaled.retain(|it| it.strong_count() > 0);
        for sealed in segments {
            self.unjournaled.push(Arc::downgrade(&sealed.frontier));
            self.uncaptured.push(sealed);
        }
    }

    /// The frontiers of those segments.
    pub(super) fn unjournaled(&self) -> impl Iterator<Item = Arc<Frontier>> {
        self.unjournaled.iter().filter_map(Weak::upgrade)
    }

    /// All that no checkpoint has taken yet.
    pub(super) fn capture(&mut self) -> Omitted {
        lock(&self.omitted.0).append(&mut self.uncaptured);
        self.omitted.clone()
    }
}
