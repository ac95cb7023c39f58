//! Apps as their authors see them: in the test driver, and on brokers.

#![allow(clippy::unwrap_used)]

mod arrivals;
#[path = "../../../tests/src/backup.rs"]
#[expect(
    dead_code,
    unreachable_pub,
    reason = "the system tests export all of it"
)]
mod backup;
mod brokers;
mod examples;
mod fixture;
mod joins;
mod lookups;
mod mistakes;
mod operators;
mod order;
mod patterns;
mod paused_producers;
mod pictures;
#[path = "../../examples/support/mod.rs"]
#[expect(dead_code, reason = "the command line of the examples")]
mod support;
mod tables;
mod time;
mod time_order;
mod timeline;
mod topics;
mod waiting;
