//! Connections that a broker makes for a client of its web listener.

use std::net::SocketAddr;
use std::sync::Arc;

use highwater_access::Login;
use tokio::io::DuplexStream;

use super::direct::{DirectCalls, DirectServer};

/// The client for whom a connection is relayed. The broker that serves it has checked its
/// credential, and checks before each request that the login still holds.
#[derive(Clone, Debug)]
pub struct WebClient {
    pub address: SocketAddr,
    pub login: Arc<Login>,
}

/// A connection whose calls are those of `client`.
#[derive(Debug)]
pub struct Relayed {
    pub(super) stream: DuplexStream,
    pub(super) client: WebClient,
    pub(super) direct: DirectServer,
}

impl Relayed {
    /// Also returns the means to make calls of this connection without HTTP/2.
    pub fn new(stream: DuplexStream, client: WebClient) -> (Self, DirectCalls) {
        let direct = DirectServer::default();
        let calls = direct.calls();
        let relayed = Self {
            stream,
            client,
            direct,
        };
        (relayed, calls)
    }
}
