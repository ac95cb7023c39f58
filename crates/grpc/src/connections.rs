//! The clients that are connected.

use highwater_net::clients::{Client, Protocol};
use highwater_operations as ops;
use highwater_proto::v1;
use tonic::{Request, Response, Status};

use super::decode::caller;
use super::encode::millis;

/// Connections in one answer. With the longest names they take 2.2 MB, which every client accepts.
const PAGE: usize = 256;

/// The connections service.
#[derive(Clone)]
pub(crate) struct Connections(pub(crate) ops::Cluster);

impl Connections {
    pub(crate) async fn list_connections(
        &self,
        request: Request<v1::ListConnectionsRequest>,
    ) -> Result<Response<v1::ListConnectionsResponse>, Status> {
        let clients = self.0.clients(&caller(&request)?)?;
        let page = clients.page(request.get_ref().after_id, PAGE + 1);
        Ok(Response::new(v1::ListConnectionsResponse {
            connections: page
                .iter()
                .take(PAGE)
                .map(|client| encode(client))
                .collect(),
            has_more: page.len() > PAGE,
        }))
    }
}

fn encode(client: &Client) -> v1::ClientConnection {
    let protocol = match client.protocol {
        Protocol::Grpc => "grpc",
        Protocol::Kafka => "kafka",
    };
    v1::ClientConnection {
        id: client.id,
        address: client.address.map(|at| at.to_string()).unwrap_or_default(),
        protocol: protocol.to_owned(),
        client_id: client.name().to_owned(),
        age_ms: millis(client.age()),
        bytes_in: client.inbound.bytes(),
        bytes_out: client.outbound.bytes(),
        produces_to: client.inbound.topics(),
        consumes_from: client.outbound.topics(),
    }
}
