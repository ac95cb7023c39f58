//! The file of a segment while it is open.

use std::sync::Arc;

use super::error::Result;
use super::verified::Verified;
use crate::fs::{File, Map};
use crate::mutex::lock;
use crate::sync::Mutex;

/// An open file.
#[derive(Debug)]
pub(super) struct Opened {
    pub(super) file: Arc<dyn File>,
    map: Mutex<Option<Arc<dyn Map>>>,
    pub(super) verified: Mutex<Verified>,
}

/// An open file and its map. Both stay usable when the segment closes the file.
pub(super) struct Mapped {
    pub(super) opened: Arc<Opened>,
    pub(super) map: Arc<dyn Map>,
}

impl Opened {
    pub(super) fn new(file: Arc<dyn File>) -> Self {
        Self {
            file,
            map: Mutex::default(),
            verified: Mutex::default(),
        }
    }

    /// The map of the open file. One that is made now is shown to `note_new`.
    pub(super) fn map(&self, note_new: impl FnOnce(&Arc<dyn Map>)) -> Result<Arc<dyn Map>> {
        let mut slot = lock(&self.map);
        if let Some(map) = &*slot {
            return Ok(Arc::clone(map));
        }
        let map = self.file.map()?;
        *slot = Some(Arc::clone(&map));
        // The segment's place is never locked after this slot.
        drop(slot);
        note_new(&map);
        Ok(map)
    }
}
