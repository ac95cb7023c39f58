//! Describing the cluster and its brokers.

use highwater_proto::description::{BrokerDescription, BrokerStatus, ClusterDescription};
use highwater_proto::{boxed, v1};

use super::{Admin, decode};
use crate::Error;
use crate::cluster::Repeat;
use crate::rpc::Route;

impl Admin {
    /// Describes the cluster: its brokers, its version, and what needs attention.
    ///
    /// # Errors
    /// The broker cannot be reached.
    #[boxed]
    pub async fn cluster(&self) -> Result<ClusterDescription, Error> {
        let request = v1::DescribeClusterRequest {};
        let response = self.call(Route::Any(Repeat::Safe), &request).await?;
        let status: BrokerStatus = decode(response)?;
        Ok(status.cluster)
    }

    /// Asks one broker about its disk, its memory and its view of the cluster.
    ///
    /// # Errors
    /// The broker cannot be reached.
    #[boxed]
    pub async fn broker_status(&self, broker: &BrokerDescription) -> Result<BrokerStatus, Error> {
        let request = v1::DescribeClusterRequest {};
        let route = Route::BrokerBriefly(&broker.address);
        decode(self.call(route, &request).await?)
    }
}
