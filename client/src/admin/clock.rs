//! The clocks of brokers.

use highwater_proto::{boxed, v1};

use super::Admin;
use crate::Error;
use crate::rpc::Route;

impl Admin {
    /// Confirms that the clock of a broker is right, although the cluster doubts it (`CLOCK_SKEW`).
    /// The broker then deletes expired records again. Returns the broker's time in milliseconds
    /// since 1970.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` while the other brokers' clocks disagree; `INVALID_REQUEST` if the
    /// cluster has no such broker.
    #[boxed]
    pub async fn trust_clock(&self, broker: u32) -> Result<i64, Error> {
        let request = v1::TrustClockRequest {};
        let address = self.address_of(broker).await?;
        let response = self.call(Route::Broker(&address), &request).await?;
        Ok(response.time_ms)
    }
}
