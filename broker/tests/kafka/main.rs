//! Kafka's protocol on the wire, against brokers inside the test.

#![allow(clippy::unwrap_used, reason = "helpers of tests may panic")]

mod access;
mod administration;
mod bad_input;
mod connection;
mod fetch;
mod groups;
mod metadata;
mod old_logs;
mod produce;
mod records;
mod replicas;
mod sasl;
mod transactions;
