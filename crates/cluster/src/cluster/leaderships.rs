//! What a broker leads, and whether others could.

use highwater_controller::ReplicaAssignment;
use highwater_proto::BrokerId;

use super::partitions::Partitions;

/// The leaderships of one broker: of partitions, of coordinators and of the controller.
#[derive(Debug, Default)]
pub struct LeadershipCount {
    /// Those with another replica on a broker that is up and not in maintenance.
    pub movable: usize,
    pub immovable: usize,
}

impl Partitions {
    /// Counts what `broker` leads, as far as this broker knows.
    pub fn leaderships_of(&self, broker: BrokerId) -> LeadershipCount {
        let (image, hosted) = (self.cluster.image(), self.hosted.load());
        let could_lead = |at: &ReplicaAssignment| {
            at.broker != broker
                && self.leaders.is_up(at.broker)
                && !image.is_in_maintenance(at.broker)
        };
        let mut count = LeadershipCount::default();
        let mut add = |voters: &[ReplicaAssignment]| match voters.iter().any(could_lead) {
            true => count.movable += 1,
            false => count.immovable += 1,
        };
        for topic in image.topics() {
            for (index, partition) in topic.numbered() {
                let here = hosted.replica(topic.id, index).map(AsRef::as_ref);
                if self.leaders.of(partition, here).0 == Some(broker) {
                    add(&partition.replicas);
                }
            }
        }
        if self.controller() == Some(broker) {
            add(&self.cluster.voters());
        }
        count
    }
}
