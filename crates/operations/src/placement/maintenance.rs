//! Keeps leaders off a broker that is to be worked on.

use highwater_cluster::LeadershipCount;
use highwater_controller::{ClusterImage, Command};
use highwater_net::access::{Caller, Permission, Resource};
use highwater_net::audit::audited;
use highwater_proto::{ApiError, BrokerId, Reason, boxed};

use super::Placement;

impl Placement {
    /// Begins or ends the maintenance of a broker. It hands its leaderships over by itself.
    ///
    /// # Errors
    /// `INVALID_REQUEST` if there is no such broker.
    #[boxed]
    pub async fn set_maintenance(
        &self,
        caller: &Caller,
        broker: BrokerId,
        enabled: bool,
    ) -> Result<(), ApiError> {
        self.confirm(caller).await?;
        let name = match enabled {
            true => "maintenance_started",
            false => "maintenance_ended",
        };
        let audit = caller.change(name, |event| event.with("broker", broker));
        let changing = async {
            let image = self.controller.image_to_change().await?;
            check_known(&image, broker)?;
            let command = Command::SetMaintenance { broker, enabled };
            self.controller.ask(command).await.map(drop)
        };
        audited([audit], changing).await
    }

    /// Counts what a broker leads.
    ///
    /// # Errors
    /// `INVALID_REQUEST` if there is no such broker.
    #[boxed]
    pub async fn count_leaderships(
        &self,
        caller: &Caller,
        broker: BrokerId,
    ) -> Result<LeadershipCount, ApiError> {
        caller.may(Permission::Describe, Resource::Cluster)?;
        self.controller.catch_up().await;
        check_known(&self.partitions.cluster.image(), broker)?;
        Ok(self.partitions.leaderships_of(broker))
    }
}

fn check_known(image: &ClusterImage, broker: BrokerId) -> Result<(), ApiError> {
    let problem = || format!("the cluster has no broker {broker}");
    let known = image.broker(broker).map(drop);
    known.ok_or_else(|| ApiError::new(Reason::InvalidRequest, problem()))
}
