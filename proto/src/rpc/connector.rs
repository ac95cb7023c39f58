//! Makes channels over any kind of connection.

use std::fmt;
use std::time::Duration;

use hyper::rt::{Read, Write};
use hyper_util::client::legacy::connect::HttpConnector;
use tonic::codegen::StdError;
use tonic::transport::{Channel, Endpoint, Error, Uri};
use tower::util::BoxCloneSyncService;
use tower::{Service, ServiceExt as _};

use super::BoxFuture;

trait Connection: Read + Write + Send + Unpin {}

impl<T: Read + Write + Send + Unpin> Connection for T {}

/// A service from an address to a connection, with its type erased.
///
/// tonic compiles its channel for each type of connector, and an HTTP/2 client in each crate that
/// connects. With this type, both are compiled once.
#[derive(Clone)]
pub struct Connector(BoxCloneSyncService<Uri, Box<dyn Connection>, StdError>);

impl Connector {
    /// Erases the type of `service`.
    pub fn new<C>(service: C) -> Self
    where
        C: Service<Uri> + Clone + Send + Sync + 'static,
        C::Response: Read + Write + Send + Unpin + 'static,
        C::Future: Send + 'static,
        StdError: From<C::Error>,
    {
        let service = service.map_result(|connected| match connected {
            Ok(connection) => Ok(Box::new(connection) as Box<dyn Connection>),
            Err(error) => Err(StdError::from(error)),
        });
        Self(BoxCloneSyncService::new(service))
    }

    /// Connects over TCP, without Nagle's delay. If a name resolves to several addresses, they
    /// share the `timeout`.
    #[must_use]
    pub fn tcp(timeout: Option<Duration>) -> Self {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(timeout);
        Self::new(tcp)
    }

    /// Connects to `endpoint` now, and again whenever the connection is lost.
    pub fn connect(self, endpoint: &Endpoint) -> BoxFuture<'_, Result<Channel, Error>> {
        connect_boxed(endpoint, self.0)
    }

    /// Connects to `endpoint` at the first call, and again whenever the connection is lost.
    pub fn connect_lazy(self, endpoint: &Endpoint) -> Channel {
        endpoint.connect_with_connector_lazy(self.0)
    }
}

/// Generic, because the compiler fails to prove the future `Send` for a type that contains `dyn`.
fn connect_boxed<C>(endpoint: &Endpoint, connector: C) -> BoxFuture<'_, Result<Channel, Error>>
where
    C: Service<Uri> + Send + 'static,
    C::Response: Read + Write + Send + Unpin + 'static,
    C::Future: Send + 'static,
    C::Error: Send,
    StdError: From<C::Error>,
{
    Box::pin(endpoint.connect_with_connector(connector))
}

impl fmt::Debug for Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Connector")
    }
}
