//! Finding out which brokers have applied a change.

use std::time::Duration;

use highwater_controller::wire::encode_cluster_id;
use highwater_proto::internal::v1 as wire;
use highwater_proto::task::join_all;
use highwater_proto::{ApiError, BrokerId, boxed};
use tokio::time::{Instant, timeout_at};
use wire::controller_service_client::ControllerServiceClient;

use super::{ControllerClient, not_seen_yet};

/// How long a broker that is up may take to apply a change.
const PATIENCE: Duration = Duration::from_secs(5);

impl ControllerClient {
    /// Waits until the live brokers have applied this broker's image, for at most half the time to
    /// `deadline`. Returns each broker and whether it has done so.
    #[boxed]
    pub async fn propagate(&self, deadline: Option<Instant>) -> Vec<(BrokerId, bool)> {
        let now = Instant::now();
        let by = now + deadline.map_or(PATIENCE, |end| PATIENCE.min((end - now) / 2));
        let (image, down) = (self.cluster.image(), &self.brokers_down());
        let version = image.version();
        let brokers: Vec<_> = image.brokers().map(|broker| broker.id).collect();
        let asking = brokers.into_iter().map(|broker| async move {
            let applied = timeout_at(by, self.await_image_at(broker, version));
            (
                broker,
                !down.contains(&broker) && matches!(applied.await, Ok(Ok(()))),
            )
        });
        join_all(asking).await
    }

    /// Waits until this broker's image is at least of `version`.
    ///
    /// # Errors
    /// `REQUEST_TIMED_OUT`.
    pub async fn await_image_here(&self, version: u64) -> Result<(), ApiError> {
        let image = self.await_image(version, Instant::now() + PATIENCE).await;
        image.map(drop).ok_or_else(not_seen_yet)
    }

    async fn await_image_at(&self, broker: BrokerId, version: u64) -> Result<(), ApiError> {
        let me = self.peers.me().broker;
        if broker == me {
            return Ok(());
        }
        let request = wire::AwaitImageRequest {
            cluster_id: encode_cluster_id(self.peers.cluster_id().unwrap_or_default()),
            asking_broker_id: me.0,
            metadata_version: version,
        };
        let mut client = ControllerServiceClient::new(self.peers.channel(broker)?);
        client.await_image(request).await?;
        Ok(())
    }
}
