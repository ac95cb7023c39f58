//! Kafka's protocol: connections, and a handler for each API.
//!
//! A handler translates its request, calls the [operations](highwater_operations) that gRPC calls,
//! and translates the answer. `dispatch` lists the handlers, `codes` maps reasons to error codes.

mod acknowledgements;
mod acls;
mod api_versions;
mod call;
mod classic_groups;
mod client_quotas;
mod cluster;
mod cluster_configs;
mod codes;
mod config_entries;
mod configs;
mod connection;
mod consumer_groups;
mod cut_off;
mod dispatch;
mod fetch;
mod fetch_session;
mod find_coordinator;
mod frames;
mod gap;
mod group_administration;
mod group_offsets;
mod ids;
mod items;
mod list_offsets;
mod log_dirs;
mod members;
mod metadata;
mod offsets_topic;
mod open_batches;
mod partitions;
mod pool;
mod port;
mod produce;
mod reassignments;
mod sasl;
mod scram_credentials;
mod share_fetch;
mod share_groups;
mod share_sessions;
mod throttle;
mod topics;
mod transaction_administration;
mod transactions;

pub use connection::serve;
pub use dispatch::method_names;
