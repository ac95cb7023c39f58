//! Balancing the cluster, and preparing brokers for a stop.

use highwater_proto::description::{Balancing, PlannedMove};
use highwater_proto::{boxed, v1};

use super::{Admin, decode};
use crate::Error;
use crate::cluster::Repeat;
use crate::rpc::Route;

/// Whether brokers may stop, from [`Admin::check_stop`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StopCheck {
    /// True if there are no obstacles.
    pub may_stop: bool,
    /// What would stop working with them, for people.
    pub obstacles: Vec<String>,
    /// What has too few replicas to work without one, so that waiting does not help, for people.
    pub warnings: Vec<String>,
}

/// What a broker leads, from [`Admin::leaderships`]: partitions, coordinators and the controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Leaderships {
    /// Those with another replica on a broker that is up and not in maintenance.
    pub movable: u32,
    /// The others.
    pub immovable: u32,
}

impl Admin {
    /// Starts moves that spread replicas over racks, and replicas and preferred leaders evenly over
    /// brokers. The moves continue after the call; a balanced cluster has none.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` while a broker is down.
    #[boxed]
    pub async fn balance(&self) -> Result<Balancing, Error> {
        self.ask_to_balance(false).await
    }

    /// All moves that [`Admin::balance`] would make. It changes nothing.
    ///
    /// # Errors
    /// As [`Admin::balance`].
    #[boxed]
    pub async fn plan_balance(&self) -> Result<Vec<PlannedMove>, Error> {
        Ok(self.ask_to_balance(true).await?.moves)
    }

    /// Asks whether partitions, coordinators and the controller go on if these brokers stop now.
    ///
    /// # Errors
    /// `INVALID_REQUEST` unless they are brokers of the cluster.
    #[boxed]
    pub async fn check_stop(&self, brokers: &[u32]) -> Result<StopCheck, Error> {
        let broker_ids = brokers.to_vec();
        let request = v1::CheckStopRequest { broker_ids };
        let answer = self.call(Route::Any(Repeat::Safe), &request).await?;
        Ok(StopCheck {
            may_stop: answer.may_stop,
            obstacles: answer.obstacles,
            warnings: answer.warnings,
        })
    }

    /// Begins or ends the maintenance of a broker, which lasts over its restarts. Meanwhile it
    /// hands over what it leads and keeps its replicas in sync; see [`Admin::leaderships`].
    ///
    /// # Errors
    /// `INVALID_REQUEST` if there is no such broker.
    #[boxed]
    pub async fn set_maintenance(&self, broker_id: u32, enabled: bool) -> Result<(), Error> {
        let request = v1::SetMaintenanceRequest { broker_id, enabled };
        self.call(Route::Any(Repeat::Safe), &request).await?;
        Ok(())
    }

    /// Raises the cluster to the latest feature level, and returns that level. After that, no
    /// broker can be downgraded.
    ///
    /// # Errors
    /// `UNSUPPORTED` until all brokers are upgraded.
    #[boxed]
    pub async fn upgrade_cluster(&self) -> Result<u32, Error> {
        let request = v1::UpgradeClusterRequest {};
        let response = self.call(Route::Any(Repeat::Safe), &request).await?;
        Ok(response.feature_level)
    }

    /// Counts what a broker leads.
    ///
    /// # Errors
    /// `INVALID_REQUEST` if there is no such broker.
    #[boxed]
    pub async fn leaderships(&self, broker_id: u32) -> Result<Leaderships, Error> {
        let request = v1::CountLeadershipsRequest { broker_id };
        let answer = self.call(Route::Any(Repeat::Safe), &request).await?;
        Ok(Leaderships {
            movable: answer.movable,
            immovable: answer.immovable,
        })
    }

    async fn ask_to_balance(&self, validate_only: bool) -> Result<Balancing, Error> {
        let request = v1::BalanceRequest { validate_only };
        let answer = self.call(Route::Any(Repeat::Safe), &request).await?;
        decode(answer)
    }
}
