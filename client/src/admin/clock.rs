//! The clocks of brokers.

use highwater_proto::v1;
use v1::clock_service_client::ClockServiceClient;

use super::Admin;
use crate::Error;

impl Admin {
    /// Confirms that the clock of a broker is right, although the cluster doubts it (`CLOCK_SKEW`).
    /// The broker then deletes expired records again. Returns the broker's time in milliseconds
    /// since 1970.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` while the other brokers' clocks disagree; `INVALID_REQUEST` if the
    /// cluster has no such broker.
    pub async fn trust_clock(&self, broker: u32) -> Result<i64, Error> {
        let channel = self.channel_to(broker).await?;
        let request = self.cluster.request(v1::TrustClockRequest {});
        let answer = ClockServiceClient::new(channel)
            .trust_clock(request)
            .await?;
        Ok(answer.into_inner().time_ms)
    }
}
