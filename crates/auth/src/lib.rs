//! How a client proves who it is: the SASL mechanisms, tokens, and names from certificates.
//!
//! Brokers and clients share this code. Times, nonces and keys are arguments; only
//! [`mod@file`] reads files, and only [`Secret`] draws random numbers.
//!
//! Left out: channel binding, which Kafka's clients do not offer, and Kerberos.

#[cfg(feature = "server")]
pub mod certificate;
pub mod file;
#[cfg(feature = "server")]
pub mod jwt;
#[cfg(feature = "server")]
pub mod revocation;
pub mod sasl;
pub mod scram;
mod secret;
#[cfg(feature = "tls")]
pub mod tls;

pub use sasl::{Malformed, Mechanism};
pub use secret::Secret;

/// What stands before its id in the name that a broker's certificate gives it.
pub const BROKER_NAME_PREFIX: &str = "broker-";

/// The socket in a broker's data directory, at which the broker's own user is an administrator.
pub const LOCAL_SOCKET: &str = "admin.sock";
