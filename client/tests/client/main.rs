//! The client against a fake broker.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod admin;
mod by_key;
mod cluster;
mod consumer;
mod fake_broker;
mod group;
mod producer;
mod silence;
