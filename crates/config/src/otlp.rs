//! Where traces go.

use std::path::PathBuf;

use super::check::Check;
use super::setting::settings;

settings! {
    /// Traces of calls, for an OpenTelemetry collector. Only in a broker that was built with the
    /// feature `otlp`.
    pub struct OtlpConfig {
        /// URL of the OpenTelemetry collector's gRPC endpoint, such as `http://127.0.0.1:4317`. If
        /// empty, requests are not traced. With `https`, the collector must present a certificate
        /// for its host name.
        pub endpoint: String = String::new();
        /// PEM file with the CAs to trust for an `https` endpoint. If empty, the system's CAs are
        /// used.
        pub ca: PathBuf = PathBuf::new();
        /// Percentage of requests that are traced, among the requests that are not already part of
        /// a caller's trace. Tracing a request costs a few microseconds.
        pub sample_percent: u32 = 1, in 0..=100;
    }
}

impl OtlpConfig {
    pub(super) fn check(&self, check: &mut Check) {
        let is_url = ["http://", "https://"]
            .iter()
            .any(|scheme| self.endpoint.starts_with(scheme));
        check.that(
            "otlp.endpoint",
            format_args!("{:?}", self.endpoint),
            self.endpoint.is_empty() || is_url,
            "empty, or a URL such as http://127.0.0.1:4317 where the broker was built with the \
             feature `otlp`",
        );
    }
}
