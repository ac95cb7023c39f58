//! What a request meets before an operation: listeners, logins, access rules and limits.
//!
//! The modules that record what happens are here too, because all of these write to them.

#![expect(missing_docs, reason = "only the broker's own crates use it")]

pub mod access;
pub mod audit;
pub mod budget;
pub mod clients;
mod fair_share;
pub mod health;
pub mod http1;
pub mod login;
pub mod metrics;
mod net;
pub mod open_files;
pub mod recent_log;
pub mod tls;

pub use fair_share::fair_share;
pub use net::*;
