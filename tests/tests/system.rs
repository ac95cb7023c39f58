//! Tests of whole systems. They are one program, because each program links the whole broker.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on says where")]

mod clock;
mod cluster;
mod embedded;
mod examples;
mod faults;
mod groups;
mod queues;
mod released;
mod samples;
mod schemas;
mod search;
mod security;
