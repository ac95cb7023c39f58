//! The clients that are connected to a broker.

use std::time::Duration;

use highwater_proto::{ApiError, Reason, boxed, v1};

use super::Admin;
use crate::rpc::Route;
use crate::{Error, metadata};

/// An open connection of a client, from [`Admin::connections`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClientConnection {
    /// Identifies the connection until the broker restarts.
    pub id: u64,
    /// The client's IP address and port; empty for a client inside the broker's process.
    pub address: String,
    /// `grpc` or `kafka`.
    pub protocol: String,
    /// What the client calls itself: Kafka's client id, or gRPC's user agent.
    pub client_id: String,
    /// How long the connection has been open.
    pub age: Duration,
    /// Bytes that the broker has read from it.
    pub bytes_in: u64,
    /// Bytes that the broker has written to it.
    pub bytes_out: u64,
    /// The first 16 topics that it produced to.
    pub produces_to: Vec<String>,
    /// The first 16 topics that it consumed from.
    pub consumes_from: Vec<String>,
}

impl Admin {
    /// Lists the connections of clients to one broker, oldest first.
    ///
    /// # Errors
    /// `INVALID_REQUEST` if the cluster has no such broker; `UNSUPPORTED` if it is too old.
    #[boxed]
    pub async fn connections(&self, broker: u32) -> Result<Vec<ClientConnection>, Error> {
        let address = self.address_of(broker).await?;
        let mut all: Vec<ClientConnection> = Vec::new();
        loop {
            let after_id = all.last().map_or(0, |last| last.id);
            let request = v1::ListConnectionsRequest { after_id };
            let page = self.call(Route::Broker(&address), &request).await?;
            all.extend(page.connections.into_iter().map(decode));
            if !page.has_more {
                return Ok(all);
            }
        }
    }

    /// The address of a broker, for a request about that broker alone.
    #[boxed]
    pub(super) async fn address_of(&self, broker: u32) -> Result<String, Error> {
        let brokers = self.metadata(&[]).await?.brokers;
        let at = brokers.iter().find(|at| at.broker_id == broker);
        let at = at.ok_or_else(|| {
            let message = format!("the cluster has no broker {broker}");
            Error::Api(ApiError::new(Reason::InvalidRequest, message))
        })?;
        Ok(metadata::address_of(at))
    }
}

fn decode(connection: v1::ClientConnection) -> ClientConnection {
    ClientConnection {
        id: connection.id,
        address: connection.address,
        protocol: connection.protocol,
        client_id: connection.client_id,
        age: Duration::from_millis(connection.age_ms),
        bytes_in: connection.bytes_in,
        bytes_out: connection.bytes_out,
        produces_to: connection.produces_to,
        consumes_from: connection.consumes_from,
    }
}
