//! What a handler knows about a request besides its body.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use highwater_kafka::{ApiKey, ErrorCode};
use highwater_net::access::{Caller, Resource};
use highwater_net::metrics::Metrics;
use highwater_proto::{ApiError, Reason};
use tokio::time::{Instant, timeout_at};
use tracing::debug;

use super::codes;
use super::port::Port;

/// One request of a client.
#[derive(Clone)]
pub(super) struct Call {
    pub(super) caller: Caller,
    pub(super) api: ApiKey,
    pub(super) version: i16,
    /// What the client calls itself; may be empty.
    pub(super) client_id: Arc<str>,
    pub(super) address: Option<SocketAddr>,
    pub(super) metrics: Arc<Metrics>,
    /// The API's number in the metrics.
    pub(super) method: usize,
    pub(super) port: Arc<Port>,
}

impl Call {
    /// The same call with its request's `timeout_ms`, if that is positive. Its deadline is a little
    /// before the broker's own, at which the connection would be closed without an answer.
    pub(super) fn within(&self, timeout_ms: i32) -> Self {
        let (mut call, now) = (self.clone(), Instant::now());
        let left = self
            .caller
            .deadline()
            .map(|at| at.duration_since(now) * 19 / 20);
        let asked = u64::try_from(timeout_ms).ok().filter(|ms| *ms > 0);
        if let Some(wait) = asked
            .map(Duration::from_millis)
            .into_iter()
            .chain(left)
            .min()
        {
            call.caller = call.caller.answered_by(now + wait);
        }
        call
    }

    /// Does the work for one item of the request, until the call's deadline.
    pub(super) async fn in_time<T>(
        &self,
        work: impl Future<Output = Result<T, ApiError>>,
    ) -> Result<T, ApiError> {
        let Some(deadline) = self.caller.deadline() else {
            return work.await;
        };
        timeout_at(deadline, work).await.unwrap_or_else(|_| {
            let message = "it did not end within the request's timeout, and may still take \
                           effect: see `highwater cluster health`, and try again";
            Err(ApiError::new(Reason::RequestTimedOut, message))
        })
    }

    /// The code that this API answers an error with. Counts and logs the error, because many
    /// responses have no room for its message.
    pub(super) fn code(&self, error: &ApiError) -> ErrorCode {
        self.code_of(self.api, error)
    }

    /// The same for a part of the response that has the codes of another API.
    pub(super) fn code_of(&self, api: ApiKey, error: &ApiError) -> ErrorCode {
        let code = codes::for_version(api, self.version, codes::of(api, error.reason));
        self.metrics.requests.failed(Some(self.method), error);
        let (api, client_id, address) = (self.api.name(), &*self.client_id, self.address);
        debug!(api, client_id, ?address, %code, error = error.message, "request refused");
        code
    }

    /// As [`code`](Self::code), and `NONE` for a success.
    pub(super) fn result_code(&self, result: &Result<(), ApiError>) -> ErrorCode {
        match result {
            Ok(()) => ErrorCode::None,
            Err(error) => self.code(error),
        }
    }

    /// What the caller may do with a resource, as the bit set of KIP-430, if the request asks.
    pub(super) fn authorized_operations(&self, is_asked: bool, resource: Resource<'_>) -> i32 {
        if !is_asked {
            return i32::MIN;
        }
        let operations = resource.kind().operations().iter();
        let allowed = operations.filter(|operation| self.caller.can(**operation, resource));
        allowed.map(|operation| 1 << operation.code()).sum()
    }
}
