//! The listener for other brokers.

use futures::future::BoxFuture;
use highwater_net::{Listener, Methods, serve_grpc};
use tokio_util::sync::CancellationToken;
use tonic::transport::Server;
use tower::Layer as _;
use tower::util::BoxCloneService;
use tracing::warn;

use super::counting::Counting;
use super::endpoint::{
    CONNECTION_WINDOW_BYTES, FRAME_BYTES, KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT,
    STREAM_WINDOW_BYTES,
};

/// Calls at once on one connection: two lanes, forwarded commands, bulk reads; or the relayed
/// connections of a web listener, where each of up to 250 logins has one, and its producer another.
const MAX_STREAMS: u32 = 1024;
/// Bytes of the metadata of a call. Brokers send none of their own.
const MAX_METADATA_BYTES: u32 = 16 << 10;

/// Serves peers until `stop` disconnects them. They resend unanswered requests.
pub fn serve(
    listener: Listener,
    methods: Methods,
    counting: Counting,
    stop: CancellationToken,
) -> BoxFuture<'static, ()> {
    let server = Server::builder()
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_frame_size(FRAME_BYTES)
        .http2_adaptive_window(Some(false))
        .max_concurrent_streams(MAX_STREAMS)
        .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEPALIVE_TIMEOUT))
        .http2_max_header_list_size(MAX_METADATA_BYTES);
    let service = BoxCloneService::new(counting.layer(methods));
    let serving = serve_grpc(server, service, vec![listener], None);
    Box::pin(async move {
        tokio::select! {
            served = serving => if let Err(error) = served {
                warn!(%error, "the listener for brokers failed");
            },
            () = stop.cancelled() => {}
        }
    })
}
