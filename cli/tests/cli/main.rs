//! The `highwater` command, run as its users run it.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod access;
mod bench;
mod consume_group;
mod explain;
mod help;
mod lost_tail;
mod mirror;
mod processes;
mod queue_work;
mod released;
mod standby;
mod support;
mod tls;
mod top;
mod transcripts;
