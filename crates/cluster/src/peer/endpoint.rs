//! Connections to other brokers.

use std::time::Duration;

use highwater_net::Owners;
use highwater_proto::BrokerId;
use highwater_proto::rpc::Connector;
use http::Uri;
use hyper_util::rt::TokioIo;
use tonic::transport::{Channel, Endpoint, Error};

use super::routes::Address;
use super::shared::Shared;

/// How long connecting may take without TLS, once the name is looked up. A broker that does not
/// answer by then is not up.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The same where the other broker must also accept the connection: as long as an unanswered
/// connection would last.
const ACCEPT_TIMEOUT: Duration = KEEPALIVE_INTERVAL.saturating_add(KEEPALIVE_TIMEOUT);
/// Idle time before an HTTP/2 keepalive ping, so that a dead connection is detected and replaced.
pub(super) const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// How long to wait for the reply to a ping before closing the connection.
pub(super) const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum unread bytes in flight on one stream. This is enough for 10 Gbit/s over 6 ms, and bounds
/// the memory that a stalled reader can make this broker hold.
pub(super) const STREAM_WINDOW_BYTES: u32 = 8 << 20;
/// The same for all streams of a connection.
pub(super) const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;
/// The largest HTTP/2 frame accepted. The default of 16 KiB costs a read and a wake-up per frame.
pub(super) const FRAME_BYTES: u32 = 1 << 20;

/// How to connect to one broker.
pub(super) struct Way {
    endpoint: Endpoint,
    connector: Connector,
}

impl Way {
    /// The route to `broker` at `address`; `None` if that is not a valid host and port.
    pub(super) fn to(broker: BrokerId, address: &Address, shared: &Shared) -> Option<Self> {
        let endpoint = endpoint(address)?;
        let (endpoint, connector) = match (&shared.tls, &shared.owners) {
            // The TLS dialer has its own timeouts. An endpoint's timeout would cover all its
            // steps together.
            (Some(tls), _) => (endpoint, Connector::new(tls.dial(broker))),
            (None, Some(owners)) => (
                endpoint.connect_timeout(ACCEPT_TIMEOUT),
                to_owner(owners.clone()),
            ),
            (None, None) => (endpoint, Connector::tcp(Some(CONNECT_TIMEOUT))),
        };
        Some(Self {
            endpoint,
            connector,
        })
    }

    /// The connection, established.
    pub(super) async fn connect(self) -> Result<Channel, Error> {
        self.connector.connect(&self.endpoint).await
    }

    /// The connection, established when it is first used, and again when it is lost.
    pub(super) fn connect_lazy(self) -> Channel {
        self.connector.connect_lazy(&self.endpoint)
    }
}

/// Connects only to a process of a system user that may run a broker.
fn to_owner(owners: Owners) -> Connector {
    Connector::new(tower::service_fn(move |uri: Uri| {
        let owners = owners.clone();
        async move {
            let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
            let stream = owners.connect(host, uri.port_u16().unwrap_or_default());
            stream.await.map(TokioIo::new)
        }
    }))
}

fn endpoint(address: &Address) -> Option<Endpoint> {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).ok()?;
    Some(
        endpoint
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_frame_size(FRAME_BYTES)
            .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
            .keep_alive_timeout(KEEPALIVE_TIMEOUT)
            .keep_alive_while_idle(true),
    )
}
