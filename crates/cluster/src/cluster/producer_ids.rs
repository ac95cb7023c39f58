//! Producer ids, given out from blocks that the controller grants. What is left of a block at a
//! stop is never used.

use highwater_controller::{Command, Response};
use highwater_proto::{ApiError, BrokerId, ProducerId};
use tokio::sync::Mutex;

use crate::cluster::{ControllerClient, unexpected};

/// Gives each producer an id of its own.
pub struct ProducerIds {
    controller: ControllerClient,
    broker: BrokerId,
    /// Held while a block is fetched, so that concurrent callers wait for the same block.
    block: Mutex<std::ops::Range<i64>>,
}

impl ProducerIds {
    pub fn new(controller: ControllerClient, broker: BrokerId) -> Self {
        Self {
            controller,
            broker,
            block: Mutex::new(0..0),
        }
    }

    /// An id that was never given before.
    ///
    /// # Errors
    /// What the controller refuses, when a new block is needed.
    pub async fn next(&self) -> Result<ProducerId, ApiError> {
        let mut block = self.block.lock().await;
        // A block from before a restore has ids that the restored cluster gave out too.
        if let Some(id) = block.next().map(ProducerId)
            && !self.controller.image().has_skipped_ids_since(id)
        {
            return Ok(id);
        }
        let broker = self.broker;
        let granted = self
            .controller
            .ask(Command::GrantProducerIds { broker })
            .await?;
        let Response::ProducerIds { first, count } = granted else {
            return Err(unexpected());
        };
        *block = first.0..first.0.saturating_add(i64::from(count));
        block.next().map(ProducerId).ok_or_else(unexpected)
    }
}
