//! The feature level that the configs of subject name strategies need.

use highwater_controller::Feature;
use highwater_proto::{ApiError, Reason};
use highwater_topic::config_keys::{Overrides, SUBJECT_STRATEGIES};

use super::Topics;

impl Topics {
    /// Brokers of version 0.1 would ignore these configs, and refuse the records that they allow.
    pub(super) fn check_subject_strategies(&self, configs: &Overrides) -> Result<(), ApiError> {
        let mut keys = SUBJECT_STRATEGIES.iter();
        let Some(key) = keys.find(|key| configs.contains_key(key.name)) else {
            return Ok(());
        };
        let image = self.partitions.cluster.image();
        image
            .check_feature_level(Feature::SafeDefaults.level())
            .map_err(|error| {
                let message = format!("cannot set the config {}: {error}", key.name);
                ApiError::new(Reason::InvalidConfig, message)
            })
    }
}
