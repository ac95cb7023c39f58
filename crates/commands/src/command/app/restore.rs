//! `highwater app restore`

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;

use clap::Args;
use highwater_client::{
    Admin, Client, Error, Header, NewTopic, Offset, OffsetCommit, Producer, Record, TopicPartition,
};
use highwater_proto::CollectTree as _;
use highwater_streams_plan::{PLAN_KEY, Plan, UNFINISHED, expired_deletes_cause, progress, topics};
use serde_json::{Value, json};

use super::app_topics::existing_topics;
use super::ledger::{Ledger, REWINDS_KEY};
use super::losses::Dependencies;
use super::rescale::Rescaling;
use super::reset::{discard_state, warn_of_copies, write_plan, write_records};
use super::savepoint_file::{Head, Reader, SavedRecord, SavedTopic};
use super::stored::{StoredApp, or_no_group};
use super::warnings::Warnings;
use crate::confirm::Consent;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;
use crate::offset_spec::OffsetSpec;
use crate::positions;

const MISPLACED: &str = "warning: some keys were in other tasks than murmur2 gives for them. \
                         Where two tasks had state of one key, only that of murmur2's task is \
                         kept. `highwater app reset` computes all state again";

const TIME_SET_BACK: &str = "note: the tasks had different watermarks, and all go on from the \
                             lowest. An event that only some would have found late may open a \
                             closed window again, or miss its partner or its version of a row";

/// Options of `highwater app restore`.
#[derive(Debug, Args)]
#[command(after_help = "\
Results that the app has already written are not removed, so results after the savepoint are \
written again. If the command fails, run it again.

Examples:
  highwater app restore word-count word-count.savepoint
  # Change the number of tasks
  highwater app restore word-count word-count.savepoint --tasks 8")]
pub(crate) struct Options {
    /// Name of the app
    app: String,

    /// A file written by `app savepoint`
    file: PathBuf,

    /// Spread the state of each stage over this many tasks
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=4096))]
    tasks: Option<u32>,

    #[command(flatten)]
    consent: Consent,
}

pub(super) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let (what, path) = (
        format!("cannot restore app \"{}\"", options.app),
        &options.file,
    );
    let unreadable = |error| Failure::new(&what, format!("{}: {error}", path.display()));
    // Nothing is changed before the whole file has been read once.
    let (mut head, mut file) = Reader::open(path).map_err(unreadable)?;
    let rescaling = options
        .tasks
        .map(|tasks| plan_rescaling(&mut head, tasks, &what));
    let mut rescaling = rescaling.transpose()?;
    let (mut written, mut has_misplaced) = (BTreeSet::new(), false);
    while let Some(record) = file.record().map_err(unreadable)? {
        if let Some(rescaling) = &mut rescaling {
            has_misplaced |= rescaling.is_misplaced(&record);
            rescaling.survey(&record, file.line_number());
        }
        written.insert(record.topic);
    }
    check_names(&head, written, &options.app).map_err(|why| Failure::new(&what, why))?;
    let client = context.connect(&what).await?;
    let mut warnings = Warnings::new(context);
    if has_misplaced {
        warnings.note(MISPLACED);
    }
    let mut found = look_up(context, &client, &mut head, &mut warnings, &what).await?;
    let deed = format!("replace the state of app {}", head.app);
    options.consent.ask_of_cluster(context, &what, &deed)?;
    if options.consent.is_awaited(context) {
        found = look_up(context, &client, &mut head, &mut warnings, &what).await?;
    }
    let (mut app, inputs) = found;

    let failure = |error| explain(&what, &error).remedy("run the command again");
    let producer = client
        .producer()
        .max_batch_bytes(highwater_streams_plan::MAX_WRITE_BYTES);
    let producer = producer.override_owner().build().map_err(failure)?;
    let cleared = clear(&client, &producer, app.as_mut(), &head, inputs).await;
    cleared.map_err(failure)?;
    for misplaced in [true, false].into_iter().skip(usize::from(!has_misplaced)) {
        let (_, mut file) = Reader::open(path).map_err(unreadable)?;
        while let Some(records) =
            next_records(&mut file, rescaling.as_mut(), misplaced).map_err(unreadable)?
        {
            send(&producer, records).await.map_err(failure)?;
        }
    }
    if let Some(rescaling) = rescaling {
        if rescaling.sets_time_back() {
            warnings.note(TIME_SET_BACK);
        }
        let last = rescaling.finish(&mut head);
        send(&producer, last).await.map_err(failure)?;
    }
    finish(&client, &producer, &head).await.map_err(failure)?;
    context.answer(
        || format!("restored app {}\n", head.app),
        || json!({ "app": head.app, "stages": head.plan.stages }),
    )
}

/// Prepares `--tasks`, if the savepoint allows it.
fn plan_rescaling(head: &mut Head, tasks: u32, what: &str) -> Result<Rescaling, Failure> {
    if is_filling(head) {
        let why = "a new operator had yet to get old records when the savepoint was made";
        return Err(Failure::new(what, why).remedy(
            "restore it without --tasks, let the app read them, and make a new savepoint",
        ));
    }
    Rescaling::new(head, tasks).map_err(|why| {
        Failure::new(what, why)
            .remedy("start the app once with this version, and make a new savepoint")
    })
}

/// The records to write for the next one in the file, or `None` at its end. A rescaling writes
/// either the `misplaced` entries or the others in one reading.
fn next_records(
    file: &mut Reader,
    rescaling: Option<&mut Rescaling>,
    misplaced: bool,
) -> io::Result<Option<Vec<SavedRecord>>> {
    let Some(record) = file.record()? else {
        return Ok(None);
    };
    let records = match rescaling {
        Some(rescaling) if rescaling.is_misplaced(&record) != misplaced => Vec::new(),
        Some(rescaling) => {
            let placed = rescaling.place(record, file.line_number());
            placed.map_err(io::Error::other)?
        }
        None => vec![record],
    };
    Ok(Some(records))
}

/// The app, unless it was deleted, and where it is to read its inputs.
async fn look_up(
    context: &CommandContext,
    client: &Client,
    head: &mut Head,
    warnings: &mut Warnings<'_>,
    what: &str,
) -> Result<(Option<StoredApp>, BTreeMap<String, Vec<u64>>), Failure> {
    let admin = client.admin();
    let found = StoredApp::find(context, client, &head.app).await;
    let app = found.map_err(|error| explain(what, &error))?;
    if let Some(app) = &app {
        app.require_stopped_and_whole(&admin, what).await?;
    }
    let inputs = check_inputs(&admin, head, warnings, what).await?;
    let mut ledger = Ledger::default();
    if let Some(app) = &app {
        warn_of_copies(&admin, app, warnings).await;
        let current = Ledger::without_progress(&admin, app).await;
        ledger = current.map_err(|error| explain(what, &error))?;
    }
    if let Some(saved) = &head.dead
        && saved.has_pending()
        && !saved.has_same_topic(&ledger)
    {
        warnings.note(
            "warning: the dead topic was deleted, so the records that may have waited for a replay \
             at the savepoint are gone",
        );
    }
    Ok((app, inputs))
}

/// Only a task's offsets say that it has yet to fill a step, and other tasks would not have them.
fn is_filling(head: &Head) -> bool {
    let last = head.plan.fills.last().map_or(0, |fill| fill.epoch);
    let offsets = head.offsets.iter().filter(|it| it.former_input.is_none());
    let mut epochs = offsets.filter_map(|it| progress::filled_epoch(&it.metadata));
    epochs.any(|epoch| epoch < last)
}

/// The command overrides owners, so a file must not lead it to topics of others.
fn check_names(head: &Head, mut written: BTreeSet<String>, app: &str) -> Result<(), String> {
    written.retain(|name| head.topics.iter().all(|topic| topic.name != *name));
    let is_own = |topic: &SavedTopic| {
        topic.name.starts_with(&format!("{app}-"))
            && topic.configs.get("owner").is_some_and(|owner| owner == app)
    };
    if head.app != app {
        Err(format!("the savepoint is of app {:?}", head.app))
    } else if !head.topics.iter().all(is_own) || !written.is_empty() {
        Err("the savepoint has topics that are not the app's".to_owned())
    } else {
        Ok(())
    }
}

/// Checks that the inputs still have what the app reads next. Returns where that is. A
/// deleted topic of a pattern loses its offsets, as it would have in a stopped app.
async fn check_inputs(
    admin: &Admin,
    head: &mut Head,
    warnings: &mut Warnings<'_>,
    what: &str,
) -> Result<BTreeMap<String, Vec<u64>>, Failure> {
    let refusal = |why: String| {
        Failure::new(what, format!("{why}; nothing was done"))
            .remedy("use a newer savepoint, or: highwater app reset")
    };
    let existing = existing_topics(admin, &head.plan).await;
    let existing = existing.map_err(|error| explain(what, &error))?;
    let mut inputs = BTreeMap::new();
    let with_rows: BTreeSet<_> = head
        .plan
        .row_inputs()
        .map(|input| &input.topic)
        .collect_tree();
    let planned = head.plan.stages.iter().flat_map(|stage| &stage.inputs);
    for input in planned.filter(|input| input.moved_format.is_none()) {
        let name = &input.topic;
        let Some(topic) = existing.iter().find(|topic| topic.name == *name) else {
            if !input.is_matched {
                return Err(refusal(format!("its input {name} was deleted")));
            }
            let warning = format!(
                "warning: the input {name} was deleted, so the app lacks its records after the \
                 savepoint"
            );
            warnings.note(&warning);
            head.offsets.retain(|saved| saved.topic != *name);
            continue;
        };
        if topic.id.to_string() != input.id {
            return Err(refusal(format!(
                "its input {name} is another topic of that name"
            )));
        }
        let mut offsets = Vec::new();
        for position in positions::find(admin, what, name, &[], OffsetSpec::Start).await? {
            let (partition, held) = (position.partition, position.held);
            let mut saved = head.offsets.iter();
            let saved = saved.find(|it| it.topic == *name && it.partition == partition);
            let unsaved = input.start(partition).unwrap_or(held.start);
            let offset = saved.map_or(unsaved, |saved| saved.offset);
            // The offsets that a loss has skipped had no records to delete.
            let losses = admin.losses(name, partition).await;
            let losses = losses.map_err(|error| explain(what, &error))?;
            if losses.records_in(offset..held.start) > 0 || offset > held.end {
                let place = format!("{name}/{partition}");
                return Err(refusal(format!("{place} no longer has offset {offset}")));
            }
            offsets.push(offset);
        }
        if with_rows.contains(name) {
            let warned = warn_of_expired_deletes(admin, name, &offsets, warnings).await;
            warned.map_err(|error| explain(what, &error))?;
        }
        inputs.insert(name.clone(), offsets);
    }
    Ok(inputs)
}

async fn warn_of_expired_deletes(
    admin: &Admin,
    topic: &str,
    offsets: &[u64],
    warnings: &mut Warnings<'_>,
) -> Result<(), Error> {
    let partitions = admin.topic(topic).await?.partitions;
    let mut saved = partitions.iter().zip(offsets);
    if let Some((of, _)) = saved.find(|(of, offset)| of.may_miss_deletes(Offset(**offset))) {
        let cause = expired_deletes_cause(topic, of.partition);
        warnings.note(&format!("warning: the app will halt because {cause}"));
    }
    Ok(())
}

/// Leaves the app with empty topics, no offsets, and a plan on which no program starts.
async fn clear(
    client: &Client,
    producer: &Producer,
    app: Option<&mut StoredApp>,
    head: &Head,
    inputs: BTreeMap<String, Vec<u64>>,
) -> Result<(), Error> {
    let (admin, plan_topic) = (client.admin().override_owner(), topics::plan(&head.app));
    // A reset that follows instead of a second restore needs the inputs.
    let unfinished = Plan {
        version: UNFINISHED,
        ..head.plan.clone()
    };
    let (plans, others): (Vec<_>, Vec<_>) =
        head.topics.iter().partition(|it| it.name == plan_topic);
    for topic in plans.into_iter().filter(|_| app.is_none()) {
        admin.create_topic(new_topic(topic)).await?;
    }
    write_plan(producer, &head.app, &unfinished).await?;
    // This fails if a copy has started meanwhile.
    or_no_group(admin.delete_group(&head.app).await)?;
    if let Some(app) = app {
        let rewinds = restore_ledger(&admin, app, head, inputs).await?;
        let left = [
            (PLAN_KEY.to_owned(), json!(unfinished)),
            (REWINDS_KEY.to_owned(), rewinds),
        ];
        discard_state(client, producer, app, &left).await?;
    }
    for topic in others {
        admin.create_topic(new_topic(topic)).await?;
    }
    Ok(())
}

/// Makes the dead letters wait that waited at the savepoint. Returns the new list of rewinds.
async fn restore_ledger(
    admin: &Admin,
    app: &StoredApp,
    head: &Head,
    inputs: BTreeMap<String, Vec<u64>>,
) -> Result<Value, Error> {
    let current = Ledger::read(admin, app).await?;
    let Some(saved) = head.dead.as_ref().filter(|_| app.dead().is_some()) else {
        return Ok(json!(current.after_reset(
            app,
            inputs,
            &BTreeSet::new(),
            true
        )));
    };
    let restored = current.restored(saved);
    let commit = restored.to_commit(app);
    if commit != current.to_commit(app) {
        admin
            .set_group_commits(&app.replay_group(), &[commit])
            .await?;
    }
    Ok(json!(restored.rewinds()))
}

fn new_topic(saved: &SavedTopic) -> NewTopic {
    let topic = NewTopic::new(&saved.name).partitions(saved.partitions);
    let topic = topic.replication_factor(saved.replication_factor);
    (saved.configs.iter()).fold(topic, |topic, (name, value)| topic.config(name, value))
}

async fn send(
    producer: &Producer,
    records: impl IntoIterator<Item = SavedRecord>,
) -> Result<(), Error> {
    for saved in records {
        let headers = saved.headers.into_iter().map(|(key, value)| Header {
            key,
            value: value.map(|value| value.0.into()),
        });
        let headers = Vec::from_iter(headers);
        let mut record = Record::to(&saved.topic).partition(saved.partition);
        if let Some(key) = &saved.key {
            record = record.key(&key.0);
        }
        if let Some(value) = &saved.value {
            record = record.value(&value.0);
        }
        drop(producer.send(record.headers(&headers)).await?);
    }
    Ok(())
}

async fn finish(client: &Client, producer: &Producer, head: &Head) -> Result<(), Error> {
    producer.flush().await?;
    let existing = client.admin().topics().await?;
    let exists = |id: &String| existing.iter().any(|topic| topic.id.to_string() == *id);
    let offsets = head.offsets.iter();
    let offsets = offsets.filter(|saved| saved.former_input.as_ref().is_none_or(exists));
    let offsets = offsets.map(|saved| OffsetCommit {
        partition: TopicPartition {
            topic: saved.topic.as_str().into(),
            partition: saved.partition,
        },
        offset: Offset(saved.offset),
        metadata: saved.metadata.clone(),
    });
    let offsets = Vec::from_iter(offsets);
    if !offsets.is_empty() {
        client
            .admin()
            .set_group_commits(&head.app, &offsets)
            .await?;
    }
    // The app writes the results after the savepoint again.
    let dependencies = Dependencies::read(&client.admin(), &head.app, &head.plan).await?;
    write_records(producer, &head.app, &dependencies.acceptance()).await?;
    write_plan(producer, &head.app, &head.plan).await
}
