//! Builds the snapshot of local partitions that request handlers use.

use std::sync::Arc;

use highwater_controller::ClusterImage;
use highwater_controller::reconcile::{Location, Scope};
use highwater_machines::{HostedCoordinator, HostedPartition, HostedPartitions, HostedTopic};
use highwater_partition::PartitionLog;
use highwater_storage::LogId;

use super::Reconciler;

impl Reconciler {
    /// Publishes the image's locally running partitions to the request handlers.
    pub(super) fn publish(&self, image: &ClusterImage, scope: &Scope) {
        let before = self.parts.hosted.load();
        let mut hosted = match scope {
            Scope::All => HostedPartitions::default(),
            Scope::Only(topics) => before.without(topics),
        };
        for topic in scope.topics(image) {
            let name = Arc::new(HostedTopic {
                id: topic.id,
                name: topic.name.clone(),
                is_internal: topic.is_internal(),
            });
            let count = u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX);
            if !topic.is_internal() {
                hosted.set_topic(&name, count);
            }
            for (index, partition) in topic.numbered() {
                let Some(replica) = partition.replica_on(self.me) else {
                    continue;
                };
                let location = Location {
                    topic_id: topic.id,
                    partition: index,
                    replica: replica.id,
                };
                if let Some(reason) = self.lost.get(&location) {
                    hosted.set_lost(topic.id, index, replica.id, reason.clone());
                }
                if let Some(old) = partition.replaced_on(self.me)
                    && let Some(found) = self.parts.recovered.get(&LogId(old.id.0))
                {
                    hosted.set_replaced(topic.id, index, found.clone());
                }
                let Some(running) = self.running.get(&location) else {
                    continue;
                };
                // One that is being restored may not have its log yet.
                let is_sole_replica = partition.everybody().count() == 1
                    && image.backup().restore_of(topic.id, index).is_none();
                let known = before.replica(topic.id, index).filter(|known| {
                    Arc::ptr_eq(&known.shared, &running.shared)
                        && known.is_sole_replica == is_sole_replica
                });
                let partition = known.cloned().unwrap_or_else(|| {
                    let (shared, reader) = (Arc::clone(&running.shared), running.reader.clone());
                    let tier = self.parts.tier.clone();
                    let log = PartitionLog::new(Arc::clone(&shared), reader.clone(), tier);
                    Arc::new(HostedPartition {
                        topic: Arc::clone(&name),
                        index,
                        group: running.group,
                        is_sole_replica,
                        shared,
                        log: Arc::new(log),
                        reader,
                        shards: self.parts.shards.clone(),
                    })
                });
                match running.coordinator.clone() {
                    Some(view) => {
                        hosted.insert_coordinator(HostedCoordinator { partition, view });
                    }
                    None => hosted.insert(partition),
                }
            }
        }
        self.parts.hosted.store(hosted);
    }
}
