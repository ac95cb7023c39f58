//! A whole broker, asked over gRPC.

mod bad_input;
mod compressed;
mod embedded;
mod expected_offset;
mod fuzz;
mod good_traffic;
mod groups;
mod listeners;
mod memory;
mod metrics;
mod purge;
mod raw_call;
mod serving;
mod subscription;
mod test_broker;
mod tiny_messages;
mod transactions;
