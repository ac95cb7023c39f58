//! Connections that a broker makes for a client of its web listener.

use std::net::SocketAddr;
use std::sync::Arc;

use highwater_access::Login;
use tokio::io::DuplexStream;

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
    pub stream: DuplexStream,
    pub client: WebClient,
}
