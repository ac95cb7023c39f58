//! Listeners, handshakes and request admission.

mod authentication;
mod call_span;
mod connection;
mod gate;
mod half_open;
mod handshake;
mod listener;
mod local_socket;
pub(crate) mod meter;
mod metered_body;
mod owners;
mod pacing;
mod paid_body;
mod pending;
#[cfg(test)]
pub(crate) mod raw_codec;
pub(crate) mod schema;
#[cfg(target_os = "linux")]
mod sendfile;
mod socket_table;
mod stall;

pub(crate) use authentication::Authentication;
#[cfg(feature = "otlp")]
pub(crate) use call_span::CALL_TARGET;
pub(crate) use connection::{Connection, ConnectionInfo};
pub(crate) use gate::{GateLayer, caller, explain};
pub(crate) use listener::{Connections, HalfOpenLimits, Listener, ListenerName};
pub(crate) use metered_body::MessageCharges;
pub(crate) use owners::Owners;
pub(crate) use paid_body::AnswerCharges;
pub(crate) use stall::Stalls;
