//! Reads the existing topics and validates a plan against the cluster.

use std::collections::BTreeSet;

use futures::{StreamExt, TryStreamExt, stream};
use highwater_client::{Admin, Error, TopicDescription};
use highwater_controller::SCHEMAS_TOPIC_ID;
use highwater_proto::CollectTree as _;

use super::file::Declared;
use super::plan::{Existing, Plan, Setting, plan};
use super::request::{Mode, failed, request};
use super::sources::Sources;
use crate::bulk;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;
use crate::partition_growth::strands_keys;
use crate::retention_change::may_hold_records;

/// Topics that are asked for at a time.
const ASKED_AT_ONCE: usize = 16;

/// Compares the files with the cluster. If any steps or declarations are invalid, reports them and
/// returns `None`.
pub(super) async fn find_plan(
    sources: &Sources,
    admin: &Admin,
    declared: &[Declared],
    what: &str,
    context: &CommandContext,
) -> Result<Option<Plan>, Failure> {
    let existing = look(admin, declared, sources.prune).await;
    let existing = existing.map_err(|error| explain(what, &error))?;
    let mut plan = plan(declared, &existing, sources.prune);
    let mut failures: Vec<Failure> = Vec::new();
    for refusal in &plan.refusals {
        let what = format!("{what}: {}: topic \"{}\"", refusal.place, refusal.topic);
        failures.push(Failure::new(what, &refusal.why));
    }
    let judged: BTreeSet<usize> = plan.judged_alone().collect_tree();
    let steps = plan.steps.iter_mut().enumerate();
    let steps: Vec<_> = steps.filter(|(index, _)| judged.contains(index)).collect();
    let refusals = bulk::ask(steps, "steps checked", |(_, step)| async move {
        let error = request(admin, step, Mode::Check).await.err()?;
        Some(explain(failed(what, step), &error))
    });
    failures.extend(refusals.await.into_iter().flatten());
    for failure in &failures {
        context.report(failure);
    }
    Ok(failures.is_empty().then_some(plan))
}

/// The declared topics that there are, or all.
async fn look(admin: &Admin, declared: &[Declared], all: bool) -> Result<Vec<Existing>, Error> {
    let declared: BTreeSet<&str> = declared
        .iter()
        .map(|topic| topic.name.as_str())
        .collect_tree();
    let topics = admin.topics().await?;
    let topics = topics.into_iter().filter(|it| it.id != SCHEMAS_TOPIC_ID);
    let names = topics.map(|topic| topic.name);
    let names = names.filter(|name| all || declared.contains(name.as_str()));
    let asked = names.map(|name| async move {
        let described = admin.topic_with_configs(&name).await?;
        Ok(Existing::from(described))
    });
    let asked = stream::iter(asked).buffered(ASKED_AT_ONCE);
    asked.try_collect().await
}

impl From<TopicDescription> for Existing {
    fn from(topic: TopicDescription) -> Self {
        let configs = topic.configs.iter().map(|(name, value)| {
            let (value, is_set) = (value.clone(), topic.overrides(name));
            (name.clone(), Setting { value, is_set })
        });
        Self {
            id: Some(topic.id),
            // A topic has far fewer than 2^32.
            partitions: u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX),
            replicas: topic.replication_factor,
            records: topic.records(),
            may_hold_records: may_hold_records(&topic),
            strands_keys: strands_keys(&topic),
            configs: configs.collect_tree(),
            name: topic.name,
        }
    }
}
