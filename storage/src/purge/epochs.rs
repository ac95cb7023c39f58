//! Counts the removed bytes that are still on the disk, by the period in which they were removed.
//!
//! Whatever holds such bytes also holds a [`Claim`], which moves with the file and is dropped when
//! the bytes are gone. So a purge cannot overlook a file that another thread is just renaming.

use std::sync::Arc;

use crate::mutex::lock;
use crate::sync::Mutex;

/// The number of a period. Each purge ends one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Epoch(u64);

/// Keeps the purges of its epoch and of all later epochs from being complete.
#[derive(Clone, Debug)]
pub(crate) struct Claim(Arc<Epoch>);

/// The epochs of a data directory.
#[derive(Debug)]
pub(crate) struct Epochs(Mutex<State>);

#[derive(Debug)]
struct State {
    current: Arc<Epoch>,
    /// The ended epochs that may still have claims.
    ended: Vec<Arc<Epoch>>,
}

impl Claim {
    /// Whether the purge that ended `epoch` waits for this claim.
    pub(crate) fn is_due(&self, epoch: Epoch) -> bool {
        *self.0 <= epoch
    }
}

impl Default for Epochs {
    fn default() -> Self {
        Self(Mutex::new(State {
            current: Arc::new(Epoch(0)),
            ended: Vec::new(),
        }))
    }
}

impl Epochs {
    /// A claim in the current epoch.
    pub(crate) fn claim(&self) -> Claim {
        Claim(Arc::clone(&lock(&self.0).current))
    }

    /// Ends the current epoch and returns it.
    pub(super) fn end_current(&self) -> Epoch {
        let mut state = lock(&self.0);
        let epoch = *state.current;
        let ended = std::mem::replace(&mut state.current, Arc::new(Epoch(epoch.0 + 1)));
        state.ended.push(ended);
        epoch
    }

    /// Whether `epoch` or an earlier epoch still has a claim.
    pub(super) fn has_claims_until(&self, epoch: Epoch) -> bool {
        let mut state = lock(&self.0);
        state.ended.retain(|ended| Arc::strong_count(ended) > 1);
        state.ended.iter().any(|ended| **ended <= epoch)
    }
}
