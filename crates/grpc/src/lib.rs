//! The gRPC services, one file each.
//!
//! A method decodes its request, calls one operation, and encodes the answer. The operation
//! validates and authorizes the request.

#![expect(missing_docs, reason = "only the broker's own crates use it")]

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

pub use access::Access;
pub use admin::Admin;
pub use auth::Auth;
pub use clock::Clock;
pub use cluster::Cluster;
pub use connections::Connections;
pub use fetch::Fetch;
pub use groups::Groups;
pub use offsets::Offsets;
pub use placement::Placement;
pub use produce::Produce;
pub use recovery::Recovery;
pub use scrub::Scrub;
pub use slow_log::SlowLog;
pub use transactions::Transactions;
