//! `highwater apply`

use clap::Args;
use highwater_client::Admin;

use super::plan::{Action, Plan, Step};
use super::report::{by_topic, summary, text};
use super::request::{Mode, failed, request};
use super::sources::Sources;
use super::survey;
use crate::bulk;
use crate::confirm::Consent;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;
use crate::partition_growth::Growth;
use crate::retention_change::records_lost;

/// The error prefix if the whole command fails.
const WHAT: &str = "cannot apply";

/// Options of `highwater apply`.
#[derive(Debug, Args)]
#[command(after_help = "\
`highwater diff --help` describes the file format.

Examples:
  highwater apply -f cluster.yaml --dry-run
  highwater apply -f topics/orders.yaml -f topics/flights.yaml
  generate-topics | highwater apply -f - --yes")]
pub(crate) struct Options {
    #[command(flatten)]
    sources: Sources,

    /// Validate the changes without applying them
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    growth: Growth,

    #[command(flatten)]
    consent: Consent,
}

/// Changes the topics to match the files.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let declared = options.sources.read(WHAT)?;
    let admin = context.connect(WHAT).await?.admin();
    let plan = survey::find_plan(&options.sources, &admin, &declared, WHAT, context).await?;
    let Some(plan) = plan else {
        context.note("nothing was changed");
        return Ok(());
    };
    let topics = by_topic(&plan.steps);
    if topics.is_empty() {
        context.note("nothing to change");
        return context.answer(|| text(&topics), || &topics);
    }
    if let Some(topic) = plan.stranding_keys.first() {
        let what = format!("{WHAT}: cannot add partitions to topic \"{topic}\"");
        options.growth.check_forced(&what)?;
    }
    let lost = records_lost(&admin, plan.steps.iter().filter_map(Step::to_configs)).await;
    let cluster = context.cluster();
    let lost = match lost.effect() {
        Some(effect) => format!("; retention is lowered, which {effect}"),
        None if plan.keeping_less.is_empty() => String::new(),
        None => format!(
            "; the new configs will delete records that are kept today in {}",
            plan.keeping_less.join(", ")
        ),
    };
    let deletes = plan.steps.iter().any(Step::deletes) || !lost.is_empty();
    if deletes {
        context.note(&format!("at {cluster}: {}{lost}", summary(&topics)));
    }
    if options.dry_run {
        context.note("dry run: nothing was changed");
        return context.answer(|| text(&topics), || &topics);
    }
    let question = format!(
        "{}At {cluster}: {}{lost}: continue?",
        text(&topics),
        summary(&topics)
    );
    if deletes {
        options.consent.insist(WHAT, &question)?;
    } else {
        options.consent.ask(WHAT, &question)?;
    }
    let done = carry_out(&admin, plan, context).await?;
    tell_what_follows(&done, context);
    let topics = by_topic(&done);
    context.answer(|| text(&topics), || &topics)
}

/// Takes the steps, those of one topic in order. One that fails is reported, and the others are
/// taken nevertheless.
async fn carry_out(
    admin: &Admin,
    plan: Plan,
    context: &CommandContext,
) -> Result<Vec<Step>, Failure> {
    let take = async |steps: &[Step]| {
        let (mut done, mut failures) = (Vec::new(), Vec::new());
        for mut step in steps.iter().cloned() {
            match request(admin, &mut step, Mode::Take).await {
                Ok(()) => done.push(step),
                Err(error) => failures.push(explain(failed(WHAT, &step), &error)),
            }
        }
        if failures.is_empty() {
            Ok(done)
        } else {
            Err((done, failures))
        }
    };
    let topics: Vec<_> = plan.steps.chunk_by(|a, b| a.topic == b.topic).collect();
    let answers = bulk::change(context, topics, "topics changed", take).await?;
    let report = |(done, failures): (Vec<Step>, Vec<Failure>)| {
        failures.iter().for_each(|failure| context.report(failure));
        done
    };
    Ok(answers
        .into_iter()
        .flat_map(|answer| answer.unwrap_or_else(report))
        .collect())
}

fn tell_what_follows(done: &[Step], context: &CommandContext) {
    let is_any = |is: fn(&Action) -> bool| done.iter().any(|step| is(&step.action));
    if is_any(|action| matches!(action, Action::AddPartitions { .. })) {
        context.note(
            "where partitions were added, keys now map to other partitions: newer records of a key \
             may be in another partition than older ones",
        );
    }
    if is_any(|action| matches!(action, Action::SetReplicas { .. })) {
        context.note("replicas are being moved: highwater cluster moves");
    }
}
