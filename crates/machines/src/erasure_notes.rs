//! What this broker's tasks have to say about pending erasures, for `highwater erase status`.

use std::collections::BTreeMap;
use std::sync::Mutex;

use highwater_controller::erasure::Erasure;
use highwater_storage::mutex::lock;

/// The notes on the current round of each erasure.
#[derive(Debug, Default)]
pub struct ErasureNotes(Mutex<BTreeMap<u64, (u64, ErasureNote)>>);

/// What a broker has done in a round, and what it waits for.
#[derive(Clone, Debug, Default)]
pub struct ErasureNote {
    pub read_bytes: u64,
    /// Why the work on its own disk has paused.
    pub on_disk: Option<String>,
    /// Why the work in the bucket has paused.
    pub in_bucket: Option<String>,
}

impl ErasureNotes {
    /// Far more than can be pending.
    const MAX_NOTES: usize = 1_000;

    /// The note on the erasure's current round.
    pub fn of(&self, erasure: &Erasure) -> ErasureNote {
        match lock(&self.0).get(&erasure.id) {
            Some((round, note)) if *round == erasure.progress.round => note.clone(),
            _ => ErasureNote::default(),
        }
    }

    /// Changes that note, unless a later round has one.
    pub fn update(&self, erasure: &Erasure, change: impl FnOnce(&mut ErasureNote)) {
        let mut notes = lock(&self.0);
        if notes.len() > Self::MAX_NOTES {
            notes.pop_first();
        }
        let (round, note) = notes.entry(erasure.id).or_default();
        if *round < erasure.progress.round {
            *round = erasure.progress.round;
            *note = ErasureNote::default();
        }
        if *round == erasure.progress.round {
            change(note);
        }
    }
}
