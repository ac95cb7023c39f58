//! The broker's clock.

use highwater_operations as ops;
use highwater_proto::v1;
use tonic::{Request, Response, Status};

use super::decode::caller;

/// The clock service.
#[derive(Clone)]
pub(crate) struct Clock(pub(crate) ops::Cluster);

impl Clock {
    pub(crate) async fn trust_clock(
        &self,
        request: Request<v1::TrustClockRequest>,
    ) -> Result<Response<v1::TrustClockResponse>, Status> {
        let time_ms = self.0.trust_clock(&caller(&request)?)?;
        Ok(Response::new(v1::TrustClockResponse { time_ms }))
    }
}
