//! Spans of calls on their way to an OpenTelemetry collector, over OTLP with gRPC.
//!
//! Each call of the API is one span, which continues the trace that its caller names in a
//! `traceparent` header (W3C Trace Context). Left out: spans within a call and per batch of a
//! stream; what those take is in the metrics.

use std::time::Duration;

use anyhow::Context as _;
use highwater_auth::tls;
use highwater_config::{Config, OtlpConfig};
use highwater_net::{CALL_TARGET, trace_calls};
use http::{HeaderMap, HeaderName};
use opentelemetry::KeyValue;
use opentelemetry::propagation::{Extractor, TextMapPropagator as _};
use opentelemetry::trace::TracerProvider as _;
use opentelemetry_otlp::WithTonicConfig as _;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider};
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint};
use tracing::{Span, Subscriber, warn};
use tracing_opentelemetry::OpenTelemetrySpanExt as _;
use tracing_subscriber::Layer;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::registry::LookupSpan;

const EXPORT_TIMEOUT: Duration = Duration::from_secs(10);

/// Exports in the background until stopped. What the collector does not take is lost after a few
/// tries.
pub(crate) struct Exporter {
    provider: SdkTracerProvider,
}

impl Exporter {
    /// Must be called within a Tokio runtime. An unreachable collector is not an error: it may
    /// start later.
    ///
    /// # Errors
    /// An endpoint that is no URL, or authorities that cannot be read.
    pub(crate) fn start(config: &Config) -> anyhow::Result<Self> {
        let exporter = opentelemetry_otlp::SpanExporter::builder()
            .with_tonic()
            .with_channel(channel(&config.otlp).context("otlp.endpoint cannot be used")?)
            .build()
            .context("spans cannot be exported to otlp.endpoint")?;
        let resource = Resource::builder()
            .with_service_name("highwater-broker")
            .with_attribute(KeyValue::new("service.version", env!("CARGO_PKG_VERSION")))
            .with_attribute(KeyValue::new(
                "service.instance.id",
                config.broker_id.to_string(),
            ))
            .build();
        let share = f64::from(config.otlp.sample_percent) / 100.0;
        let sampler = Sampler::ParentBased(Box::new(Sampler::TraceIdRatioBased(share)));
        let provider = SdkTracerProvider::builder()
            .with_batch_exporter(exporter)
            .with_resource(resource)
            .with_sampler(sampler)
            .build();
        trace_calls(join_trace);
        Ok(Self { provider })
    }

    /// The `tracing` layer that exports call spans and nothing else.
    pub(crate) fn layer<S>(&self) -> impl Layer<S> + use<S>
    where
        S: Subscriber + for<'a> LookupSpan<'a>,
    {
        let calls = Targets::new().with_target(CALL_TARGET, LevelFilter::TRACE);
        tracing_opentelemetry::layer()
            .with_tracer(self.provider.tracer("highwater"))
            .with_filter(calls)
    }

    /// Exports what is left. Blocks for a few seconds at most; not to be called on a thread of the
    /// runtime.
    pub(crate) fn stop(self) {
        if let Err(error) = self.provider.shutdown() {
            warn!(%error, "some spans were not exported");
        }
    }
}

fn channel(config: &OtlpConfig) -> anyhow::Result<Channel> {
    let endpoint = Endpoint::from_shared(config.endpoint.clone())?.timeout(EXPORT_TIMEOUT);
    if endpoint.uri().scheme_str() != Some("https") {
        return Ok(endpoint.connect_lazy());
    }
    let tls = match config.ca.as_os_str().is_empty() {
        true => ClientTlsConfig::new().with_native_roots(),
        false => {
            let read = || {
                let pem = tls::read(&config.ca)?;
                tls::certificates(&pem)?;
                anyhow::Ok(Certificate::from_pem(&pem[..]))
            };
            let named = || format!("otlp.ca names {}", config.ca.display());
            ClientTlsConfig::new().ca_certificate(read().with_context(named)?)
        }
    };
    Ok(endpoint.tls_config(tls)?.connect_lazy())
}

fn join_trace(span: &Span, headers: &HeaderMap) {
    let caller = TraceContextPropagator::new().extract(&Carrier(headers));
    // Fails only where no exporter listens any more.
    let _set = span.set_parent(caller);
}

/// The headers of a call, for the propagator.
struct Carrier<'a>(&'a HeaderMap);

impl Extractor for Carrier<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key)?.to_str().ok()
    }

    fn keys(&self) -> Vec<&str> {
        self.0.keys().map(HeaderName::as_str).collect()
    }
}
