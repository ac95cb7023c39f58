//! Gives tasks their stores, in memory or over a checkpoint on disk.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use highwater_client::TopicId;
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;

use super::deployment::Deployment;
use super::disk::Disk;
use super::{Backend, Instance, joined};
use crate::Time;
use crate::error::Result;
use crate::state::Store;
use crate::task::TaskId;

/// The checkpoint of a task that has moved away stays for one to two of these, in case it returns.
const IDLE_INTERVAL: Duration = Duration::from_mins(30);
const SWEEP_POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Clone)]
pub(super) struct Stores(pub(super) Option<Arc<Disk>>);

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

    /// The tasks that have a checkpoint here, and when that was last complete.
    pub(super) async fn kept_tasks(
        &self,
        deployment: &Arc<Deployment>,
    ) -> Result<Vec<(TaskId, Time)>> {
        let deployment = Arc::clone(deployment);
        let look = move |disk: &Disk| {
            let mut kept = Vec::new();
            for task in deployment.plan.tasks() {
                if let Some(topic) = deployment.plan.state_topic(task.stage)
                    && let Some(at) =
                        disk.complete_at(deployment.topics[&*topic].0, task.partition)?
                {
                    kept.push((task, at));
                }
            }
            Ok(kept)
        };
        self.blocking(look).await
    }

    /// Keeps deleting the checkpoints of tasks that other copies have taken.
    pub(super) async fn remove_idle(&self) -> Result<Infallible> {
        loop {
            tokio::time::sleep(IDLE_INTERVAL).await;
            self.blocking(Disk::remove_idle).await?;
        }
    }

    /// Waits until no checkpoint is being merged as a whole, or the copy is to stop. No store may
    /// be open.
    async fn await_sweep(&self, stop: &CancellationToken) {
        while !stop.is_cancelled() && self.0.as_ref().is_some_and(|disk| disk.is_sweeping()) {
            tokio::time::sleep(SWEEP_POLL_INTERVAL).await;
        }
    }

    /// Makes the sweeps that are due, unless the copy is to stop. A job that is shorter than they
    /// are would otherwise never finish them. No store may be open.
    pub(super) async fn finish_sweeps(&self, stop: &CancellationToken) -> Result<()> {
        self.await_sweep(stop).await;
        for name in Vec::from_iter(self.0.iter().flat_map(|disk| disk.opened())) {
            if stop.is_cancelled() {
                break;
            }
            self.blocking(move |disk| disk.sweep(&name)).await?;
            self.await_sweep(stop).await;
        }
        Ok(())
    }

    /// The copy has ended, though a worker or a sweep may still hold the folder.
    pub(super) fn leave(&self) {
        self.0.iter().for_each(|disk| disk.leave());
    }

    /// Deletes all checkpoints, unless the copy stops amid a sweep. No store may be open.
    pub(super) async fn discard(&self, stop: &CancellationToken) -> Result<()> {
        self.await_sweep(stop).await;
        let discard = |disk: &Disk| match disk.is_sweeping() {
            true => Ok(()),
            false => disk.discard(),
        };
        self.blocking(discard).await
    }

    async fn blocking<T: Default + Send + 'static>(
        &self,
        call: impl FnOnce(&Disk) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let Some(disk) = self.0.clone() else {
            return Ok(T::default());
        };
        joined(spawn_blocking(move || call(&disk)).await)
    }
}
