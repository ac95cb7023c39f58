//! Finds the events that are on their way: in repartition topics, or waiting for the frontier.
//!
//! A takeover lets the running instances process those. An app that was stopped or has crashed
//! leaves them to the next program, which may be the correction that can process them at all.

use highwater_client::{GroupCommits, Reason};
use highwater_streams_plan::{self as stored, Input, held, topics};

use super::deployment::{Catalog, catalog};
use super::draft::{Draft, Survey};
use super::{Instance, changelog, leftovers, retries};
use crate::error::{Error, Result};
use crate::steps::moved;
use crate::topology::Flow;

const REMEDY: &str = "Start the program that ran last and then this one beside it, so that those \
                      events are processed first. Or go back to a savepoint with `highwater app \
                      restore`";

pub(super) async fn has_any(
    instance: &Instance,
    plan: &stored::Plan,
    commits: &GroupCommits,
) -> Result<bool> {
    let existing = catalog(&instance.client.admin()).await?;
    for input in repartition_topics(plan) {
        if has_events(instance, input, &existing, commits).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The error if the new plan would lose or repeat such events.
pub(super) async fn refusal(
    instance: &Instance,
    draft: &Draft,
    survey: &Survey,
) -> Result<Option<Error>> {
    let old = Flow::of(&draft.old);
    let new = Flow::of(&draft.stored);
    for input in repartition_topics(&draft.old) {
        if let Some(conflict) = topic_conflict(draft, &old, &new, input)
            && has_events(instance, input, &survey.existing, &survey.commits).await?
        {
            return Ok(Some(Error::Incompatible(format!(
                "{} has unprocessed events, and this program {conflict}. {REMEDY}",
                input.topic
            ))));
        }
    }
    for (operator, state) in &draft.old.state {
        if state.waits_for_frontier
            && let Some(conflict) = operator_conflict(draft, &old, &new, operator)
            && holds_events(instance, &draft.old, operator).await?
        {
            return Ok(Some(Error::Incompatible(format!(
                "events wait for their turn in `{operator}`, and this program {conflict}. {REMEDY}"
            ))));
        }
    }
    Ok(None)
}

async fn holds_events(instance: &Instance, plan: &stored::Plan, operator: &str) -> Result<bool> {
    let state = &plan.state[operator];
    let topic = topics::state(&instance.settings.name, &state.stage);
    let prefix = held::block_prefix(operator);
    for partition in 0..state.partitions {
        let is_block = |key: &[u8]| key.starts_with(prefix.as_bytes());
        let blocks = changelog::keys(instance, &topic, partition, is_block).await?;
        if !blocks.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

fn repartition_topics(plan: &stored::Plan) -> impl Iterator<Item = &Input> {
    let inputs = plan.stages.iter().flat_map(|stage| &stage.inputs);
    inputs.filter(|input| input.moved_format.is_some())
}

/// Why the new plan cannot go on with the events in a repartition topic of the stored plan.
fn topic_conflict(draft: &Draft, old: &Flow<'_>, new: &Flow<'_>, input: &Input) -> Option<String> {
    let topic = &input.topic;
    if !draft.plan.can_read(topic, input.moved_format?) {
        return Some(
            "does not read it, or expects another type and has no `state_from`".to_owned(),
        );
    }
    if let Some(operator) = draft.plan.new_sorter(topic, &draft.old) {
        return Some(format!(
            "gives operator `{operator}` behind it `in_time_order`"
        ));
    }
    let route = old.route_through(topic)?;
    route.conflict_with(&new.route_through(topic)?)
}

/// Why the new plan cannot go on with the events that wait in an operator of the stored plan.
fn operator_conflict(
    draft: &Draft,
    old: &Flow<'_>,
    new: &Flow<'_>,
    operator: &str,
) -> Option<String> {
    let route = old.route_after(operator)?;
    match new.route_after(operator) {
        Some(new_route) => route.conflict_with(&new_route),
        None if route.feeds(&draft.stored) => {
            Some("lacks that operator, so they would be lost".to_owned())
        }
        None => None,
    }
}

async fn has_events(
    instance: &Instance,
    input: &Input,
    existing: &Catalog,
    commits: &GroupCommits,
) -> Result<bool> {
    let topic = &input.topic;
    let admin = instance.client.admin();
    for partition in 0..input.partitions {
        match admin.await_transactions(topic, partition).await {
            Err(error) if error.reason() == Reason::UnknownTopicOrPartition => return Ok(false),
            ended => ended?,
        }
    }
    Ok(
        leftovers::has_unread(instance, commits, topic, input.partitions, moved::is_event).await?
            || retries::has_unread(instance, existing, commits, topic).await?,
    )
}
