//! Compares the replicas that are here with those of an image.

use std::collections::{BTreeMap, HashSet};

use highwater_consensus::ReplicaId;
use highwater_controller::ClusterImage;
use highwater_controller::reconcile::{Action, Location, Presence, Scope, reconcile};
use highwater_proto::CollectTree as _;
use highwater_storage::LogId;

use super::{Reconciler, name_of};

impl Reconciler {
    /// What is to be done for an image. Tells health of the replicas that it does not know.
    pub(super) fn plan(&mut self, image: &ClusterImage, scope: &Scope) -> Vec<Action> {
        let present = self.present(image, scope);
        let plan = reconcile(self.last.as_deref(), image, scope, self.me, &present);
        self.is_in_step = plan.unknown.is_empty() && self.parts.recovered.is_empty();
        let unknown = self.unknown(&plan.unknown, &present);
        self.parts.health.set_unknown_replicas(unknown);
        plan.actions
    }

    /// The state of each local replica whose location is known.
    fn present(&self, image: &ClusterImage, scope: &Scope) -> BTreeMap<Location, Presence> {
        let running = scope.replicas(&self.running).into_iter();
        let mut present: BTreeMap<_, _> = running.map(|at| (at, Presence::Running)).collect_tree();
        let detached = scope.replicas(&self.detached).into_iter();
        present.extend(detached.map(|location| (location, Presence::Detached)));
        if self.parts.recovered.is_empty() {
            return present;
        }
        let mut note = |topic_id, partition, replica: ReplicaId| {
            if self.parts.recovered.contains_key(&LogId(replica.0)) {
                let location = Location {
                    topic_id,
                    partition,
                    replica,
                };
                present.insert(location, Presence::Stopped);
            }
        };
        for (id, removed) in image.removed_replicas() {
            if removed.broker == self.me {
                note(removed.topic_id, removed.partition, id);
            }
        }
        let deleted = image.deleted_topics().map(|deleted| &deleted.topic);
        for topic in image.topics().chain(deleted) {
            for (index, partition) in topic.numbered() {
                for replica in partition.everybody() {
                    if replica.broker == self.me {
                        note(topic.id, index, replica.id);
                    }
                }
            }
        }
        present
    }

    /// Names the local logs and replicas that the image does not assign to this broker.
    fn unknown(
        &self,
        running: &[Location],
        present: &BTreeMap<Location, Presence>,
    ) -> BTreeMap<LogId, String> {
        let known: HashSet<_> = present
            .keys()
            .map(|location| LogId(location.replica.0))
            .filter(|log| self.parts.recovered.contains_key(log))
            .collect();
        let stopped = self
            .parts
            .recovered
            .keys()
            .filter(|log| !known.contains(log));
        let stopped = stopped.map(|log| (*log, format!("log {log}")));
        let running = running.iter();
        let running = running.map(|location| (LogId(location.replica.0), name_of(location)));
        stopped.chain(running).collect_tree()
    }
}
