//! Starts the background tasks of a node that serves.

use std::sync::Arc;
use std::time::Duration;

use highwater_cluster::peer::Throttle;
use highwater_net::health::Health;
use highwater_proto::BrokerId;
use tokio_util::sync::CancellationToken;

use super::Running;
use crate::cleaner::Cleaner;
use crate::eraser::Eraser;
use crate::leadership::Handovers;
use crate::purger::Purger;
use crate::queue_controls::QueueControls;
use crate::reassignment::Reassigner;
use crate::replica_repair::{RangeRepairs, ReplicaRepair};
use crate::room::Room;
use crate::scrubber::Scrubber;
use crate::timekeeping::Timekeeping;
use crate::transaction_upkeep::TransactionUpkeep;
use crate::{auth_comparison, balancing, group_upkeep, note_removal, remote, strangers, upkeep};

impl Running {
    pub(super) fn look_after_replicas(&self, health: &Arc<Health>) {
        let handovers = Handovers {
            shards: self.shards.clone(),
            cluster: Arc::clone(&self.cluster),
            hosted: Arc::clone(&self.hosted),
            peers: self.peers.clone(),
            bucket_notice: remote::longest_notice(&self.config.remote),
        };
        self.tasks.spawn(handovers.run());
        self.tasks
            .spawn(balancing::run(self.controller.clone(), self.disk_survey()));
        self.tasks.spawn(group_upkeep::run(
            self.controller.live_config().clone(),
            Arc::clone(&self.hosted),
            Arc::clone(&self.coordination),
            Arc::clone(health),
            self.expiry(),
        ));
        let reassigner = Reassigner {
            shards: self.shards.clone(),
            cluster: Arc::clone(&self.cluster),
            hosted: Arc::clone(&self.hosted),
            peers: self.peers.clone(),
            controller: self.controller.clone(),
        };
        self.tasks.spawn(reassigner.run());
        let replica_repair = ReplicaRepair {
            me: BrokerId(self.config.broker_id),
            shards: self.shards.clone(),
            cluster: Arc::clone(&self.cluster),
            hosted: Arc::clone(&self.hosted),
            peers: self.peers.clone(),
            controller: self.controller.clone(),
            health: Arc::clone(health),
        };
        self.look_for_damage(replica_repair.clone());
        self.tasks.spawn(replica_repair.run());
        self.tasks.spawn(upkeep::run(
            Arc::clone(&self.config),
            Arc::clone(&self.hosted),
            Arc::clone(health),
            self.shards.clone(),
            self.expiry(),
        ));
    }

    fn expiry(&self) -> upkeep::Expiry {
        upkeep::Expiry {
            controller: self.controller.clone(),
            clock: Arc::clone(&self.clock),
            cluster: Arc::clone(&self.cluster),
        }
    }

    fn look_for_damage(&self, replicas: ReplicaRepair) {
        let scrubber = Scrubber {
            config: self.controller.live_config().clone(),
            hosted: Arc::clone(&self.hosted),
            metrics: self.scrub_metrics.clone(),
        };
        self.tasks.spawn(scrubber.run());
        self.tasks.spawn_until(|stop| {
            let repairs = RangeRepairs {
                replicas,
                metrics: self.scrub_metrics.clone(),
                stop,
            };
            repairs.run()
        });
    }

    pub(super) fn look_after_transactions(&self) {
        let upkeep = Arc::new(TransactionUpkeep {
            steps: self.transaction_steps(),
            clock: Arc::clone(&self.clock),
            metrics: self.transaction_metrics.clone(),
        });
        self.tasks.spawn(Arc::clone(&upkeep).run());
        self.tasks
            .spawn(upkeep.clean_up(self.config.transactions.id_expiration_ms));
    }

    pub(super) fn look_after_share_groups(&self) {
        let controls = QueueControls::new(self.queue_leaders(), Arc::clone(&self.coordination));
        self.tasks.spawn(controls.run());
    }

    /// Starts the two tasks that rewrite logs, which share the throttle.
    pub(super) fn start_rewriting(&self, throttle: Arc<Throttle>) {
        self.start_eraser(Arc::clone(&throttle));
        let cleaner = Cleaner {
            config: Arc::clone(&self.config),
            hosted: Arc::clone(&self.hosted),
            shards: self.shards.clone(),
            store: Arc::clone(&self.store),
            controller: self.controller.clone(),
            peers: self.peers.clone(),
            metrics: self.compaction_metrics.clone(),
            throttle,
        };
        self.tasks.spawn_until(|stop| cleaner.run(stop));
    }

    fn start_eraser(&self, throttle: Arc<Throttle>) {
        let eraser = Eraser {
            cluster: Arc::clone(&self.cluster),
            hosted: Arc::clone(&self.hosted),
            shards: self.shards.clone(),
            store: Arc::clone(&self.store),
            controller: self.controller.clone(),
            peers: self.peers.clone(),
            throttle,
            max_copy_bytes: self.config.storage.purge_copy_bytes,
        };
        self.tasks.spawn_until(|stop| eraser.run(stop));
    }

    fn start_purger(&self) {
        let storage = &self.config.storage;
        if storage.purge_ms == 0 {
            return;
        }
        let purger = Purger {
            limit: Duration::from_millis(storage.purge_ms),
            max_copy_bytes: storage.purge_copy_bytes,
            store: Arc::clone(&self.store),
            shards: self.shards.clone(),
            metrics: self.purge_metrics.clone(),
        };
        self.tasks.spawn_until(|stop| purger.run(stop));
    }

    pub(super) fn look_after_broker(&self, health: &Arc<Health>, removed: &CancellationToken) {
        self.tasks.spawn(note_removal(
            Arc::clone(&self.config),
            self.peers.clone(),
            Arc::clone(&self.cluster),
            Arc::clone(health),
            removed.clone(),
        ));
        self.tasks
            .spawn(strangers::tell(self.peers.clone(), Arc::clone(health)));
        self.tasks
            .spawn(auth_comparison::run(self.peers.clone(), Arc::clone(health)));
        let room = Room {
            period: Duration::from_millis(u64::from(self.config.upkeep.disk_check_ms)),
            health: Arc::clone(health),
            shards: self.shards.clone(),
            peers: self.peers.clone(),
        };
        self.tasks.spawn_until(|stop| room.run(stop));
        self.start_purger();
        let (store, hosted) = (Arc::clone(&self.store), Arc::clone(&self.hosted));
        let trimming = crate::trim_ahead::run(store, hosted, self.peers.clone());
        self.tasks.spawn(trimming);
        self.tasks
            .spawn(crate::journal_mark::run(Arc::clone(&self.store)));
        let timekeeping = Timekeeping {
            clock: Arc::clone(&self.clock),
            store: Arc::clone(&self.store),
            health: Arc::clone(health),
            peers: self.peers.clone(),
        };
        self.tasks.spawn_until(|stop| timekeeping.run(stop));
    }

    pub(super) fn look_after_bucket(&self, health: &Arc<Health>) {
        let remote = remote::Parts {
            config: Arc::clone(&self.config),
            bucket: self.bucket.clone(),
            shards: self.shards.clone(),
            hosted: Arc::clone(&self.hosted),
            cluster: Arc::clone(&self.cluster),
            controller: self.controller.clone(),
            peers: self.peers.clone(),
            health: Arc::clone(health),
            metrics: self.remote_metrics.clone(),
            coordination: Arc::clone(&self.coordination),
            transactions: self.transaction_steps(),
            point_steps: self.point_steps.clone(),
            standing: tokio::sync::watch::Sender::new(remote::Standing::Unbound),
        };
        self.tasks.spawn(remote.run());
    }
}
