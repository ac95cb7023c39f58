//! The configs of groups. The controller keeps them, so any broker answers, and the group need not
//! exist.

use highwater_cluster::api_error;
use highwater_controller::{AlterGroupConfigs, Command, Feature};
use highwater_net::access::{Caller, Permission, Resource};
use highwater_net::audit::audited;
use highwater_proto::{ApiError, Reason, SortIndirect as _, boxed};
use highwater_topic::ShareConfig;
use highwater_topic::config_keys::group::{DEAD_LETTER_AUTHOR, DEAD_LETTER_TOPIC, SESSION_TIMEOUT};
use highwater_topic::config_keys::{Configuration as _, Overrides};

use super::{Groups, allowed};
use crate::confirmation::confirm_with_newest_image;
use crate::limits::within;
use crate::queues::author;
use crate::topics::{ConfigEdit, ConfigEdits, with_configs};

impl Groups {
    /// The configs that a group sets.
    ///
    /// # Errors
    /// An invalid id, or missing permission.
    #[boxed]
    pub async fn configs(&self, caller: &Caller, group: &str) -> Result<Overrides, ApiError> {
        allowed(caller, group, Permission::DescribeConfigs)?;
        self.coordinators.controller.catch_up().await;
        Ok(self.overrides(group))
    }

    /// The groups that set a config, as far as the caller may describe their configs.
    pub fn configured(&self, caller: &Caller) -> Vec<String> {
        let image = self.coordinators.partitions.cluster.image();
        let mut groups = Vec::from_iter(image.configured_groups().cloned());
        groups.retain(|group| caller.can(Permission::DescribeConfigs, Resource::Group(group)));
        groups.sort_indirect();
        groups
    }

    /// Applies all edits or none, and returns what the group sets then. The answer comes when the
    /// live brokers have the change: a member that joins next must not begin by the old configs.
    ///
    /// # Errors
    /// `INVALID_CONFIG` names the config, `UNSUPPORTED` a broker that must be upgraded;
    /// `LIMIT_EXCEEDED`.
    #[boxed]
    pub async fn edit_configs(
        &self,
        caller: &Caller,
        group: &str,
        change: ConfigEdits,
    ) -> Result<Overrides, ApiError> {
        let controller = &self.coordinators.controller;
        let check = || self.may_edit(caller, group, &change);
        confirm_with_newest_image(controller, caller, check).await?;
        let mut overrides = self.overrides(group);
        let (set, unset) = change.applied_to::<ShareConfig>(&overrides)?;
        let set = self.checked(&set)?;
        let audit = (!change.validate_only).then(|| {
            caller.change("group_configs_altered", |event| {
                with_configs::<ShareConfig>(event.with("group", group), &set, &unset)
            })
        });
        overrides.retain(|name, _| !unset.contains(name));
        overrides.extend(set.clone());
        let mut command = AlterGroupConfigs {
            group: group.to_owned(),
            set,
            unset,
            validate_only: change.validate_only,
        };
        self.record_author(caller, &mut command);
        audited(audit, self.alter(command)).await?;
        if !change.validate_only {
            controller.propagate(caller.deadline()).await;
        }
        Ok(overrides)
    }

    fn overrides(&self, group: &str) -> Overrides {
        let image = self.coordinators.partitions.cluster.image();
        let mut overrides = image.group_overrides(group);
        overrides.remove(DEAD_LETTER_AUTHOR);
        overrides
    }

    /// Stores the caller with the dead-letter topic that it names. Each batch of dead letters is
    /// checked against that login's permissions.
    fn record_author(&self, caller: &Caller, command: &mut AlterGroupConfigs) {
        let image = self.coordinators.partitions.cluster.image();
        if !image.has_feature(Feature::SafeDefaults) {
            return;
        }
        let key = DEAD_LETTER_AUTHOR.to_owned();
        let named = command.set.get(DEAD_LETTER_TOPIC);
        if named.is_some_and(|topic| !topic.is_empty()) {
            command.set.insert(key, author::encode(caller.login()));
        } else if named.is_some() || command.unset.iter().any(|it| it == DEAD_LETTER_TOPIC) {
            command.unset.push(key);
        }
    }

    /// Whoever names the dead-letter topic has the brokers copy the group's records there.
    fn may_edit(&self, caller: &Caller, group: &str, change: &ConfigEdits) -> Result<(), ApiError> {
        allowed(caller, group, Permission::AlterConfigs)?;
        let most = self.coordinators.config.admin.max_configs;
        within(change.edits.len(), "configs", "admin.max_configs", most)?;
        for (name, edit) in &change.edits {
            if name == DEAD_LETTER_AUTHOR {
                let message = format!("group config `{name}` is set by the brokers only");
                return Err(ApiError::new(Reason::InvalidConfig, message));
            }
            if let (DEAD_LETTER_TOPIC, ConfigEdit::Set(topic)) = (name.as_str(), edit)
                && !topic.trim().is_empty()
            {
                caller.may(Permission::Read, Resource::Group(group))?;
                caller.may(Permission::Write, Resource::Topic(topic.trim()))?;
            }
        }
        Ok(())
    }

    /// Checks the values, also against the limits in this broker's configuration.
    fn checked(&self, set: &Overrides) -> Result<Overrides, ApiError> {
        let set = ShareConfig::check(set).map_err(|it| api_error::of_controller(&it.into()))?;
        let (config, asked) = (self.config(), ShareConfig::resolve(&set).session_timeout_ms);
        let (least, most) = (config.min_session_timeout_ms, config.max_session_timeout_ms);
        if !set.contains_key(SESSION_TIMEOUT) || (least..=most).contains(&asked) {
            return Ok(set);
        }
        let message = format!(
            "group config `{SESSION_TIMEOUT}` is `{asked}`, it must be from {least} \
             (groups.min_session_timeout_ms) to {most} (groups.max_session_timeout_ms)"
        );
        Err(ApiError::new(Reason::InvalidConfig, message).with("config", SESSION_TIMEOUT))
    }

    async fn alter(&self, change: AlterGroupConfigs) -> Result<(), ApiError> {
        let command = Command::AlterGroupConfigs(change);
        self.coordinators.controller.ask(command).await.map(drop)
    }
}
