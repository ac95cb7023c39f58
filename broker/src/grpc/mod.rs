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
mod fetch;
mod groups;
mod in_flight;
mod offsets;
mod placement;
mod produce;
mod produce_stream;
mod recovery;
mod scrub;
mod slow_log;
mod subscribe;
mod transactions;

pub(crate) use access::Access;
pub(crate) use admin::Admin;
pub(crate) use auth::Auth;
pub(crate) use clock::Clock;
pub(crate) use cluster::Cluster;
pub(crate) use connections::Connections;
pub(crate) use fetch::Fetch;
pub(crate) use groups::Groups;
pub(crate) use offsets::Offsets;
pub(crate) use placement::Placement;
pub(crate) use produce::Produce;
pub(crate) use recovery::Recovery;
pub(crate) use scrub::Scrub;
pub(crate) use slow_log::SlowLog;
pub(crate) use transactions::Transactions;
