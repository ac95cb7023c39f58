//! Connections: listeners, handshakes, and what every call passes before its handler.

mod call_span;
mod gate;
mod half_open;
mod handshake;
mod listener;
pub(crate) mod meter;
mod metered_body;
mod pacing;
mod paid_body;
#[cfg(test)]
pub(crate) mod raw_codec;
pub(crate) mod schema;
mod stall;

#[cfg(feature = "otlp")]
pub(crate) use call_span::CALL_TARGET;
pub(crate) use gate::{GateLayer, caller, explain};
pub(crate) use listener::{
    Connection, ConnectionInfo, Connections, HalfOpenLimits, Listener, ListenerName,
};
pub(crate) use metered_body::MessageCharges;
pub(crate) use paid_body::AnswerCharges;
pub(crate) use stall::Stalls;
