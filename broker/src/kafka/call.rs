//! What a handler knows about a request besides its body.

use std::net::SocketAddr;
use std::sync::Arc;

use highwater_kafka::{ApiKey, ErrorCode};
use highwater_proto::ApiError;
use tracing::debug;

use super::codes;
use crate::access::{Caller, Permission, Resource};
use crate::metrics::Metrics;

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
        let code = codes::of(self.api, error.reason);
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
        use Permission::{Alter, Create, Delete, Describe, Read, Write};
        if !is_asked {
            return i32::MIN;
        }
        // 9 is CLUSTER_ACTION, 10 and 11 are about configs, 12 is IDEMPOTENT_WRITE.
        let everywhere = [(8, Describe), (10, Describe), (11, Alter)];
        let own: &[_] = match resource {
            Resource::Cluster => &[(5, Create), (7, Alter), (9, Alter), (12, Write)],
            Resource::Topic(_) => &[(3, Read), (4, Write), (5, Create), (6, Delete), (7, Alter)],
            Resource::Group(_) => &[(3, Read), (6, Delete)],
        };
        let operations = own.iter().chain(&everywhere);
        let allowed = operations.filter(|(_, needs)| self.caller.may(*needs, resource).is_ok());
        allowed.map(|(bit, _)| 1 << bit).sum()
    }
}
