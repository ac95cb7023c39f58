//! The last step of a start: the servers for clients, and the tasks that watch over them.

use std::sync::Arc;
use std::time::Duration;

use highwater_cluster::Partitions;
use highwater_config::Config;
use highwater_consensus::Clock;
use highwater_http::{Pages, Sources};
use highwater_kafka_server as kafka;
use highwater_net::audit::Audit;
use highwater_net::budget::Budget;
use highwater_net::clients::Clients;
use highwater_net::health::Readiness;
use highwater_net::metrics::Metrics;
use highwater_net::schema::Schema;
use highwater_net::tls::Tls;
use highwater_net::{Connections, GateLayer, ListenerName, Stalls};
use highwater_node::Node;
use highwater_operations::GroupLags;
use highwater_proto::BrokerId;
use highwater_proto::task::spawn;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

use super::administrators::FirstAdmin;
use super::listeners::ClientListeners;
use super::services::Services;
use super::{secrets, web};

/// The inputs needed to start serving clients.
pub(super) struct Opening<'a> {
    pub(super) config: &'a Arc<Config>,
    pub(super) node: &'a Node,
    pub(super) first_admin: Option<FirstAdmin>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) audit: Audit,
    pub(super) schema: Schema,
    pub(super) clock: Clock,
    pub(super) readiness: &'a Readiness,
    pub(super) pages: &'a Pages,
    pub(super) stop: &'a CancellationToken,
    pub(super) abort: &'a CancellationToken,
}

/// The running client servers.
pub(super) struct Open {
    pub(super) health: HealthReporter,
    /// The last one watches over connections, and ends after the others.
    pub(super) servers: [JoinHandle<()>; 3],
    pub(super) web: JoinHandle<()>,
    /// Stops the web listener before the others.
    pub(super) stop_web: CancellationToken,
    #[cfg(test)]
    pub(super) routes: highwater_net::Methods,
}

impl Opening<'_> {
    pub(super) async fn open(
        mut self,
        mut listeners: ClientListeners,
        connections: Vec<(ListenerName, Connections)>,
        tls: Option<Tls>,
    ) -> Open {
        let (config, node, first_admin) = (self.config, self.node, self.first_admin.take());
        listeners.prepare_logins(config, &self.metrics, &self.audit, self.abort);
        listeners.take_relayed(config, &node.relay, self.abort);
        let (budget, stalls) = (Budget::new(config.requests.memory_bytes), Stalls::new());
        let partitions = partitions(config, node);
        let services = self.services(&partitions, &budget, listeners.connected);
        let operations = services.operations();
        let routes = highwater_grpc::routes(&operations, self.stop);
        let authorizer = Arc::clone(&operations.authorizer);
        let authenticator = Arc::clone(&operations.authenticator);
        let watching = self.watch(&operations, &stalls, tls.clone(), listeners.can_have_socket);
        if let Some(admin) = first_admin {
            let access = operations.access.clone();
            admin.create(access, self.stop.clone()).await;
        }
        let stop_web = self.stop.child_token();
        let web = web::serve(listeners.web, &operations, &node.relay, &stop_web);
        let web = self.spawn(web);
        let first_method = self.schema.method_names().len();
        let kafka = kafka::serve(listeners.kafka, operations, first_method, self.stop.clone());
        let kafka = self.spawn(kafka);
        let lags = GroupLags::new(services.coordinators());
        let sources = Sources {
            metrics: Arc::clone(services.metrics),
            readiness: self.readiness.clone(),
            budget: budget.clone(),
            partitions,
            health: Arc::clone(&node.health),
            shards: node.shards.clone(),
            peers: node.peers.clone(),
            clock: Arc::clone(&node.queue_leaders.clock),
            has_caught_up: false.into(),
            connections,
            tls,
        };
        self.pages.complete(sources, lags);
        let gate = GateLayer::new(
            authorizer,
            self.schema,
            budget,
            stalls,
            &config.requests,
            &config.server.http2,
            self.metrics,
        );
        #[cfg(test)]
        let behind_the_gate = routes.clone();
        let (health, serving) = highwater_grpc::serve(
            &config.server.http2,
            listeners.grpc,
            authenticator,
            gate,
            routes,
            self.stop,
        );
        highwater_grpc::report_health(&health, ServingStatus::Serving).await;
        let serving = spawn(unless_aborted(self.abort.clone(), serving));
        Open {
            health,
            servers: [serving, kafka, watching],
            web,
            stop_web,
            #[cfg(test)]
            routes: behind_the_gate,
        }
    }

    fn services<'a>(
        &'a self,
        partitions: &'a Partitions,
        budget: &'a Budget,
        clients: Clients,
    ) -> Services<'a> {
        Services {
            config: self.config,
            node: self.node,
            partitions,
            budget,
            clients,
            metrics: &self.metrics,
            audit: self.audit.clone(),
            clock: self.clock.clone(),
            stop: self.stop,
        }
    }

    fn spawn(&self, server: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
        spawn(unless_aborted(self.abort.clone(), server))
    }

    /// Spawns the background tasks, which run until the last request has ended.
    fn watch(
        &self,
        operations: &highwater_operations::Operations,
        stalls: &Stalls,
        tls: Option<Tls>,
        has_directory: bool,
    ) -> JoinHandle<()> {
        let secrets = secrets::watch(self.config, has_directory, &self.node.health, self.stop);
        if let Some(tls) = tls {
            tls.record_refusals_in(self.audit.clone(), self.metrics.logins.failures.clone());
            self.node.health.watch_certificate(tls);
        }
        let stall_timeout = Duration::from_millis(self.config.server.stall_timeout_ms.into());
        let stalls = stalls.clone().run(stall_timeout, self.abort.clone());
        let audit = self.audit.clone().run(self.abort.clone());
        let rules = operations.access.clone().confirm_rules(self.stop.clone());
        let sessions = Arc::clone(&operations.authenticator).run(Arc::clone(&self.node.health));
        let sessions = unless_aborted(self.abort.clone(), sessions);
        let queues = Arc::clone(&operations.queues).keep();
        spawn(async move {
            tokio::join!(stalls, audit, rules, sessions, secrets, queues);
        })
    }
}

fn partitions(config: &Config, node: &Node) -> Partitions {
    Partitions::new(
        BrokerId(config.broker_id),
        Arc::clone(&node.cluster),
        Arc::clone(&node.hosted),
        &node.peers,
    )
}

pub(super) async fn unless_aborted(abort: CancellationToken, work: impl Future<Output = ()>) {
    tokio::select! {
        () = work => {}
        () = abort.cancelled() => {}
    }
}
