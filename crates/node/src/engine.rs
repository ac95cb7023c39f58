//! Owns a node's threads and data directory, and shuts them down.

use std::sync::Arc;

use highwater_consensus::ShardThreads;
use highwater_machines::GroupMachine;
use highwater_storage::Store;
use tracing::warn;

/// The shards and the store. Dropping it shuts them down in order on a detached thread.
pub(super) struct Engine {
    /// `None` after the stop.
    parts: Option<Parts>,
}

struct Parts {
    threads: ShardThreads<GroupMachine>,
    store: Arc<Store>,
}

impl Engine {
    pub(super) fn new(threads: ShardThreads<GroupMachine>, store: Arc<Store>) -> Self {
        Self {
            parts: Some(Parts { threads, store }),
        }
    }

    /// Ends the shards, makes a last checkpoint and releases the data directory. Blocks.
    pub(super) fn stop(mut self) {
        if let Some(parts) = self.parts.take() {
            parts.stop();
        }
    }
}

impl Parts {
    fn stop(self) {
        self.threads.stop();
        if let Err(error) = self.store.close() {
            warn!(%error, "the data directory was not closed cleanly");
        }
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        let Some(parts) = self.parts.take() else {
            return;
        };
        let stopping = std::thread::Builder::new().name("stop".to_owned());
        if let Err(error) = stopping.spawn(|| parts.stop()) {
            warn!(%error, "a dropped broker keeps running: there is no thread to stop it");
        }
    }
}
