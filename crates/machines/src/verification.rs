//! Scrubs the replicas that stay in a change which adds none, before the others are deleted.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use highwater_controller::{ClusterImage, ClusterView};
use highwater_proto::task::spawn;
use highwater_storage::mutex::lock;
use highwater_storage::{LogId, RaftIndex};
use tokio::sync::Semaphore;
use tracing::warn;

use super::{HostedPartition, scrub_step};

/// Logs that are read at the same time. They take turns by steps, so none waits for a whole other.
const STEPS_AT_ONCE: usize = 2;
/// The pause before a log is read again that was damaged or could not be opened.
const AGAIN_AFTER: Duration = Duration::from_secs(1);

/// The verifications of this broker. Clones share them.
#[derive(Clone, Debug)]
pub struct Verifications {
    /// Whether each has succeeded, by the log and the epoch of its partition.
    begun: Arc<Mutex<BTreeMap<(LogId, u64), bool>>>,
    turns: Arc<Semaphore>,
}

impl Verifications {
    pub(super) fn new() -> Self {
        Self {
            begun: Arc::default(),
            turns: Arc::new(Semaphore::new(STEPS_AT_ONCE)),
        }
    }

    /// Whether a replica is verified as far as the change of its partition needs; not while this
    /// broker knows of no change. The first call begins the scrub, which ends with the change.
    pub fn is_verified(&self, here: &Arc<HostedPartition>, cluster: &ClusterView) -> bool {
        let (image, topic, index) = (cluster.image(), here.topic.id, here.index);
        let partition = image.partition(topic, index);
        let Some(partition) = partition.filter(|at| at.reassignment.is_some()) else {
            return false;
        };
        // A new replica is whole, so nothing depends on the old ones.
        if partition.adding().next().is_some() {
            return true;
        }
        let epoch = partition.epoch;
        let key = (here.reader.id(), epoch);
        match lock(&self.begun).entry(key) {
            Entry::Occupied(begun) => return *begun.get(),
            Entry::Vacant(unread) => unread.insert(false),
        };
        let is_over = move |image: &Arc<ClusterImage>| {
            let partition = image.partition(topic, index);
            partition.is_none_or(|at| at.epoch != epoch || at.reassignment.is_none())
        };
        let (all, here, mut images) = (self.clone(), Arc::clone(here), cluster.watch());
        spawn(async move {
            let verifying = async {
                all.until_whole(here).await;
                lock(&all.begun).insert(key, true);
                std::future::pending::<()>().await;
            };
            tokio::select! {
                () = verifying => {}
                () = async { drop(images.wait_for(is_over).await) } => {}
            }
            lock(&all.begun).remove(&key);
        });
        false
    }

    /// Reads a log again after each repair, because it remembers only so many damaged ranges.
    async fn until_whole(&self, here: Arc<HostedPartition>) {
        let mut has_warned = false;
        loop {
            match self.is_whole(&here).await {
                Ok(true) => return,
                Err(error) if !has_warned => {
                    warn!(partition = ?here, error, "a replica that stays cannot be scrubbed yet");
                    has_warned = true;
                }
                _ => {}
            }
            tokio::time::sleep(AGAIN_AFTER).await;
            while !here.reader.damaged_ranges().is_empty() {
                tokio::time::sleep(AGAIN_AFTER).await;
            }
        }
    }

    /// Reads a log through once.
    async fn is_whole(&self, here: &HostedPartition) -> Result<bool, String> {
        let mut scrub = here.reader.scrub(RaftIndex(0));
        let mut is_whole = true;
        while scrub.position().is_some() {
            let _turn = self.turns.acquire().await;
            (scrub, _) = scrub_step(scrub).await?;
            is_whole &= here.reader.damaged_ranges().is_empty();
        }
        Ok(is_whole)
    }
}
