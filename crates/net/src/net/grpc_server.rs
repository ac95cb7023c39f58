//! Serves gRPC on listeners. Clients and peers share this one copy of the HTTP/2 server.

use futures::TryStreamExt as _;
use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;
use tonic::transport::{Error, Server};

use super::Listener;
use super::direct::GrpcService;

/// Serves the connections of `listeners`. Once `drain` is cancelled, the future accepts no more
/// connections, and ends when the open ones have finished their calls.
pub fn serve_grpc(
    server: Server,
    service: GrpcService,
    listeners: Vec<Listener>,
    drain: Option<CancellationToken>,
) -> BoxFuture<'static, Result<(), Error>> {
    let direct_service = service.clone();
    let connections = futures::stream::select_all(listeners)
        .inspect_ok(move |connection| connection.accept_direct_calls(&direct_service));
    match drain {
        Some(drain) => {
            let signal = drain.cancelled_owned();
            Box::pin(server.serve_with_incoming_shutdown(service, connections, signal))
        }
        None => Box::pin(server.serve_with_incoming(service, connections)),
    }
}
