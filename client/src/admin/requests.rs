//! The requests behind the queries of [`Admin`](super::Admin). They return the protocol's messages,
//! from which the queries make their own types.

mod cluster;
mod groups;
#[cfg(feature = "tools")]
mod moves;
