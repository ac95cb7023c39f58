//! What a handler knows about a request besides its body.

use std::net::SocketAddr;
use std::sync::Arc;

use highwater_kafka::{ApiKey, ErrorCode};
use highwater_net::access::{Caller, Resource};
use highwater_net::metrics::Metrics;
use highwater_proto::ApiError;
use tracing::debug;

use super::codes;

/// One request of a client.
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
}

impl Call {
    /// The code that this API answers an error with. Counts and logs the error, because many
    /// responses have no room for its message.
    pub(super) fn code(&self, error: &ApiError) -> ErrorCode {
        let code = codes::for_version(self.api, self.version, codes::of(self.api, error.reason));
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
