//! Tests of whole brokers. They are one program, because each program links the whole broker.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on says where")]

mod cluster;
mod config;
mod grpc;
mod kafka;
mod threads;
