//! Raising the cluster's feature level when a feature is first used.
//!
//! A registration carries the level that its broker understands, so a broker that is down does not
//! hold the level back. Programs of level 1 drop that field when they forward or store a
//! registration. A broker whose level is missing is therefore asked directly.

use std::time::Duration;

use futures::future::try_join_all;
use highwater_controller::{Broker, Command, Feature};
use highwater_proto::internal::v1::DescribeRequest;
use highwater_proto::internal::v1::peer_service_client::PeerServiceClient;
use highwater_proto::{ApiError, BrokerId, Reason};
use tracing::info;

use super::ControllerClient;

/// How long a broker may take to say which level it understands.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

impl ControllerClient {
    /// Makes sure that the cluster's level includes `feature`, and raises it if necessary. After
    /// that no broker can go back to an older version. Costs nothing once the level is there.
    ///
    /// # Errors
    /// `UNSUPPORTED` names a broker that must be upgraded, `BROKER_NOT_AVAILABLE` one whose version
    /// is unknown; those of [`ask`](Self::ask).
    pub async fn require(&self, feature: Feature) -> Result<(), ApiError> {
        if self.cluster.image().has_feature(feature) {
            return Ok(());
        }
        let level = feature.level();
        let capable_runs = self.capable_runs(feature).await?;
        self.ask(Command::RaiseFeatureLevel {
            level,
            capable_runs,
        })
        .await?;
        info!(
            level,
            ?feature,
            "feature level raised: older versions cannot run in this cluster"
        );
        Ok(())
    }

    /// Checks that every broker understands `feature`, and leaves the level as it is.
    ///
    /// # Errors
    /// As [`require`](Self::require).
    pub async fn check_support(&self, feature: Feature) -> Result<(), ApiError> {
        if self.cluster.image().has_feature(feature) {
            return Ok(());
        }
        self.capable_runs(feature).await.map(drop)
    }

    /// The run ids of all brokers, if all of them understand `feature`.
    async fn capable_runs(&self, feature: Feature) -> Result<Vec<u64>, ApiError> {
        let image = self.read_barrier().await?;
        let mut asking = Vec::new();
        for broker in image.expected_brokers() {
            asking.push(async move {
                match self.level_of(broker).await {
                    Some(level) if level >= feature.level() => Ok(broker.start.run_id),
                    Some(_) => Err(outdated(broker.id, feature)),
                    None => Err(unknown_version(broker.id, feature)),
                }
            });
        }
        try_join_all(asking).await
    }

    /// The level that the registered run of a broker understands; `None` if it does not answer.
    async fn level_of(&self, broker: &Broker) -> Option<u32> {
        if broker.start.feature_level != 0 {
            return Some(broker.start.feature_level);
        }
        if broker.id == self.peers.me().broker {
            return Some(self.peers.me().feature_level);
        }
        let mut client = PeerServiceClient::new(self.peers.channel(broker.id).ok()?);
        let asking = client.describe(DescribeRequest::default());
        let answer = tokio::time::timeout(ANSWER_TIMEOUT, asking).await;
        let answer = answer.ok()?.ok()?.into_inner();
        (answer.run_id == broker.start.run_id).then_some(answer.feature_level)
    }
}

fn outdated(broker: BrokerId, feature: Feature) -> ApiError {
    let level = feature.level();
    let message = format!(
        "{feature} needs feature level {level}, and broker {broker} runs a version without it: \
         upgrade that broker, then try again"
    );
    ApiError::new(Reason::Unsupported, message).with("broker_id", broker)
}

fn unknown_version(broker: BrokerId, feature: Feature) -> ApiError {
    let level = feature.level();
    let message = format!(
        "{feature} needs feature level {level}, and broker {broker} does not confirm that it \
         supports that level: start or decommission that broker, then try again"
    );
    ApiError::new(Reason::BrokerNotAvailable, message).with("broker_id", broker)
}
