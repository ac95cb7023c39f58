//! Wiring, startup, shutdown and offline tools.

mod administrators;
mod allocator;
mod broker;
mod builder;
pub mod command_line;
mod connector;
mod listeners;
mod logging;
mod offline;
mod opening;
#[cfg(feature = "otlp")]
mod otlp;
#[cfg(test)]
mod peer_authorization;
mod probe;
#[cfg(test)]
mod rights;
#[cfg(test)]
mod screening;
mod secrets;
mod services;
#[cfg(test)]
mod transaction_cleanup;
mod web;

pub use allocator::keep_freed_buffers;
pub use broker::{Addresses, Broker};
pub use builder::BrokerBuilder;
pub use connector::Connector;
