//! Which topics of the cluster are an app's own, and which of those in its plan still exist.

use std::collections::BTreeSet;

use highwater_client::{Admin, Error, Reason, TopicDescription, TopicSummary};
use highwater_proto::CollectTree as _;
use highwater_streams_plan::{Plan, topics};

/// The topics that the app owns, of those with a name that it may make.
pub(super) async fn owned_topics(admin: &Admin, app: &str) -> Result<Vec<TopicDescription>, Error> {
    let (prefix, mut owned) = (format!("{app}-"), Vec::new());
    for TopicSummary { name, .. } in admin.topics().await? {
        let is_of_step =
            name.starts_with(&prefix) && (name.ends_with("-state") || name.ends_with("-moved"));
        if is_of_step || is_reserved(app, &name) {
            let topic = admin.topic_with_configs(&name).await?;
            if topic.configs.get("owner").is_some_and(|owner| owner == app) {
                owned.push(topic);
            }
        }
    }
    Ok(owned)
}

fn is_reserved(app: &str, name: &str) -> bool {
    let fixed = [topics::plan, topics::late, topics::dead];
    fixed.iter().any(|topic| topic(app) == name)
        || topics::parse_watermarks(name).is_some_and(|(of, _)| of == app)
        || is_retry_topic(app, name)
}

pub(super) fn is_retry_topic(app: &str, name: &str) -> bool {
    topics::parse_retry(name).is_some_and(|(of, _)| of == app)
}

/// The state logs and the moved topics that a plan names.
pub(super) fn step_topics(app: &str, plan: &Plan) -> BTreeSet<String> {
    let logs = plan.stages.iter().filter_map(|it| it.state_topic.clone());
    let kept = plan.state.values().map(|it| topics::state(app, &it.stage));
    let inputs = plan.stages.iter().flat_map(|stage| &stage.inputs);
    let moved = inputs.filter(|input| input.moved_format.is_some());
    logs.chain(kept)
        .chain(moved.map(|it| it.topic.clone()))
        .collect_tree::<BTreeSet<_>>()
}

/// A user may make the app the owner of an output too, and give it a name like that of a state log
/// or a moved topic. The plan tells them apart. A topic of an earlier program that it does not name
/// must have the configs with which apps create theirs.
pub(super) fn is_internal(app: &str, plan: &Plan, topic: &TopicDescription) -> bool {
    const AHEAD: &str = "message.timestamp.after.max.ms";
    const SET: [&str; 4] = [
        "max.message.bytes",
        "retention.ms",
        "retention.bytes",
        "segment.bytes",
    ];
    let name = &topic.name;
    if is_reserved(app, name) || step_topics(app, plan).contains(name) {
        return true;
    }
    let is_output = plan.stages.iter().any(|stage| stage.outputs.contains(name));
    !is_output
        && plan.known_input(name).is_none()
        && topic.configs.get(AHEAD) == Some(&i64::MAX.to_string())
        && SET.iter().all(|config| topic.overrides(config))
}

/// The topics that exist. Lists of topics and of offsets leave out what the user may not see, so
/// this fails unless each one that the plan names is listed or deleted.
pub(super) async fn existing_topics(
    admin: &Admin,
    plan: &Plan,
) -> Result<Vec<TopicSummary>, Error> {
    let existing = admin.topics().await?;
    // A start drops the former inputs that the app may not see, but not those before a reset.
    let inputs = plan.known_inputs().map(|input| &input.topic);
    let inputs = inputs.filter(|it| plan.stages.is_empty() || plan.input_ever(it).is_some());
    let logs = plan.stages.iter().filter_map(|it| it.state_topic.as_ref());
    for name in inputs.chain(logs) {
        if existing.iter().all(|topic| topic.name != *name)
            && let Err(error) = admin.topic(name).await
            && error.reason() != Reason::UnknownTopicOrPartition
        {
            return Err(error);
        }
    }
    Ok(existing)
}
