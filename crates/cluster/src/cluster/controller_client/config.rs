//! This broker's configuration with the values that the controller keeps for the whole cluster.

use std::sync::Arc;

use highwater_config::{Config, LiveConfig};
use highwater_controller::Command;

use super::ControllerClient;

impl ControllerClient {
    /// The configuration, which has taken up the newest image.
    pub fn live_config(&self) -> &LiveConfig {
        let newest = || Arc::clone(self.cluster.image().cluster_config());
        self.config.follow(newest);
        &self.config
    }

    /// The values in force.
    pub fn config(&self) -> Arc<Config> {
        self.live_config().get()
    }

    /// Gives a new topic the configured defaults for what its command leaves open.
    pub(super) fn with_defaults(&self, mut command: Command) -> Command {
        if let Command::CreateTopic(create) = &mut command {
            let topics = &self.config().topics;
            let factor = Some(topics.default_replication_factor).filter(|factor| *factor > 0);
            create.partitions.get_or_insert(topics.default_partitions);
            create.replication_factor = create.replication_factor.or(factor);
        }
        command
    }
}
