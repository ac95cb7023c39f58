//! The gRPC server for clients, with health checks and reflection.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use highwater_config::Http2Config;
use highwater_net::login::Authenticator;
use highwater_net::schema::client_files;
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
    let reflection = || {
        let file = client_files().cloned().collect();
        tonic_reflection::server::Builder::configure()
            .register_file_descriptor_set(prost_types::FileDescriptorSet { file })
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    let v1 = reflection()
        .build_v1()
        .expect("the compiled protos are a descriptor set");
    let v1alpha = reflection()
        .build_v1alpha()
        .expect("the compiled protos are a descriptor set");
    methods.service(health);
    methods.service(v1);
    methods.service(v1alpha);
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

/// Gives this answer to health checks of the broker as a whole, and of each service by its name.
pub async fn report_health(reporter: &HealthReporter, status: ServingStatus) {
    reporter.set_service_status("", status).await;
    for file in client_files() {
        for service in &file.service {
            let name = format!("{}.{}", file.package(), service.name());
            reporter.set_service_status(name, status).await;
        }
    }
}
