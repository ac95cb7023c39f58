//! Consumer groups as a program sees them, with the client crate and a broker in one process.

mod admin;
mod api;
mod by_key;
mod commits;
mod conveniences;
mod identity;
mod membership;
mod misuse;
mod processed;
mod reset;
mod sqlite;
mod stage;
mod tasks;
mod transactions;
mod worker;
