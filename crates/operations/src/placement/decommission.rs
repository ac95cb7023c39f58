//! Takes a broker out of the cluster.

use std::collections::BTreeSet;

use highwater_cluster::{api_error, unexpected};
use highwater_controller::{Command, Decommission, Response};
use highwater_net::access::Caller;
use highwater_net::audit::audited;
use highwater_proto::description::PlannedMove;
use highwater_proto::{ApiError, BrokerId, boxed};

use super::Placement;
use super::audit::audits;

impl Placement {
    /// Moves everything off a broker, so that it can be removed.
    ///
    /// # Errors
    /// What the controller refuses; `POLICY_VIOLATION` if the other disks are too full.
    #[boxed]
    pub async fn decommission(
        &self,
        caller: &Caller,
        broker: BrokerId,
        validate_only: bool,
    ) -> Result<Vec<PlannedMove>, ApiError> {
        self.confirm(caller).await?;
        let command = Command::Decommission(Decommission {
            broker,
            avoid: BTreeSet::new(),
            validate_only,
        });
        let changes = audits(caller, &command);
        let beginning = async {
            let within_disks = self.plan_within_disks(broker).await?;
            match self.controller.ask(command).await? {
                Response::Moves(planned) => {
                    Ok(super::describe_moves(within_disks.unwrap_or(planned)))
                }
                _ => Err(unexpected()),
            }
        };
        audited(changes, beginning).await
    }

    /// `None` if a broker does not describe its disk, such as one that has just died. That is no
    /// reason to refuse: each move looks at the disks again before it begins.
    async fn plan_within_disks(
        &self,
        broker: BrokerId,
    ) -> Result<Option<Vec<highwater_controller::PlannedMove>>, ApiError> {
        self.controller.catch_up().await;
        let image = self.partitions.cluster.image();
        let absence = self.controller.absence_after_arrivals().await;
        let percent = self.controller.config().cluster.balance_disk_percent;
        let disks = self.disks.survey(&image, &absence, percent).await.ok();
        let planned = disks.map(|disks| image.plan_decommission(broker, &absence, &disks));
        (planned.transpose()).map_err(|error| api_error::of_controller(&error))
    }
}
