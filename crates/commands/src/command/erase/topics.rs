//! The topics of an erasure: those that the user names, and those with their failed records.

use std::collections::{BTreeMap, BTreeSet};

use highwater_client::{Admin, Error, GroupKind, GroupSummary, TopicId, TopicSummary};
use highwater_controller::SCHEMAS_TOPIC;
use highwater_streams_plan::topics as app_topics;
use highwater_topic::config_keys::group::DEAD_LETTER_TOPIC;

use super::WHAT;
use crate::context::no_such_topic;
use crate::explain::explain;
use crate::failure::Failure;
use crate::ownership::Ownership;

/// A topic to erase from.
pub(super) struct Target {
    pub(super) name: String,
    pub(super) id: TopicId,
    pub(super) ownership: Ownership,
}

/// The topics with these `names` and their companions, or without names all topics.
pub(super) async fn find(
    admin: &Admin,
    names: &[String],
    ownership: Ownership,
) -> Result<Vec<Target>, Failure> {
    let failed = |error| explain(WHAT, &error);
    let all = admin.topics().await.map_err(failed)?;
    let all = BTreeMap::from_iter(all.into_iter().map(|topic| (topic.name.clone(), topic)));
    let target = |topic: &TopicSummary, ownership| Target {
        name: topic.name.clone(),
        id: topic.id,
        ownership,
    };
    if names.is_empty() {
        let topics = all.values().filter(|topic| topic.name != SCHEMAS_TOPIC);
        let targets = Vec::from_iter(topics.map(|topic| target(topic, ownership)));
        if targets.is_empty() {
            return Err(Failure::new(WHAT, "there is no topic that you may see"));
        }
        return Ok(targets);
    }
    let names = BTreeSet::from_iter(names.iter().cloned());
    let mut targets = Vec::new();
    for name in &names {
        let Some(topic) = all.get(name) else {
            return Err(no_such_topic(admin, WHAT, name, "delete").await);
        };
        targets.push(target(topic, ownership));
    }
    let mut companions = BTreeSet::new();
    for group in admin.groups().await.map_err(failed)? {
        let is_app = all.contains_key(&app_topics::plan(&group.id));
        let found = companions_by(admin, &group, is_app, &names).await;
        companions.extend(found.map_err(failed)?);
    }
    // These hold copies and no state, so changing them cannot harm their app.
    let overridden = Ownership {
        override_owner: true,
    };
    let existing = companions
        .difference(&names)
        .filter_map(|name| all.get(name));
    targets.extend(existing.map(|topic| target(topic, overridden)));
    Ok(targets)
}

/// The names of the topics into which a group may have put records of the `sources`.
async fn companions_by(
    admin: &Admin,
    group: &GroupSummary,
    is_app: bool,
    sources: &BTreeSet<String>,
) -> Result<Vec<String>, Error> {
    let id = &group.id;
    let mut names = Vec::new();
    if group.kind == GroupKind::Share {
        let queues = admin.describe_queues(id).await?;
        if queues.iter().any(|queue| sources.contains(&queue.topic)) {
            let configs = admin.group_configs(id).await?.into_iter();
            let topics = configs.filter(|config| config.name == DEAD_LETTER_TOPIC);
            names.extend(topics.map(|config| config.value));
        }
    } else if is_app {
        for partition in admin.committed_offsets(id).await?.keys() {
            if sources.contains(&*partition.topic) {
                names.push(app_topics::late(id));
                names.push(app_topics::dead(id));
                names.push(app_topics::retry(id, &partition.topic));
            }
        }
    }
    Ok(names)
}
