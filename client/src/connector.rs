//! How connections are made: over TCP, or by a custom connector.

use highwater_proto::rpc::Connector;
use tonic::transport::Endpoint;

/// The connector for `endpoint`: the custom one if the user has supplied one, and otherwise TCP.
pub(crate) fn connector_for(endpoint: &Endpoint, custom: Option<&Connector>) -> Connector {
    if let Some(custom) = custom {
        return custom.clone();
    }
    // This is the transport's default connector. Supplying it here puts name resolution, connecting
    // and the TLS handshake under one timeout.
    Connector::tcp(endpoint.get_connect_timeout())
}
