//! The gRPC server for clients, with health checks and reflection.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use futures::future::BoxFuture;
use highwater_config::Http2Config;
use highwater_net::login::Authenticator;
use highwater_net::schema::{client_descriptor_set, client_service_names};
use highwater_net::{Authentication, GateLayer, Listener, Methods, serve_grpc};
use tokio_util::sync::CancellationToken;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;
use tower::Layer as _;
use tower::util::BoxCloneService;
use tracing::warn;

/// The largest HTTP/2 frame taken from a client, in bytes. The default of 16 KiB costs a read and a
/// wake-up for each.
const FRAME_BYTES: u32 = 256 << 10;
const VALID_DESCRIPTORS: &str = "the compiled protos are a descriptor set";

/// The future serves gRPC's clients until `stop`, then answers what they have sent. The reporter
/// says "serving" to health checks until it is told otherwise.
pub fn serve(
    http2: &Http2Config,
    listeners: Vec<Listener>,
    authenticator: Arc<Authenticator>,
    gate: GateLayer,
    mut methods: Methods,
    stop: &CancellationToken,
) -> (HealthReporter, BoxFuture<'static, ()>) {
    let (reporter, health) = tonic_health::server::health_reporter();
    methods.service(move || health);
    methods.service(|| reflection().build_v1().expect(VALID_DESCRIPTORS));
    methods.service(|| reflection().build_v1alpha().expect(VALID_DESCRIPTORS));
    let millis = |value: u32| Some(Duration::from_millis(u64::from(value)));
    // HTTP/2 itself refuses larger headers without saying why; the gate says why at the configured
    // limit.
    let hard_metadata_bytes = http2.max_metadata_bytes.saturating_mul(4);
    let server = tonic::transport::Server::builder()
        .initial_stream_window_size(http2.stream_window_bytes)
        .initial_connection_window_size(http2.connection_window_bytes)
        .max_frame_size(FRAME_BYTES)
        .http2_adaptive_window(Some(false))
        .max_concurrent_streams(http2.max_concurrent_streams)
        .http2_keepalive_interval(millis(http2.keepalive_interval_ms))
        .http2_keepalive_timeout(millis(http2.keepalive_timeout_ms))
        .http2_max_header_list_size(hard_metadata_bytes);
    let service = BoxCloneService::new(Authentication {
        gate: gate.layer(methods),
        authenticator,
    });
    let serving = serve_grpc(server, service, listeners, Some(stop.clone()));
    let serving = Box::pin(async move {
        if let Err(error) = serving.await {
            warn!(%error, "the client listener failed");
        }
    });
    (reporter, serving)
}

/// Describes the services for clients and the health service.
fn reflection() -> tonic_reflection::server::Builder<'static> {
    static DESCRIPTORS: LazyLock<Vec<u8>> = LazyLock::new(client_descriptor_set);
    tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(&DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
}

/// Gives this answer to health checks of the broker as a whole, and of each service by its name.
pub async fn report_health(reporter: &HealthReporter, status: ServingStatus) {
    reporter.set_service_status("", status).await;
    for name in client_service_names() {
        reporter.set_service_status(name, status).await;
    }
}
