//! Kafka's protocol: connections, and a handler for each API.
//!
//! A handler translates its request, calls the [operations](crate::ops) that gRPC calls, and
//! translates the answer. `dispatch` lists the handlers, `codes` maps reasons to error codes.
//!
//! Left out: transactions, SASL, fetch sessions, share groups.

mod api_versions;
mod call;
mod codes;
mod connection;
mod dispatch;
mod fetch;
mod frames;
mod ids;
mod list_offsets;
mod metadata;
mod produce;

pub(crate) use connection::serve;
pub(crate) use dispatch::{Operations, method_names};
