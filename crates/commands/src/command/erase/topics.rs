//! The topics of an erasure: those that the user names, and those with their failed records.

use std::collections::{BTreeMap, BTreeSet};

use highwater_client::{Admin, TopicId, TopicSummary};
use highwater_controller::SCHEMAS_TOPIC;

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
    let sources = Vec::from_iter(names.iter().cloned());
    let companions = admin.companion_topics(&sources).await.map_err(failed)?;
    // These hold copies and no state, so changing them cannot harm their app.
    let overridden = Ownership {
        override_owner: true,
    };
    for name in companions.difference(&names) {
        let Some(topic) = all.get(name) else {
            let why = format!("topic \"{name}\" for failed records has just been created");
            return Err(Failure::new(WHAT, why).remedy("run the command again"));
        };
        targets.push(target(topic, overridden));
    }
    Ok(targets)
}
