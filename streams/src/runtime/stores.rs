//! Gives tasks their stores, in memory or over a checkpoint on disk.

use std::sync::Arc;

use highwater_client::TopicId;

use super::deployment::Deployment;
use super::{Backend, Instance, joined};
use crate::error::Result;
use crate::state::Store;

/// The checkpoints of one copy, by the id and the partition of their state logs. All calls block.
pub(super) trait Checkpoints: Send + Sync {
    fn open(&self, log: TopicId, partition: u32) -> Result<Store>;
    fn retain(&self, logs: &[TopicId]) -> Result<()>;
    /// Deletes all. No store may be open.
    fn discard(&self) -> Result<()>;
}

#[derive(Clone)]
pub(super) struct Stores(Option<Arc<dyn Checkpoints>>);

impl Stores {
    pub(super) async fn open(instance: &Instance) -> Result<Self> {
        let keeps_state = instance.graph.nodes.iter().any(|node| node.is_keyed);
        if !keeps_state || instance.settings.backend == Some(Backend::Memory) {
            return Ok(Self(None));
        }
        #[cfg(feature = "disk")]
        {
            let (app, backend) = (
                instance.settings.name.clone(),
                instance.settings.backend.clone(),
            );
            let opening =
                tokio::task::spawn_blocking(move || super::disk::Disk::new(&app, backend));
            Ok(Self(Some(Arc::new(joined(opening.await)?))))
        }
        #[cfg(not(feature = "disk"))]
        Ok(Self(None))
    }

    pub(super) fn store(&self, log: TopicId, partition: u32) -> Result<Store> {
        self.0
            .as_ref()
            .map_or_else(|| Ok(Store::default()), |all| all.open(log, partition))
    }

    /// Deletes the checkpoints of state logs that the app no longer has.
    pub(super) async fn remove_unused(&self, deployment: &Deployment) -> Result<()> {
        let logs: Vec<_> = deployment.topics.values().map(|(id, _)| *id).collect();
        self.blocking(move |all| all.retain(&logs)).await
    }

    pub(super) async fn discard(&self) -> Result<()> {
        self.blocking(|all| all.discard()).await
    }

    async fn blocking(
        &self,
        call: impl FnOnce(&dyn Checkpoints) -> Result<()> + Send + 'static,
    ) -> Result<()> {
        let Some(all) = self.0.clone() else {
            return Ok(());
        };
        joined(tokio::task::spawn_blocking(move || call(&*all)).await)
    }
}
