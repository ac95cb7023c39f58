//! The gRPC services, one file each.
//!
//! A method decodes its request, calls one operation, and encodes the answer. The operation
//! validates and authorizes the request.

mod access;
mod admin;
mod auth;
mod clock;
mod cluster;
mod connections;
mod decode;
mod due_partitions;
mod encode;
mod erasures;
mod fetch;
mod groups;
mod in_flight;
mod offsets;
mod placement;
mod produce;
mod produce_stream;
mod queues;
mod recovery;
mod remote;
mod routes;
mod schemas;
mod scrub;
mod search;
mod server;
mod slow_log;
mod subscribe;
mod transactions;
mod upkeep;

pub use routes::routes;
pub use server::{report_health, serve};
