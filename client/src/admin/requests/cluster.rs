//! Metadata, and the partitions without a leader.

use highwater_proto::{boxed, v1};

use crate::Admin;
use crate::Error;
use crate::cluster::Repeat;
use crate::rpc::{self, Route};

impl Admin {
    /// What [`Admin::topology`] is made from.
    pub(crate) async fn metadata(&self, topics: &[String]) -> Result<v1::ClusterMetadata, Error> {
        let request = v1::GetMetadataRequest {
            topics: topics.to_vec(),
            linearizable: false,
        };
        self.ask_for_metadata(request).await
    }

    /// What [`Admin::linearizable_topology`] is made from.
    pub(crate) async fn linearizable_metadata(
        &self,
        topics: &[String],
    ) -> Result<v1::ClusterMetadata, Error> {
        let request = v1::GetMetadataRequest {
            topics: topics.to_vec(),
            linearizable: true,
        };
        self.ask_for_metadata(request).await
    }

    /// Asks the brokers of this cluster only.
    #[boxed]
    async fn ask_for_metadata(
        &self,
        request: v1::GetMetadataRequest,
    ) -> Result<v1::ClusterMetadata, Error> {
        let asked = self.cluster.ask(Repeat::Safe, |line| {
            // A linearizable request gets a short timeout: this broker may be cut off from the
            // controller while another is not.
            let request = if request.linearizable {
                self.cluster.short_request(request.clone())
            } else {
                self.cluster.request(request.clone())
            };
            async move {
                let answer = rpc::send(line.clone(), request).await?;
                if let Some(metadata) = &answer.get_ref().metadata {
                    self.cluster.check_answer(&line, metadata)?;
                }
                Ok(answer)
            }
        });
        Ok(asked.await?.metadata.unwrap_or_default())
    }

    /// One broker's local metadata.
    pub(in crate::admin) async fn metadata_on(
        &self,
        address: &str,
    ) -> Result<v1::ClusterMetadata, Error> {
        let request = v1::GetMetadataRequest::default();
        let answer = self.call(Route::BrokerBriefly(address), &request).await?;
        Ok(answer.metadata.unwrap_or_default())
    }

    /// The partitions for which one broker cannot confirm a leader.
    pub(in crate::admin) async fn leaderless_on(
        &self,
        address: &str,
        request: v1::DescribeLeaderlessRequest,
    ) -> Result<v1::DescribeLeaderlessResponse, Error> {
        self.call(Route::Broker(address), &request).await
    }
}
