//! All operations in one value, for the front ends.

use std::sync::Arc;

use highwater_config::Config;
use highwater_net::access::Authorizer;
use highwater_net::budget::Budget;
use highwater_net::login::Authenticator;
use highwater_net::metrics::Metrics;

use crate::{
    AccessControl, Appender, Backups, Cluster, Erasures, Groups, Placement, Queues, Reader,
    Recovery, Schemas, Scrubbing, Searcher, Topics, Transactions,
};

/// What the handlers of requests work with.
#[derive(Clone)]
pub struct Operations {
    pub config: Arc<Config>,
    pub authenticator: Arc<Authenticator>,
    pub budget: Budget,
    pub metrics: Arc<Metrics>,
    pub authorizer: Arc<Authorizer>,
    pub access: AccessControl,
    pub appender: Arc<Appender>,
    pub reader: Arc<Reader>,
    pub searcher: Arc<Searcher>,
    pub groups: Groups,
    pub queues: Arc<Queues>,
    pub transactions: Transactions,
    pub topics: Topics,
    pub schemas: Schemas,
    pub cluster: Cluster,
    pub placement: Placement,
    pub recovery: Recovery,
    pub scrubbing: Scrubbing,
    pub backups: Backups,
    pub erasures: Erasures,
}
