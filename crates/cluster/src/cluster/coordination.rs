//! State that all callers of coordinators share: the clock for member sessions, and the topics as
//! groups see them.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use highwater_controller::{ClusterImage, ClusterView, Partition, Topic};
use highwater_coordinator::transaction::Losses;
use highwater_coordinator::{Catalog, CatalogTopic};
use highwater_proto::{CollectTree as _, TopicIdPartition};
use tokio::time::Instant;

/// See the module's documentation.
#[derive(Debug)]
pub struct Coordination {
    /// Where the clock begins.
    epoch: Instant,
    cluster: Arc<ClusterView>,
    catalog: ArcSwap<Catalog>,
    /// With the version of the metadata that they are from.
    losses: ArcSwap<(u64, Arc<Losses>)>,
}

impl Coordination {
    /// A clock that begins now, and the topics of `cluster`.
    pub fn new(cluster: Arc<ClusterView>) -> Self {
        Self {
            epoch: Instant::now(),
            cluster,
            catalog: ArcSwap::default(),
            losses: ArcSwap::default(),
        }
    }

    /// The time now.
    pub fn now(&self) -> Duration {
        self.epoch.elapsed()
    }

    /// The current topics. They are converted once for each version of the metadata.
    pub fn catalog(&self) -> Arc<Catalog> {
        let image = self.cluster.image();
        let known = self.catalog.load_full();
        if known.version() == image.version() {
            return known;
        }
        let catalog = Arc::new(catalog_of(&image));
        // This may overwrite a newer catalog from a concurrent call; the next call notices.
        self.catalog.store(Arc::clone(&catalog));
        catalog
    }

    /// The recoveries that may have lost something. Each enlistment needs them, so they do not
    /// wait for the catalog.
    pub(super) fn losses(&self) -> Arc<Losses> {
        let (image, known) = (self.cluster.image(), self.losses.load());
        if known.0 == image.version() {
            return Arc::clone(&known.1);
        }
        let losses = Arc::new(losses_of(&image));
        let entry = (image.version(), Arc::clone(&losses));
        self.losses.store(Arc::new(entry));
        losses
    }
}

fn catalog_of(image: &ClusterImage) -> Catalog {
    let topic = |topic: &Arc<Topic>| {
        let racks = topic.partitions.iter().map(|partition| {
            let brokers = partition
                .replicas
                .iter()
                .filter_map(|replica| image.broker(replica.broker));
            brokers
                .filter_map(|broker| broker.rack.clone())
                .collect_tree()
        });
        let named = CatalogTopic {
            name: topic.name.clone(),
            racks: racks.collect(),
        };
        (topic.id, named)
    };
    let owners = image
        .client_topics()
        .filter_map(|it| it.config.owner.clone());
    let logs = image.client_topics().map(|topic| {
        let logs = topic.partitions.iter().map(|it| log_of(image, topic, it));
        (topic.id, logs.collect())
    });
    Catalog::new(image.version(), image.client_topics().map(topic))
        .with_owners(owners.collect_tree())
        .with_logs(logs.collect_tree())
        .with_coordinator_losses(coordinator_losses(image))
}

/// A recovery or a restore makes a new Raft group. A log that caches its writes, or a sole replica
/// that is repaired, can also go back within its group, but not without a new start of a broker.
fn log_of(image: &ClusterImage, topic: &Topic, partition: &Partition) -> u64 {
    let may_go_back = topic.config.caches_writes() || partition.replicas.len() == 1;
    let replicas = partition.replicas.iter().filter(|_| may_go_back);
    let runs = replicas.filter_map(|it| Some(image.broker(it.broker)?.start.run_id));
    runs.fold(partition.group.0, u64::wrapping_add)
}

/// The number of a loss is the Raft group that its recovery made: those only rise.
fn losses_of(image: &ClusterImage) -> Losses {
    let partitions = image.client_topics().flat_map(|topic| {
        topic.numbered().filter_map(|(index, partition)| {
            let topic = topic.id;
            Some((TopicIdPartition { topic, index }, partition.last_loss?.0))
        })
    });
    Losses::new(partitions.collect_tree(), coordinator_losses(image))
}

fn coordinator_losses(image: &ClusterImage) -> Vec<u64> {
    let coordinators = image.coordinators().into_iter();
    let coordinators = coordinators.flat_map(|topic| &topic.partitions);
    Vec::from_iter(coordinators.map(|it| it.last_loss.map_or(0, |group| group.0)))
}
