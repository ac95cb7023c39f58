//! The startup steps after the data directory is open: start the shards, join the cluster, and
//! serve.

mod background;

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::SystemTime;

use highwater_cluster::api_error::REMOVED_BROKER;
use highwater_cluster::peer::{self, LocalBroker, Peers, PeersSpec, RUNNING_AT, Throttle};
use highwater_cluster::startup::{Directory, Refusal};
use highwater_cluster::trusted_clock::TrustedClock;
use highwater_cluster::{
    ControllerClient, Coordination, DiskSurvey, Evictions, MemberOwners, Partitions, PeerServices,
    QueueLeaders, Relay, SchemaLog, TransactionSteps,
};
use highwater_config::{Config, LiveConfig};
use highwater_consensus::Clock;
use highwater_consensus::{FoundLog, Instruments, ShardThreads, Shards, ShardsSpec};
use highwater_controller::{ClusterImage, ClusterView, LATEST_FEATURE_LEVEL, Registration};
use highwater_machines::{GroupMachine, Hosted};
use highwater_net::Listener;
use highwater_net::health::{Health, Readiness};
use highwater_net::metrics::{self, Metrics};
use highwater_partition::{Leaderships, ProducerBudget, Tier};
use highwater_proto::BrokerId;
use highwater_remote::{Bucket, Cache};
use highwater_storage::{Part, Store};
use rand::RngExt as _;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

use super::controller_membership::ControllerMembership;
use super::controller_start::{ControllerStart, fork};
use super::data_directory::Recovered;
use super::engine::Engine;
use super::reconciler::{self, Reconciler};
use super::remote::PointSteps;
use super::tasks::Tasks;
use super::{
    Error, Node, auth_comparison, controller_service, copies, due_moves, live_config,
    note_displacement, removal,
};

/// A node whose shards are running. A failed or cancelled start drops it, which stops everything
/// started so far.
pub(super) struct Running {
    config: Arc<Config>,
    hosted: Arc<Hosted>,
    cluster: Arc<ClusterView>,
    controller: ControllerClient,
    peers: Peers,
    relay: Relay,
    member_owners: Arc<MemberOwners>,
    coordination: Arc<Coordination>,
    clock: Arc<TrustedClock>,
    shards: Shards<GroupMachine>,
    store: Arc<Store>,
    bucket: Option<Arc<Bucket>>,
    point_steps: PointSteps,
    remote_metrics: metrics::Remote,
    transaction_metrics: metrics::Transactions,
    compaction_metrics: metrics::Compaction,
    scrub_metrics: metrics::Scrub,
    purge_metrics: metrics::Purge,
    tasks: Tasks,
    engine: Engine,
}

impl Running {
    /// Starts the shards, and serves peers if there is a peer listener.
    pub(super) fn start(
        live: &LiveConfig,
        recovered: &Recovered,
        clock: Clock,
        metrics: &Metrics,
        peer_listener: Option<Listener>,
    ) -> Result<Self, Error> {
        let config = &live.get();
        let open_bucket = || {
            Bucket::open(&config.remote, std::env::vars_os(), metrics.remote.clone()).map(Arc::new)
        };
        let bucket = (!config.remote.url.is_empty())
            .then(open_bucket)
            .transpose()?;
        let leaderships = Arc::new(Leaderships::since(SystemTime::now()));
        let topics = &config.topics;
        let producers = ProducerBudget::new(topics.max_producers, topics.max_producers_per_broker);
        let hosted = Arc::new(Hosted::new(Arc::clone(&leaderships), producers));
        let trusted_clock = Arc::new(TrustedClock::new(clock.clone(), recovered.last_time));
        let peers = Peers::new(PeersSpec {
            config,
            me: me(config, recovered),
            // No peer is called or listened to before the check for copies has passed.
            cluster_id: None,
            is_reachable: peer_listener.is_some(),
            tls: peer_listener
                .as_ref()
                .and_then(Listener::tls)
                .filter(|_| !config.server.peer.connect_plaintext)
                .cloned(),
            clock: Arc::clone(&trusted_clock),
            leaderships,
            metrics: metrics.peers.clone(),
        });
        for (directory, number) in recovered.controller.registrations.last_starts() {
            peers.routes().note_start(directory, number);
        }
        let store = Arc::clone(&recovered.store);
        let (shards, threads) = start_shards(config, &store, metrics.raft.clone(), &peers, clock)?;
        let cluster = Arc::new(ClusterView::default());
        let running = Self {
            config: Arc::clone(config),
            engine: Engine::new(threads, Arc::clone(&store)),
            tasks: Tasks::new(),
            controller: ControllerClient::new(
                shards.clone(),
                DiskSurvey {
                    store: Arc::clone(&store),
                    hosted: Arc::clone(&hosted),
                    cluster: Arc::clone(&cluster),
                    peers: peers.clone(),
                },
                live.clone(),
            ),
            point_steps: PointSteps::new(Arc::clone(&cluster)),
            relay: Relay::new(Arc::clone(&cluster), peers.clone()),
            coordination: Arc::new(Coordination::new(Arc::clone(&cluster))),
            hosted,
            cluster,
            peers,
            member_owners: Arc::default(),
            clock: trusted_clock,
            bucket,
            remote_metrics: metrics.remote.clone(),
            transaction_metrics: metrics.transactions.clone(),
            compaction_metrics: metrics.compaction.clone(),
            scrub_metrics: metrics.scrub.clone(),
            purge_metrics: metrics.purge.clone(),
            shards,
            store,
        };
        if let Some(listener) = peer_listener {
            running.answer_brokers(listener);
        }
        Ok(running)
    }

    fn answer_brokers(&self, listener: Listener) {
        let mut methods = self.peers.services(Arc::new(self.shards.clone()));
        let controller = controller_service::Controller {
            client: self.controller.clone(),
            cluster: Arc::clone(&self.cluster),
            peers: self.peers.clone(),
        };
        controller.add_to(&mut methods);
        self.point_steps.add_to(&mut methods);
        let services = PeerServices {
            cluster: Arc::clone(&self.cluster),
            hosted: Arc::clone(&self.hosted),
            disks: self.disk_survey(),
            evictions: Evictions {
                hosted: Arc::clone(&self.hosted),
                cluster: Arc::clone(&self.cluster),
                peers: self.peers.clone(),
            },
            queues: self.queue_leaders(),
            relay: self.relay.clone(),
            schemas: SchemaLog::new(
                self.partitions(),
                self.peers.clone(),
                self.controller.clone(),
            ),
            transactions: self.transaction_steps(),
        };
        services.add_to(&mut methods);
        let counting = self.peers.counting();
        self.tasks
            .spawn_until(|stop| peer::serve(listener, methods, counting, stop));
        let (shards, cluster) = (Arc::new(self.shards.clone()), Arc::clone(&self.cluster));
        self.tasks
            .spawn_until(|stop| self.peers.clone().run(shards, cluster, stop));
    }

    /// Bootstraps the cluster, joins it, or rejoins it as `me`. Reports to `readiness` what it is
    /// waiting for.
    ///
    /// # Errors
    /// The step that failed, with advice on how to fix it.
    pub(super) async fn join(
        &self,
        recovered: &mut Recovered,
        me: Registration,
        readiness: &Readiness,
    ) -> Result<(), Error> {
        readiness.waits("it looks for its cluster, which needs a majority of its controllers");
        let directory = recovered.directory(&self.config, self.peers.me().run_id);
        let begun = Notify::new();
        let on_begin = || {
            self.spawn_controller_tasks(&directory);
            begun.notify_one();
        };
        let start = ControllerStart {
            config: &self.config,
            shards: &self.shards,
            cluster: &self.cluster,
            peers: &self.peers,
            controller: &self.controller,
            store: &self.store,
            directory: directory.clone(),
            me,
            readiness,
            on_begin: &on_begin,
            replaced: Vec::new(),
            findings: Vec::new(),
        };
        let rejected = async {
            begun.notified().await;
            self.rejected(&directory).await
        };
        let findings = tokio::select! {
            started = start.run(std::mem::take(&mut recovered.controller)) => {
                started.map_err(|error| self.explained(error))
            }
            error = rejected => Err(error),
        };
        recovered.findings.extend(findings?);
        self.peers.routes().forget_given();
        Ok(())
    }

    /// Spawns the tasks of the controller's leader. They add members, so they must not run before
    /// a controller recovery is durable.
    fn spawn_controller_tasks(&self, directory: &Directory) {
        let controller_membership = ControllerMembership {
            shards: self.shards.clone(),
            cluster: Arc::clone(&self.cluster),
            controller: self.controller.clone(),
            wanted_voters: self.config.cluster.controller_voters,
        };
        self.tasks.spawn(controller_membership.run());
        let moves = due_moves::run(self.controller.clone(), Arc::clone(&self.cluster));
        self.tasks.spawn(moves);
        if let Some(new) = directory.new_cluster_id
            && new.part == Part::Stays
        {
            let cluster = Arc::clone(&self.cluster);
            let proposing = fork::propose(self.controller.clone(), cluster, new.cluster);
            self.tasks.spawn(proposing);
        }
    }

    /// Waits until the peers show that this start can never complete.
    async fn rejected(&self, directory: &Directory) -> Error {
        tokio::select! {
            address = self.peers.refused_as_duplicate() => Error::duplicate(&self.config, address),
            conflict = copies::seed_conflict(directory, &self.peers, &self.cluster) => {
                Error::refused(&self.config, Refusal::Copies(conflict))
            }
            () = removal::removed(&self.peers, &self.cluster) => Error::removed(&self.config),
        }
    }

    /// The error of its own that a refusal by the cluster has, if any.
    fn explained(&self, error: Error) -> Error {
        let Error::Join(refused) = &error else {
            return error;
        };
        if refused.metadata.contains_key(REMOVED_BROKER) {
            return Error::removed(&self.config);
        }
        match refused.metadata.get(RUNNING_AT) {
            Some(address) => Error::duplicate(&self.config, address.clone()),
            None => error,
        }
    }

    /// Starts the replicas assigned to this broker, and their background tasks.
    pub(super) async fn serve(self, mut recovered: Recovered) -> Node {
        recovered.note_lost_tails_if_set_back(&self.cluster.image(), &self.config);
        let health = Arc::new(Health::new(
            Arc::clone(&self.store),
            self.config.data_dir.display().to_string(),
            recovered.findings,
            recovered.damaged,
        ));
        live_config::report_retention(self.controller.live_config(), &health);
        let found = recovered.logs.into_iter();
        let cache = |bucket| Cache::new(bucket, self.config.remote.cache_bytes);
        let tier = self
            .bucket
            .clone()
            .map(|bucket| Arc::new(cache(bucket)) as Arc<dyn Tier>);
        let (reconciler, reconciled) = Reconciler::new(reconciler::Parts {
            config: Arc::clone(&self.config),
            shards: self.shards.clone(),
            cluster: Arc::clone(&self.cluster),
            controller: self.controller.clone(),
            hosted: Arc::clone(&self.hosted),
            leaders: Arc::clone(self.peers.leaders()),
            health: Arc::clone(&health),
            tier,
            recovered: found.map(|(id, log)| (id, FoundLog::new(log))).collect(),
        });
        self.tasks.spawn(reconciler.run());
        self.wait_for_replicas(reconciled.clone()).await;
        self.look_after_replicas(&health);
        self.look_after_transactions();
        self.look_after_share_groups();
        self.look_after_bucket(&health);
        let compaction = Arc::new(Throttle::new(self.config.compaction.bytes_per_second));
        self.start_rewriting(Arc::clone(&compaction));
        let (controller, cluster) = (self.controller.clone(), Arc::clone(&self.cluster));
        let (peers, store) = (self.peers.clone(), Arc::clone(&self.store));
        self.tasks.spawn(live_config::follow(
            controller,
            cluster,
            peers,
            compaction,
            store,
            Arc::clone(&health),
        ));
        let removed = CancellationToken::new();
        self.look_after_broker(&health, &removed);
        let (told, displaced) = watch::channel(None);
        let (config, peers) = (Arc::clone(&self.config), self.peers.clone());
        self.tasks
            .spawn(note_displacement(config, peers, Arc::clone(&health), told));
        Node {
            transaction_steps: self.transaction_steps(),
            queue_leaders: self.queue_leaders(),
            disks: self.disk_survey(),
            relay: self.relay,
            bucket: self.bucket,
            hosted: self.hosted,
            coordination: self.coordination,
            cluster: self.cluster,
            reconciled,
            controller: self.controller,
            health,
            shards: self.shards,
            peers: self.peers,
            removed,
            displaced,
            engine: self.engine,
            tasks: self.tasks,
        }
    }

    async fn wait_for_replicas(&self, mut reconciled: watch::Receiver<Arc<ClusterImage>>) {
        let version = self.cluster.image().version();
        // The reconciler ends only with the node.
        drop(
            reconciled
                .wait_for(|image| image.version() >= version)
                .await,
        );
    }

    fn disk_survey(&self) -> DiskSurvey {
        self.controller.survey().clone()
    }

    fn partitions(&self) -> Partitions {
        let (cluster, hosted) = (Arc::clone(&self.cluster), Arc::clone(&self.hosted));
        Partitions::new(self.peers.me().broker, cluster, hosted, &self.peers)
    }

    fn queue_leaders(&self) -> QueueLeaders {
        QueueLeaders {
            partitions: self.partitions(),
            peers: self.peers.clone(),
            clock: Arc::clone(&self.clock),
        }
    }

    fn transaction_steps(&self) -> TransactionSteps {
        TransactionSteps {
            owners: Arc::clone(&self.member_owners),
            coordination: Arc::clone(&self.coordination),
            partitions: self.partitions(),
            peers: self.peers.clone(),
            controller: self.controller.clone(),
        }
    }
}

/// This broker's identity toward its peers.
fn me(config: &Config, recovered: &Recovered) -> LocalBroker {
    let identity = &recovered.identity;
    LocalBroker {
        broker: BrokerId(config.broker_id),
        incarnation_id: identity.incarnation,
        run_id: rand::rng().random(),
        feature_level: LATEST_FEATURE_LEVEL,
        seeds: config.cluster.seeds.clone(),
        client_auth: auth_comparison::summary(&config.auth),
        identity_settings: auth_comparison::identity_settings(&config.auth),
        was_empty: identity.cluster.is_none()
            && recovered.logs.is_empty()
            && recovered.controller.newest.is_none(),
    }
}

fn start_shards(
    config: &Config,
    store: &Arc<Store>,
    instruments: Instruments,
    peers: &Peers,
    clock: Clock,
) -> Result<(Shards<GroupMachine>, ShardThreads<GroupMachine>), Error> {
    let count = NonZeroUsize::new(config.shards.thread_count()).unwrap_or(NonZeroUsize::MIN);
    let mut random = rand::rng();
    let spec = ShardsSpec {
        store: Arc::clone(store),
        config: config.to_raft(),
        count,
        seed: &mut || random.random(),
        transport: &mut || peers.transport(),
        instruments,
        clock,
    };
    highwater_machines::start_shards(spec).map_err(Error::Raft)
}
