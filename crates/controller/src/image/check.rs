//! What holds for an image after any log.

use super::ClusterImage;

impl ClusterImage {
    /// Checks that no id in use would be given out again: a broker takes the files of a replica by
    /// its ids. Runs before a snapshot is stored, and after one is read.
    pub(crate) fn check(&self) -> Result<(), String> {
        let deleted = self.deleted_topics().map(|deleted| &deleted.topic);
        let topics = self.topics().chain(deleted);
        let partitions = Vec::from_iter(topics.flat_map(|topic| &topic.partitions));
        let mut groups = partitions.iter().map(|partition| partition.group);
        if let Some(group) = groups.find(|group| *group >= self.next.group) {
            return Err(format!("group id {} would be used again", group.0));
        }
        let assigned = partitions.iter().flat_map(|at| at.everybody().copied());
        let assigned = assigned.chain(self.controller_replicas()).map(|at| at.id);
        let mut replicas = assigned.chain(self.removed.keys().copied());
        match replicas.find(|replica| *replica >= self.next.replica) {
            Some(replica) => Err(format!("replica id {} would be used again", replica.0)),
            None => Ok(()),
        }
    }
}
