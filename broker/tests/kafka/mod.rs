//! Kafka's protocol on the wire, against brokers inside the test.

mod access;
mod administration;
mod bad_input;
mod connection;
mod fetch;
mod groups;
mod metadata;
pub(crate) mod object_storage;
mod old_logs;
mod produce;
mod records;
mod replicas;
mod sasl;
mod sessions;
mod share_groups;
mod topic_configs;
mod transactions;
