//! `highwater topic delete`

use clap::Args;
use highwater_client::{Admin, FinalBackup, Reason, TopicId};
use highwater_terminal::{Table, counted};
use serde::Serialize;
use uuid::Uuid;

use super::report_failures;
use super::selection::Selection;
use crate::bulk;
use crate::confirm::Consent;
use crate::context::CommandContext;
use crate::failure::Failure;
use crate::ownership::Ownership;

/// The error heading if the whole command fails.
const WHAT: &str = "cannot delete topics";

/// Options of `highwater topic delete`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater topic delete orders
  highwater topic delete --regex 'test-.*' --dry-run")]
pub(crate) struct Options {
    #[command(flatten)]
    selection: Selection,

    /// Delete the topic only if it has this id, which protects a newer topic of the same name
    #[arg(long, value_name = "UUID")]
    topic_id: Option<Uuid>,

    /// Show what would be deleted without deleting it
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    consent: Consent,

    #[command(flatten)]
    ownership: Ownership,
}

/// A deleted topic, as JSON.
#[derive(Debug, Serialize)]
struct Deleted {
    topic: String,
    topic_id: String,
    partitions: usize,
    records: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    backup: Option<Backup>,
    #[serde(skip)]
    id: Option<TopicId>,
}

/// What the backup has of a deleted topic, as JSON.
#[derive(Debug, Serialize)]
struct Backup {
    point: Option<u64>,
    failure: Option<String>,
    unsaved: Vec<Unsaved>,
}

/// Records that are not backed up, as JSON.
#[derive(Debug, Serialize)]
struct Unsaved {
    partition: u32,
    start_offset: u64,
    end_offset: u64,
}

impl From<FinalBackup> for Backup {
    fn from(backup: FinalBackup) -> Self {
        let unsaved = backup
            .unsaved
            .into_iter()
            .map(|(partition, offsets)| Unsaved {
                partition,
                start_offset: offsets.start,
                end_offset: offsets.end,
            });
        Self {
            point: backup.point,
            failure: backup.failure,
            unsaved: unsaved.collect(),
        }
    }
}

impl Backup {
    /// What the user should know of it.
    fn notes(&self, topic: &str) -> Vec<String> {
        let mut notes = Vec::new();
        if let Some(failure) = &self.failure {
            notes.push(format!(
                "warning: the last backup of topic \"{topic}\" failed: {failure}"
            ));
        }
        for Unsaved {
            partition,
            start_offset,
            end_offset,
        } in &self.unsaved
        {
            notes.push(format!(
                "warning: offsets {start_offset} to {} of partition {partition} of topic \
                 \"{topic}\" are not known to be backed up",
                end_offset - 1
            ));
        }
        if let Some(point) = self.point {
            notes.push(format!(
                "to bring it back: highwater remote restore --topic {topic} --point {point}"
            ));
        }
        notes
    }
}

/// Deletes the topics, each independently.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let admin = options.ownership.admin(&context.connect(WHAT).await?);
    let names = options.selection.names(&admin).await?;
    let doomed = look_up(&admin, &names, context).await;
    if let Some(id) = options.topic_id
        && let Some(other) = doomed.iter().find(|it| it.topic_id != id.to_string())
    {
        let what = format!("cannot delete topic \"{}\"", other.topic);
        let why = format!(
            "its id is {}, not {id}; nothing was deleted",
            other.topic_id
        );
        return Err(Failure::new(what, why).because(Reason::UnknownTopicId));
    }
    if options.dry_run {
        context.note("dry run: nothing was deleted");
        return context.answer(|| text(&doomed), || &doomed);
    }
    if !doomed.is_empty() {
        options
            .consent
            .ask_of_cluster(context, WHAT, &deed(&doomed))?;
    }
    let deleted = delete(&admin, doomed, context).await?;
    for topic in &deleted {
        for note in topic.backup.iter().flat_map(|it| it.notes(&topic.topic)) {
            context.note(&note);
        }
    }
    context.answer(|| text(&deleted), || &deleted)
}

/// What is to be deleted, as it is now. Topics that do not exist are reported.
async fn look_up(admin: &Admin, names: &[String], context: &CommandContext) -> Vec<Deleted> {
    let look_up = async |name: &String| {
        let topic = admin.topic(name).await?;
        if topic.partitions.iter().any(|it| it.error.is_some()) {
            context.note(&format!(
                "warning: topic \"{name}\" may hold more records than are counted here: a \
                 partition has no leader or has failed"
            ));
        }
        Ok(Deleted {
            topic: name.clone(),
            topic_id: topic.id.to_string(),
            partitions: topic.partitions.len(),
            records: topic.records(),
            backup: None,
            id: Some(topic.id),
        })
    };
    let answers = bulk::ask(names, "topics found", look_up).await;
    report_failures(admin, context, "delete", names.iter().zip(answers)).await
}

/// Deletes exactly the topics that were inspected, not newer ones created under the same names.
async fn delete(
    admin: &Admin,
    doomed: Vec<Deleted>,
    context: &CommandContext,
) -> Result<Vec<Deleted>, Failure> {
    let names: Vec<String> = doomed.iter().map(|topic| topic.topic.clone()).collect();
    let delete = |topic: Deleted| async move {
        let backup = admin
            .delete_topic_with_report(&topic.topic, topic.id)
            .await?;
        Ok(Deleted {
            backup: backup.map(Backup::from),
            ..topic
        })
    };
    let answers = bulk::change(context, doomed, "topics deleted", delete).await?;
    Ok(report_failures(admin, context, "delete", names.iter().zip(answers)).await)
}

/// Names up to three topics, and counts the others.
fn deed(doomed: &[Deleted]) -> String {
    const NAMED_MAX: usize = 3;
    let records = doomed.iter().map(|topic| topic.records).sum();
    let names: Vec<&str> = doomed.iter().map(|topic| topic.topic.as_str()).collect();
    let (named, others) = names.split_at(names.len().min(NAMED_MAX));
    let named = named.join(", ");
    let others = match others.len() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    format!("delete {named}{others} with {}", counted(records, "record"))
}

fn text(deleted: &[Deleted]) -> String {
    if deleted.is_empty() {
        return String::new();
    }
    let mut table = Table::new(["TOPIC", "PARTITIONS", "RECORDS"]);
    for topic in deleted {
        table.row([&topic.topic, &topic.partitions, &topic.records]);
    }
    table.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn doomed(name: &str, records: u64) -> Deleted {
        Deleted {
            topic: name.into(),
            topic_id: String::new(),
            partitions: 1,
            records,
            backup: None,
            id: None,
        }
    }

    #[test]
    fn it_is_said_what_would_be_lost() {
        assert_eq!(deed(&[doomed("a", 1)]), "delete a with 1 record");
        let many: Vec<Deleted> = ["a", "b", "c", "d", "e"].map(|name| doomed(name, 2)).into();
        assert_eq!(deed(&many), "delete a, b, c and 2 more with 10 records");
    }
}
