//! A call of the API as a span, in a program that exports them.

use std::future::Future;
use std::sync::OnceLock;

use highwater_proto::ApiError;
use http::HeaderMap;
use tracing::instrument::Instrumented;
use tracing::{Instrument as _, Span};

/// The target of these spans. Their level is the lowest, so that logs do not show them.
pub const CALL_TARGET: &str = "highwater_call";

static JOIN_TRACE: OnceLock<fn(&Span, &HeaderMap)> = OnceLock::new();

/// Makes a span for each call in this process. `join_trace` puts it into the trace that the call's
/// headers name. Only the first such function counts.
pub fn trace_calls(join_trace: fn(&Span, &HeaderMap)) {
    JOIN_TRACE.get_or_init(|| join_trace);
}

/// The span of one call.
#[derive(Debug)]
pub(super) struct CallSpan(Span);

impl CallSpan {
    /// Begins the span of a call of `method`, in the trace that `headers` name.
    pub(super) fn begin(method: Option<&str>, headers: &HeaderMap) -> Self {
        let Some(join_trace) = JOIN_TRACE.get() else {
            return Self(Span::none());
        };
        let span = tracing::trace_span!(
            target: CALL_TARGET,
            "call",
            otel.name = method.unwrap_or("unknown"),
            otel.kind = "server",
            rpc.system = "grpc",
            otel.status_code = tracing::field::Empty,
            error.type = tracing::field::Empty,
        );
        join_trace(&span, headers);
        Self(span)
    }

    /// The future during which the span is open.
    pub(super) fn enclose<F: Future>(&self, call: F) -> Instrumented<F> {
        call.instrument(self.0.clone())
    }

    /// The call ends with `error`.
    pub(super) fn failed(&self, error: &ApiError) {
        self.0.record("otel.status_code", "ERROR");
        self.0.record("error.type", error.reason_name());
    }
}
