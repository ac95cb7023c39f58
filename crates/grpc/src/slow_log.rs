//! The operations that were slow.

use std::time::Duration;

use highwater_operations as ops;
use highwater_proto::v1;
use tonic::{Request, Response, Status};

use super::decode::caller;

/// The slow log service.
#[derive(Clone)]
pub(crate) struct SlowLog(pub(crate) ops::Cluster);

impl SlowLog {
    pub(crate) async fn list_slow_operations(
        &self,
        request: Request<v1::ListSlowOperationsRequest>,
    ) -> Result<Response<v1::ListSlowOperationsResponse>, Status> {
        let micros = |duration: Duration| u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        let log = self.0.slow_log(&caller(&request)?)?;
        let operations = log.after(request.get_ref().after_id).into_iter();
        let operations = operations.map(|operation| v1::SlowOperation {
            id: operation.id,
            kind: operation.kind.name().to_owned(),
            detail: operation.detail,
            age_us: micros(operation.started.elapsed()),
            duration_us: micros(operation.duration),
        });
        Ok(Response::new(v1::ListSlowOperationsResponse {
            operations: operations.collect(),
        }))
    }
}
