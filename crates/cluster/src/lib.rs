//! A broker among the others: its connections to them, its requests to the controller, the
//! coordinators and the leaders of partitions, and the time that they agree on.

#![expect(missing_docs, reason = "only the broker's own crates use it")]

pub mod api_error;
mod cluster;
pub mod peer;
pub mod startup;
pub mod trusted_clock;

pub use cluster::*;
