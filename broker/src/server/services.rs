//! Builds a broker's operations.

use std::sync::Arc;

use highwater_cluster::{Evictions, Partitions, ProducerIds, SchemaLog};
use highwater_config::Config;
use highwater_consensus::Clock;
use highwater_net::access::Authorizer;
use highwater_net::audit::Audit;
use highwater_net::budget::Budget;
use highwater_net::clients::Clients;
use highwater_net::login::{self, Authenticator};
use highwater_net::metrics::Metrics;
use highwater_node::Node;
use highwater_operations::Operations;
use highwater_operations::{self as ops, Appender, Coordinators, Reader};
use highwater_proto::BrokerId;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

/// What services are made from.
pub(super) struct Services<'a> {
    pub(super) config: &'a Arc<Config>,
    pub(super) node: &'a Node,
    pub(super) partitions: &'a Partitions,
    pub(super) budget: &'a Budget,
    pub(super) clients: Clients,
    pub(super) metrics: &'a Arc<Metrics>,
    pub(super) audit: Audit,
    pub(super) clock: Clock,
    /// Cancelled when the broker stops.
    pub(super) stop: &'a CancellationToken,
}

impl Services<'_> {
    pub(super) fn coordinators(&self) -> Coordinators {
        Coordinators {
            config: Arc::clone(self.config),
            partitions: self.partitions.clone(),
            peers: self.node.peers.clone(),
            controller: self.node.controller.clone(),
        }
    }

    fn schemas(&self) -> ops::Schemas {
        let (peers, controller) = (self.node.peers.clone(), self.node.controller.clone());
        let log = SchemaLog::new(self.partitions.clone(), peers, controller);
        let store = ops::SchemaStore::new(log, &self.config.schemas, self.clock.clone());
        ops::Schemas(store)
    }

    fn appender(&self, schemas: &ops::Schemas) -> Appender {
        let broker = BrokerId(self.config.broker_id);
        Appender::new(
            Arc::clone(self.config),
            self.node.transaction_steps.clone(),
            ProducerIds::new(self.node.controller.clone(), broker),
            Arc::clone(&schemas.0),
            Arc::clone(self.metrics),
            self.clock.clone(),
            self.stop.clone(),
        )
    }

    fn reader(&self) -> Reader {
        Reader::new(
            Arc::clone(self.config),
            self.budget.clone(),
            self.partitions.clone(),
            Arc::clone(self.metrics),
            self.stop.clone(),
        )
    }

    /// Also starts the task that builds the searcher's indexes.
    fn searcher(&self, reader: &Arc<Reader>, schemas: &ops::Schemas) -> Arc<ops::Searcher> {
        let health = Arc::clone(&self.node.health);
        let fs = Arc::clone(health.store().fs());
        let searcher = ops::Searcher::new(Arc::clone(reader), Arc::clone(&schemas.0), fs);
        let searcher = Arc::new(searcher);
        let indexer = ops::Indexer {
            searcher: Arc::clone(&searcher),
            health,
        };
        self.node.spawn_until(|stop| indexer.run(stop));
        searcher
    }

    fn queues(&self, reader: &Arc<Reader>, authorizer: Arc<Authorizer>) -> ops::Queues {
        let (leaders, controller) = (&self.node.queue_leaders, &self.node.controller);
        ops::Queues::new(
            Arc::clone(reader),
            leaders.clone(),
            controller.clone(),
            authorizer,
            self.clock.clone(),
        )
    }

    fn groups(&self) -> ops::Groups {
        ops::Groups {
            owners: Arc::clone(&self.node.transaction_steps.owners),
            connections: Default::default(),
            coordinators: self.coordinators(),
            coordination: Arc::clone(&self.node.coordination),
            queue_leaders: self.node.queue_leaders.clone(),
            stop: self.stop.clone(),
        }
    }

    fn backups(&self) -> ops::Backups {
        ops::Backups {
            config: Arc::clone(self.config),
            controller: self.node.controller.clone(),
            partitions: self.partitions.clone(),
            peers: self.node.peers.clone(),
            bucket: self.node.bucket.clone(),
        }
    }

    fn topics(&self) -> ops::Topics {
        ops::Topics {
            backups: self.backups(),
            config: Arc::clone(self.config),
            controller: self.node.controller.clone(),
            evictions: Evictions {
                hosted: Arc::clone(&self.partitions.hosted),
                cluster: Arc::clone(&self.partitions.cluster),
                peers: self.node.peers.clone(),
            },
            health: Arc::clone(&self.node.health),
            partitions: self.partitions.clone(),
            reconciled: self.node.reconciled.clone(),
        }
    }

    fn cluster(&self) -> ops::Cluster {
        ops::Cluster {
            config: Arc::clone(self.config),
            budget: self.budget.clone(),
            clients: self.clients.clone(),
            controller: self.node.controller.clone(),
            health: Arc::clone(&self.node.health),
            partitions: self.partitions.clone(),
            peers: self.node.peers.clone(),
            reconciled: self.node.reconciled.clone(),
            shards: self.node.shards.clone(),
            watches: Arc::new(Semaphore::new(self.config.admin.max_watches)),
            stop: self.stop.clone(),
        }
    }

    fn placement(&self) -> ops::Placement {
        ops::Placement {
            disks: self.node.disks.clone(),
            config: Arc::clone(self.config),
            controller: self.node.controller.clone(),
            partitions: self.partitions.clone(),
        }
    }

    fn access(&self) -> ops::AccessControl {
        let (cluster, metrics) = (Arc::clone(&self.node.cluster), Arc::clone(self.metrics));
        let (audit, clock) = (self.audit.clone(), self.clock.clone());
        let authorizer = Authorizer::new(self.config, cluster, audit, metrics, clock);
        ops::AccessControl {
            config: Arc::clone(self.config),
            controller: self.node.controller.clone(),
            peers: self.node.peers.clone(),
            authorizer: Arc::new(authorizer),
            audit: self.audit.clone(),
            clock: self.clock.clone(),
        }
    }

    fn authenticator(&self) -> Authenticator {
        Authenticator::new(login::Sources {
            config: Arc::clone(self.config),
            cluster: Arc::clone(&self.node.cluster),
            clock: self.clock.clone(),
            audit: self.audit.clone(),
            metrics: self.metrics.logins.clone(),
        })
    }

    fn recovery(&self) -> ops::Recovery {
        ops::Recovery {
            config: Arc::clone(self.config),
            controller: self.node.controller.clone(),
            partitions: self.partitions.clone(),
            peers: self.node.peers.clone(),
            steps: self.node.transaction_steps.clone(),
        }
    }

    fn erasures(&self) -> ops::Erasures {
        ops::Erasures {
            controller: self.node.controller.clone(),
            partitions: self.partitions.clone(),
            bucket: self.node.bucket.clone(),
        }
    }

    fn scrubbing(&self) -> ops::Scrubbing {
        ops::Scrubbing {
            partitions: self.partitions.clone(),
            metrics: self.metrics.scrub.clone(),
        }
    }

    /// The operations that both protocols share, with their limits.
    pub(super) fn operations(&self) -> Operations {
        let access = self.access();
        let groups = self.groups();
        let schemas = self.schemas();
        let appender = Arc::new(self.appender(&schemas));
        let reader = Arc::new(self.reader());
        let queues = Arc::new(self.queues(&reader, Arc::clone(&access.authorizer)));
        let searcher = self.searcher(&reader, &schemas);
        Operations {
            authenticator: Arc::new(self.authenticator()),
            authorizer: Arc::clone(&access.authorizer),
            access,
            config: Arc::clone(self.config),
            budget: self.budget.clone(),
            metrics: Arc::clone(self.metrics),
            transactions: ops::Transactions {
                groups: groups.clone(),
                appender: Arc::clone(&appender),
                steps: self.node.transaction_steps.clone(),
            },
            appender,
            queues,
            reader,
            searcher,
            groups,
            topics: self.topics(),
            schemas,
            cluster: self.cluster(),
            placement: self.placement(),
            recovery: self.recovery(),
            scrubbing: self.scrubbing(),
            erasures: self.erasures(),
            backups: self.backups(),
        }
    }
}
