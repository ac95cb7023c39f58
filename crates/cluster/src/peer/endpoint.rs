//! Connections to other brokers.

use std::io;
use std::time::Duration;

use futures::future::BoxFuture;
use highwater_net::Owners;
use highwater_net::tls::Dial;
use highwater_proto::BrokerId;
use http::Uri;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint, Error};
use tower::Service;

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
    proof: Proof,
}

/// How the other end shows that it is a broker.
enum Proof {
    Certificate(Dial),
    SystemUser(Owners),
    None,
}

impl Way {
    /// The route to `broker` at `address`; `None` if that is not a valid host and port.
    pub(super) fn to(broker: BrokerId, address: &Address, shared: &Shared) -> Option<Self> {
        let endpoint = endpoint(address)?;
        let (endpoint, proof) = match (&shared.tls, &shared.owners) {
            // The TLS dialer has its own timeouts. An endpoint's timeout would cover all its
            // steps together.
            (Some(tls), _) => (endpoint, Proof::Certificate(tls.dial(broker))),
            (None, Some(owners)) => (
                endpoint.connect_timeout(ACCEPT_TIMEOUT),
                Proof::SystemUser(owners.clone()),
            ),
            (None, None) => (endpoint.connect_timeout(CONNECT_TIMEOUT), Proof::None),
        };
        Some(Self { endpoint, proof })
    }

    /// The connection, established.
    pub(super) async fn connect(self) -> Result<Channel, Error> {
        let endpoint = self.endpoint;
        match self.proof {
            Proof::Certificate(dial) => endpoint.connect_with_connector(dial).await,
            Proof::SystemUser(owners) => endpoint.connect_with_connector(to_owner(owners)).await,
            Proof::None => endpoint.connect().await,
        }
    }

    /// The connection, established when it is first used, and again when it is lost.
    pub(super) fn connect_lazy(self) -> Channel {
        let endpoint = self.endpoint;
        match self.proof {
            Proof::Certificate(dial) => endpoint.connect_with_connector_lazy(dial),
            Proof::SystemUser(owners) => endpoint.connect_with_connector_lazy(to_owner(owners)),
            Proof::None => endpoint.connect_lazy(),
        }
    }
}

type Connecting = BoxFuture<'static, io::Result<TokioIo<TcpStream>>>;

fn to_owner(
    owners: Owners,
) -> impl Service<Uri, Response = TokioIo<TcpStream>, Error = io::Error, Future = Connecting> {
    tower::service_fn(move |uri: Uri| -> Connecting {
        let owners = owners.clone();
        Box::pin(async move {
            let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
            let stream = owners.connect(host, uri.port_u16().unwrap_or_default());
            stream.await.map(TokioIo::new)
        })
    })
}

fn endpoint(address: &Address) -> Option<Endpoint> {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).ok()?;
    Some(
        endpoint
            .tcp_nodelay(true)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_frame_size(FRAME_BYTES)
            .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
            .keep_alive_timeout(KEEPALIVE_TIMEOUT)
            .keep_alive_while_idle(true),
    )
}
