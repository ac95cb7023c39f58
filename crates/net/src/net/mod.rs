//! Listeners, handshakes and request admission.

mod authentication;
mod call_span;
mod connection;
mod direct;
mod gate;
mod grpc_server;
mod half_open;
mod handshake;
mod listener;
mod local_socket;
pub mod meter;
mod metered_body;
mod methods;
mod owners;
mod pacing;
mod paid_body;
mod pending;
#[cfg(any(test, feature = "testing"))]
pub mod raw_codec;
mod relayed;
pub mod schema;
#[cfg(target_os = "linux")]
mod sendfile;
mod socket_table;
mod stall;

pub use authentication::Authentication;
pub use call_span::{CALL_TARGET, trace_calls};
pub use connection::{Connection, ConnectionInfo};
pub use direct::{DirectCalls, DirectTarget};
pub use gate::{GateLayer, caller, explain};
pub use grpc_server::serve_grpc;
pub use listener::{Connections, HalfOpenLimits, Listener, ListenerName};
pub use metered_body::MessageCharges;
pub use methods::{Handler, Methods, ResponseFuture, UnaryHandler};
pub use owners::Owners;
pub use paid_body::AnswerCharges;
pub use relayed::{Relayed, WebClient};
pub use stall::Stalls;
