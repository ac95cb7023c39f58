//! Gives tasks their stores, in memory or over a checkpoint on disk.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use highwater_client::TopicId;
use tokio::task::spawn_blocking;

use super::deployment::Deployment;
use super::disk::Disk;
use super::{Backend, Instance, joined};
use crate::error::Result;
use crate::state::Store;

/// The checkpoint of a task that has moved away stays for one to two of these, in case it returns.
const IDLE_INTERVAL: Duration = Duration::from_mins(30);
const SWEEP_POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Clone)]
pub(super) struct Stores(Option<Arc<Disk>>);

impl Stores {
    pub(super) async fn open(instance: &Instance) -> Result<Self> {
        let (app, backend) = (
            instance.settings.name.clone(),
            instance.settings.backend.clone(),
        );
        let keeps_state = instance.graph.nodes.iter().any(|node| node.is_keyed);
        if !keeps_state || backend == Some(Backend::Memory) {
            return Ok(Self(None));
        }
        let disk = joined(spawn_blocking(move || Disk::new(&app, backend)).await)?;
        Ok(Self(Some(Arc::new(disk))))
    }

    /// The store for one partition of a state log. This blocks.
    pub(super) fn store(&self, log: TopicId, partition: u32) -> Result<Store> {
        self.0
            .as_ref()
            .map_or_else(|| Ok(Store::default()), |disk| disk.open(log, partition))
    }

    /// Deletes the checkpoints of state logs that the app no longer has.
    pub(super) async fn remove_unused(&self, deployment: &Deployment) -> Result<()> {
        let logs: Vec<_> = deployment.topics.values().map(|(id, _)| *id).collect();
        self.blocking(move |disk| disk.retain(&logs)).await
    }

    /// Keeps deleting the checkpoints of tasks that other copies have taken.
    pub(super) async fn remove_idle(&self) -> Result<Infallible> {
        loop {
            tokio::time::sleep(IDLE_INTERVAL).await;
            self.blocking(Disk::remove_idle).await?;
        }
    }

    /// Waits until no checkpoint is being merged as a whole. No store may be open.
    pub(super) async fn await_sweep(&self) {
        while self.0.as_ref().is_some_and(|disk| disk.is_sweeping()) {
            tokio::time::sleep(SWEEP_POLL_INTERVAL).await;
        }
    }

    /// Deletes all checkpoints. No store may be open.
    pub(super) async fn discard(&self) -> Result<()> {
        self.await_sweep().await;
        self.blocking(Disk::discard).await
    }

    async fn blocking(
        &self,
        call: impl FnOnce(&Disk) -> Result<()> + Send + 'static,
    ) -> Result<()> {
        let Some(disk) = self.0.clone() else {
            return Ok(());
        };
        joined(spawn_blocking(move || call(&disk)).await)
    }
}
