//! Connections to every broker for the clients of this broker's web listener.
//!
//! They end at the gRPC services for clients, in memory or through the peer port, and carry the
//! client's login. So rules, quotas and the audit log apply where they do for every other client.

use std::io;
use std::net::SocketAddr;
use std::str::FromStr as _;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt as _, TryStreamExt as _, future};
use highwater_access::{Login, Method, Principal};
use highwater_config::CLIENT_LISTENER;
use highwater_controller::ClusterView;
use highwater_controller::wire::encode_cluster_id;
use highwater_net::{DirectCalls, Relayed, WebClient};
use highwater_proto::internal::v1 as wire;
use highwater_proto::task::spawn;
use highwater_proto::{ApiError, BrokerId, Reason};
use tokio::io::{AsyncWriteExt as _, DuplexStream, WriteHalf};
use tokio::sync::mpsc;
use tokio_util::io::ReaderStream;
use tonic::{Status, Streaming};
use wire::relay_service_client::RelayServiceClient;

use crate::peer::{Channels, Peers};

/// Bytes in flight in one direction of a connection, at each of its ends.
const BUFFER_BYTES: usize = 128 << 10;
/// Connections that wait to be accepted.
const WAITING_CONNECTIONS: usize = 64;

pub(super) type RelayResponses = BoxStream<'static, Result<wire::RelayResponse, Status>>;

/// Makes relayed connections, and takes those of other brokers. Clones share their connections.
#[derive(Clone)]
pub struct Relay {
    cluster: Arc<ClusterView>,
    peers: Peers,
    door: Arc<OnceLock<mpsc::Sender<Relayed>>>,
    /// Apart from the brokers' own, whose calls must not wait for those of users.
    channels: Arc<Channels>,
}

impl Relay {
    pub fn new(cluster: Arc<ClusterView>, peers: Peers) -> Self {
        Self {
            cluster,
            peers,
            door: Arc::default(),
            channels: Arc::default(),
        }
    }

    /// The connections that end at this broker. They are refused until the first call of this.
    pub fn incoming(&self) -> mpsc::Receiver<Relayed> {
        let (door, incoming) = mpsc::channel(WAITING_CONNECTIONS);
        self.door.get_or_init(|| door);
        incoming
    }

    /// Where clients reach this broker, as `HOST:PORT`.
    pub fn own_address(&self) -> Option<String> {
        let image = self.cluster.image();
        let mut listeners = image.broker(self.peers.me().broker)?.listeners.iter();
        let own = listeners.find(|it| it.name == CLIENT_LISTENER)?;
        Some(match own.host.contains(':') {
            true => format!("[{}]:{}", own.host, own.port),
            false => format!("{}:{}", own.host, own.port),
        })
    }

    /// Connects `client` to the broker that advertises `address`. No other address can be reached.
    /// A connection to this broker comes with the means to call it directly.
    ///
    /// # Errors
    /// There is no such broker, or it cannot be reached.
    pub async fn connect(
        &self,
        address: &http::Uri,
        client: WebClient,
    ) -> io::Result<(DuplexStream, Option<DirectCalls>)> {
        let connected = match self.broker_at(address) {
            Some(broker) if broker == self.peers.me().broker => {
                let entered = self.enter(client).await;
                entered.map(|(stream, calls)| (stream, Some(calls)))
            }
            Some(broker) => self
                .call(broker, &client)
                .await
                .map(|stream| (stream, None)),
            None => Err(unavailable(format!("no broker advertises {address}"))),
        };
        connected.map_err(|error| io::Error::new(io::ErrorKind::ConnectionRefused, error.message))
    }

    fn broker_at(&self, address: &http::Uri) -> Option<BrokerId> {
        let (host, port) = (
            address.host()?.trim_matches(['[', ']']),
            address.port_u16()?,
        );
        let (image, me) = (self.cluster.image(), self.peers.me().broker);
        let there = image.brokers().filter(|broker| {
            let mut listeners = broker.listeners.iter();
            listeners.any(|it| it.port == port && it.host.eq_ignore_ascii_case(host))
        });
        there.map(|broker| broker.id).min_by_key(|id| *id != me)
    }

    async fn enter(&self, client: WebClient) -> Result<(DuplexStream, DirectCalls), ApiError> {
        let closed = || unavailable("the broker is starting or stopping".to_owned());
        let (here, stream) = tokio::io::duplex(BUFFER_BYTES);
        let door = self.door.get().ok_or_else(closed)?;
        let (relayed, calls) = Relayed::new(stream, client);
        door.send(relayed).await.map_err(|_| closed())?;
        Ok((here, calls))
    }

    async fn call(&self, broker: BrokerId, client: &WebClient) -> Result<DuplexStream, ApiError> {
        let first = wire::RelayRequest {
            client: Some(wire::RelayedClient {
                cluster_id: encode_cluster_id(self.peers.cluster_id().unwrap_or_default()),
                asking_broker_id: self.peers.me().broker.0,
                principal: client.login.principal.to_string(),
                groups: Vec::from_iter(client.login.groups.iter().map(ToString::to_string)),
                method: client.login.method.name().to_owned(),
                address: client.address.to_string(),
            }),
            data: Bytes::new(),
        };
        let (here, there) = tokio::io::duplex(BUFFER_BYTES);
        let (outgoing, sink) = split(there);
        let outgoing = outgoing.map(|data| wire::RelayRequest { client: None, data });
        let requests = stream::once(future::ready(first)).chain(outgoing).boxed();
        let mut service =
            RelayServiceClient::new(self.peers.channel_among(&self.channels, broker)?);
        let responses = service
            .relay(requests)
            .await
            .map_err(|status| unavailable(status.message().to_owned()))?;
        spawn(deliver(responses.into_inner().map_ok(|it| it.data), sink));
        Ok(here)
    }

    /// Accepts a connection that another broker relays for `client`.
    pub(super) async fn accept(
        &self,
        client: &wire::RelayedClient,
        requests: Streaming<wire::RelayRequest>,
    ) -> Result<RelayResponses, ApiError> {
        let client = decode(client).ok_or_else(|| {
            let problem = "the first message names no client that can be relayed";
            ApiError::new(Reason::InvalidRequest, problem)
        })?;
        let (stream, _) = self.enter(client).await?;
        let (outgoing, sink) = split(stream);
        spawn(deliver(requests.map_ok(|it| it.data), sink));
        let responses = outgoing.map(|data| wire::RelayResponse { data });
        Ok(responses.map(Ok).boxed())
    }
}

/// No relayed client is local, so none is an administrator by the way that it came.
fn decode(client: &wire::RelayedClient) -> Option<WebClient> {
    let address: SocketAddr = client.address.parse().ok()?;
    let groups = client.groups.iter().map(|it| Principal::from_str(it).ok());
    let login = Login {
        principal: Principal::from_str(&client.principal).ok()?,
        groups: groups.collect::<Option<_>>()?,
        address: Some(address.ip().to_canonical()),
        method: (client.method.parse().ok()).filter(|method| *method != Method::Local)?,
        is_admin: false,
    };
    let login = Arc::new(login);
    Some(WebClient { address, login })
}

fn split(stream: DuplexStream) -> (BoxStream<'static, Bytes>, WriteHalf<DuplexStream>) {
    let (source, sink) = tokio::io::split(stream);
    let read = ReaderStream::with_capacity(source, BUFFER_BYTES / 2);
    (read.filter_map(|it| future::ready(it.ok())).boxed(), sink)
}

/// Writes what arrives until either side ends, and then closes the connection.
async fn deliver(
    mut pieces: impl Stream<Item = Result<Bytes, Status>> + Unpin,
    mut sink: WriteHalf<DuplexStream>,
) {
    while let Some(Ok(piece)) = pieces.next().await
        && sink.write_all(&piece).await.is_ok()
    {}
    drop(sink.shutdown().await);
}

fn unavailable(problem: String) -> ApiError {
    ApiError::new(Reason::BrokerNotAvailable, problem)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_relayed_client_is_local() {
        let client = |method: &str, address: &str| wire::RelayedClient {
            principal: "User:ada".to_owned(),
            method: method.to_owned(),
            address: address.to_owned(),
            ..Default::default()
        };
        let login = decode(&client("plain", "[::ffff:10.0.0.7]:9"))
            .unwrap()
            .login;
        assert_eq!(login.address, Some([10, 0, 0, 7].into()));
        assert!(!login.is_admin);
        assert!(decode(&client("local", "10.0.0.7:9")).is_none());
        assert!(decode(&client("plain", "")).is_none());
    }
}
