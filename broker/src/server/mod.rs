//! Wiring, startup, shutdown and offline tools.

mod administrators;
mod allocator;
mod broker;
mod builder;
pub mod command_line;
mod connector;
mod listeners;
mod offline;
#[cfg(feature = "otlp")]
mod otlp;
#[cfg(test)]
mod rights;
mod secrets;
mod services;

pub use allocator::keep_freed_buffers;
pub use broker::{Addresses, Broker};
pub use builder::BrokerBuilder;
pub use connector::Connector;
