//! The configuration of brokers: what is in force on this one, and changes for all.

use highwater_config::{ValueInForce, live_key};
use highwater_controller::{Command, LATEST_FEATURE_LEVEL};
use highwater_net::access::{Caller, Permission, Resource};
use highwater_net::audit::{Event, audited};
use highwater_proto::{ApiError, Reason, boxed};
use highwater_topic::config_keys::Overrides;

use super::Cluster;
use super::confirmation::confirm;
use super::limits::within;

impl Cluster {
    /// Every key with its value on this broker.
    ///
    /// # Errors
    /// The caller lacks permission.
    #[boxed]
    pub async fn describe_config(&self, caller: &Caller) -> Result<Vec<ValueInForce>, ApiError> {
        caller.may(Permission::DescribeConfigs, Resource::Cluster)?;
        self.controller.catch_up().await;
        Ok(self.controller.live_config().describe())
    }

    /// Sets keys for all brokers, and leaves those of `unset` to each again. All or none.
    ///
    /// # Errors
    /// `INVALID_CONFIG` names the key.
    #[boxed]
    pub async fn alter_config(
        &self,
        caller: &Caller,
        mut set: Overrides,
        unset: Vec<String>,
        validate_only: bool,
    ) -> Result<(), ApiError> {
        confirm(
            &self.controller,
            caller,
            Permission::AlterConfigs,
            Resource::Cluster,
        )
        .await?;
        self.check_config_change(&mut set, &unset)?;
        if validate_only {
            return Ok(());
        }
        let audit = caller.change("cluster_config_changed", |event| {
            let keys = set
                .iter()
                .filter_map(|(key, value)| Some((live_key(key)?, value)));
            let event = keys.fold(event, |event: Event, (key, value)| event.with(key, value));
            match unset.is_empty() {
                true => event,
                false => event.with_all("unset", &unset),
            }
        });
        let changing = async {
            // Reports a missing controller within seconds, before the client gives up.
            self.controller.image_to_change().await?;
            let command = Command::AlterClusterConfig { set, unset };
            self.controller.ask(command).await
        };
        audited([audit], changing).await.map(drop)
    }

    /// Raises the cluster to the latest feature level, and returns that level.
    ///
    /// # Errors
    /// `UNSUPPORTED` names a broker that must be upgraded first.
    #[boxed]
    pub async fn upgrade(&self, caller: &Caller) -> Result<u32, ApiError> {
        confirm(
            &self.controller,
            caller,
            Permission::Alter,
            Resource::Cluster,
        )
        .await?;
        let audit = caller.change("cluster_upgraded", |event| {
            event.with("feature_level", LATEST_FEATURE_LEVEL)
        });
        audited([audit], self.controller.raise_to_latest_level()).await?;
        Ok(LATEST_FEATURE_LEVEL)
    }

    /// Also gives the values the form in which they are stored.
    fn check_config_change(&self, set: &mut Overrides, unset: &[String]) -> Result<(), ApiError> {
        let most = self.config.admin.max_configs;
        within(set.len() + unset.len(), "keys", "admin.max_configs", most)?;
        let invalid = |problem: String| ApiError::new(Reason::InvalidConfig, problem);
        let check = |key: &str, value: Option<&str>| {
            let checked = self.controller.live_config().check(key, value);
            checked.map_err(|error| invalid(error.to_string()))
        };
        let image = self.partitions.cluster.image();
        for key in unset {
            // What a later version has set can be removed without knowing it.
            if !image.cluster_config().contains_key(key) {
                check(key, None)?;
            }
            if set.contains_key(key) {
                return Err(invalid(format!("`{key}` is both set and unset")));
            }
        }
        let checked = set
            .iter()
            .map(|(key, value)| Ok((key.clone(), check(key, Some(value))?.unwrap_or_default())));
        *set = checked.collect::<Result<_, ApiError>>()?;
        let (key, brokers) = ("topics.default_replication_factor", image.brokers().len());
        match set.get(key).and_then(|value| value.parse::<usize>().ok()) {
            Some(replicas) if replicas > brokers => Err(invalid(format!(
                "`{key}` is {replicas}: it must be at most the number of brokers, {brokers}"
            ))),
            _ => Ok(()),
        }
    }
}
