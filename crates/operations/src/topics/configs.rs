//! Changes of a topic's or group's configs that depend on what is set now.
//!
//! The current configs are read before the controller is asked. If two clients edit one list at
//! the same moment, the later edit wins.

use std::collections::HashSet;

use highwater_cluster::api_error;
use highwater_controller::AlterTopic;
use highwater_net::access::{Caller, Permission, Resource};
use highwater_proto::{ApiError, Reason, boxed};
use highwater_topic::TopicConfig;
use highwater_topic::config_keys::{Configuration, Key, Overrides, ValueType, list_items};

use super::Topics;
use crate::Ownership;
use crate::confirmation::confirm_with_newest_image;

/// Changes of the configs of one topic or group.
#[derive(Clone, Debug)]
pub struct ConfigEdits {
    /// Each with the name of its config.
    pub edits: Vec<(String, ConfigEdit)>,
    /// Whether configs without an edit return to their defaults.
    pub reset_others: bool,
    pub validate_only: bool,
}

/// A change of one config.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigEdit {
    Set(String),
    Unset,
    /// Adds to a list those of these items that it lacks.
    Append(String),
    /// Removes these items from a list.
    Subtract(String),
}

impl ConfigEdits {
    /// The configs to set and those to unset, where these `overrides` are set now.
    pub(crate) fn applied_to<C: Configuration>(
        &self,
        overrides: &Overrides,
    ) -> Result<(Overrides, Vec<String>), ApiError> {
        let (mut set, mut unset) = (Overrides::new(), Vec::new());
        for (name, edit) in self.edits.iter().cloned() {
            let key = C::key(&name).map_err(|error| api_error::of_controller(&error.into()))?;
            if set.contains_key(&name) || unset.contains(&name) {
                let subject = C::SUBJECT;
                let problem = format!("the request names {subject} config `{name}` more than once");
                return Err(ApiError::new(Reason::InvalidRequest, problem));
            }
            match edited_value(key, overrides, edit)? {
                Some(value) => drop(set.insert(name, value)),
                None => unset.push(name),
            }
        }
        if self.reset_others {
            let others = overrides.keys().filter(|name| !set.contains_key(*name));
            unset.extend(others.cloned());
        }
        Ok((set, unset))
    }
}

impl Topics {
    /// Applies all edits or none.
    ///
    /// # Errors
    /// `INVALID_REQUEST` for a config that is named twice, `INVALID_CONFIG` for a list edit of a
    /// config that is not a list; those of [`alter`](Self::alter).
    #[boxed]
    pub async fn edit_configs(
        &self,
        caller: &Caller,
        name: &str,
        change: ConfigEdits,
    ) -> Result<(), ApiError> {
        let deadline = self.in_force_by(caller);
        let check = || {
            caller.may(Permission::AlterConfigs, Resource::Topic(name))?;
            self.check_configs(change.edits.len())
        };
        confirm_with_newest_image(&self.controller, caller, check).await?;
        let topic = self.find(caller, Permission::AlterConfigs, name)?;
        let (set, unset) = change.applied_to::<TopicConfig>(&topic.overrides)?;
        let change = AlterTopic {
            name: topic.name.clone(),
            topic_id: Some(topic.id),
            set,
            unset,
            validate_only: change.validate_only,
        };
        self.alter_confirmed(caller, change, Ownership::Respect, deadline)
            .await
    }

    /// Refuses to turn compaction on while a replica needs the bucket, which is not compacted.
    pub(super) async fn check_compaction(&self, change: &AlterTopic) -> Result<(), ApiError> {
        if !TopicConfig::resolve(&change.set).cleanup.compact {
            return Ok(());
        }
        self.controller.catch_up().await;
        let image = self.partitions.cluster.image();
        let topic = image.topic_named(&change.name);
        let Some(topic) = topic.filter(|it| !it.config.cleanup.compact) else {
            return Ok(());
        };
        if image.bucket().is_none() {
            return Ok(());
        }
        let Some((broker, partition)) = self.evictions.find(topic).await? else {
            return Ok(());
        };
        let problem = format!(
            "topic `{}` cannot be compacted: broker {broker} reads the oldest records of \
             partition {partition} from object storage, which is not compacted. Trim those, or \
             copy the topic into a new compacted one",
            topic.name
        );
        Err(ApiError::new(Reason::PolicyViolation, problem))
    }
}

/// The value of a config after an edit; `None` for its default.
fn edited_value<C: Configuration>(
    key: &Key<C>,
    overrides: &Overrides,
    edit: ConfigEdit,
) -> Result<Option<String>, ApiError> {
    let (added, removed) = match edit {
        ConfigEdit::Set(value) => return Ok(Some(value)),
        ConfigEdit::Unset => return Ok(None),
        ConfigEdit::Append(items) => (items, String::new()),
        ConfigEdit::Subtract(items) => (String::new(), items),
    };
    if key.value_type() != ValueType::List {
        let (subject, name) = (C::SUBJECT, key.name);
        let problem = format!("{subject} config `{name}` is not a list: set it instead");
        return Err(ApiError::new(Reason::InvalidConfig, problem));
    }
    let current = overrides
        .get(key.name)
        .cloned()
        .unwrap_or_else(|| key.default_value());
    let mut skipped: HashSet<_> = list_items(&removed).collect();
    let items = list_items(&current).chain(list_items(&added));
    let items: Vec<_> = items.filter(|item| skipped.insert(item)).collect();
    Ok(Some(items.join(",")))
}
