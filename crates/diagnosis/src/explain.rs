//! Entry points: query the brokers and diagnose their responses.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_client::{Admin, Error, GroupKind, Reason, TopicPartition};
use highwater_proto::CollectTree as _;
use regex::Regex;

use crate::age::millis;
use crate::cause::{Cause, Diagnosis};
use crate::facts::{GroupFacts, PartitionFacts};
use crate::gather::{Brokers, now_ms};
use crate::group::{
    explain_deleted, explain_idle, explain_member, explain_partition, explain_unknown_topic,
};
use crate::line::Line;
use crate::{classic, partition, queue};

/// A coordinator that is elected in this time is not missing.
const COORDINATOR_PATIENCE: Duration = Duration::from_secs(8);

impl Brokers {
    /// Why the partitions of each topic do or do not move; `None` for one that no broker knows.
    pub async fn explain_topics(&self, admin: &Admin, names: &[String]) -> Vec<Option<Vec<Line>>> {
        let line = |facts: &PartitionFacts| {
            let diagnosis = partition::explain(facts, now_ms());
            Line::of_partition(&facts.topic, facts.partition, diagnosis)
        };
        let topics = self.topics(admin, names).await.into_iter();
        topics
            .map(|topic| Some(topic?.iter().map(line).collect()))
            .collect()
    }

    async fn topics(&self, admin: &Admin, names: &[String]) -> Vec<Option<Vec<PartitionFacts>>> {
        let mut all = Vec::new();
        for name in names {
            all.push(self.topic(admin, name).await);
        }
        self.watch_unnamed(admin, all.iter_mut().flatten().collect())
            .await;
        all
    }
}

/// Explains why each of a group's partitions does or does not progress. `wanted` selects topics,
/// even ones that no member reads. A member that has records to read and commits nothing within
/// `commit_within` is stuck.
///
/// # Errors
/// The group's coordinator refuses to say anything, or no broker answers.
pub async fn explain_group(
    admin: &Admin,
    group: &str,
    wanted: Option<&Regex>,
    commit_within: Duration,
) -> Result<Vec<Line>, Error> {
    let asked = async {
        let described = admin.group(group).await?;
        let offsets = admin.commits(group).await?;
        Ok((described, offsets))
    };
    let (described, offsets) = match tokio::time::timeout(COORDINATOR_PATIENCE, asked).await {
        Ok(Ok(answers)) => answers,
        Ok(Err(error)) => return without_group(group, &error).ok_or(error),
        Err(_) => {
            let seconds = COORDINATOR_PATIENCE.as_secs();
            let silence = format!("no coordinator of the group responded within {seconds} s");
            return Ok(vec![Line::of_group(no_coordinator(&silence))]);
        }
    };
    let (kind, deleted) = (described.kind, offsets.of_deleted_topics);
    let mut facts = GroupFacts::new(described, offsets, now_ms(), millis(commit_within));
    if kind == GroupKind::Share {
        match admin.describe_queues(group).await {
            Ok(queues) => facts.set_queues(queues),
            Err(error) => return without_group(group, &error).ok_or(error),
        }
    }
    let existing = admin.topology(&[]).await?.topics;
    let existing: BTreeSet<String> = existing.into_iter().map(|topic| topic.name).collect_tree();
    let mut topics = facts.topics();
    topics.extend(existing.iter().filter(|_| wanted.is_some()).cloned());
    if let Some(regex) = wanted {
        topics.retain(|topic| regex.is_match(topic));
    }
    let brokers = Brokers::ask(admin).await?;
    let topics = Vec::from_iter(topics);
    let (all, mut lines) = (brokers.topics(admin, &topics).await, Vec::new());
    for (topic, partitions) in topics.into_iter().zip(all) {
        let Some(partitions) = partitions else {
            let diagnosis = explain_unknown_topic(&facts, &topic);
            lines.push(Line::of_topic(&topic, diagnosis));
            continue;
        };
        facts.look_at_next_records(admin, &partitions).await;
        lines.extend(partitions.iter().map(|one| about_partition(&facts, one)));
    }
    if wanted.is_none() {
        lines.extend(about_group(&facts, deleted, &existing));
    }
    Ok(lines)
}

fn about_partition(group: &GroupFacts, partition: &PartitionFacts) -> Line {
    let (topic, number) = (partition.topic.as_str(), partition.partition);
    let Some(queues) = &group.queues else {
        return Line::of_partition(topic, number, explain_partition(group, partition));
    };
    let place = TopicPartition {
        topic: topic.into(),
        partition: number,
    };
    let diagnosis = queue::explain(group, partition, queues.get(&place));
    Line::of_queue(topic, number, diagnosis)
}

/// Findings about the group itself.
fn about_group(facts: &GroupFacts, deleted: usize, existing: &BTreeSet<String>) -> Vec<Line> {
    let mut lines = Vec::new();
    // A share group has no spare members, and keeps nothing of deleted topics.
    if facts.queues.is_some() {
        if facts.members.is_empty() && facts.topics().is_empty() {
            lines.push(Line::of_group(queue::explain_idle()));
        }
        return lines;
    }
    if deleted > 0 {
        lines.push(Line::of_group(explain_deleted(deleted)));
    }
    if let Some(diagnosis) = classic::explain_group(facts) {
        // Each partition has said so already.
        if facts.topics().is_empty() {
            lines.push(Line::of_group(diagnosis));
        }
        return lines;
    }
    for member in &facts.members {
        let diagnosis = explain_member(facts, member, existing);
        lines.extend(diagnosis.map(|diagnosis| Line::of_member(&member.id, diagnosis)));
    }
    if facts.members.is_empty() && facts.topics().is_empty() && deleted == 0 {
        lines.push(Line::of_group(explain_idle()));
    }
    lines
}

/// The diagnosis if the group cannot be described; `None` if the error is enough.
fn without_group(group: &str, error: &Error) -> Option<Vec<Line>> {
    let diagnosis = match error.reason() {
        Reason::GroupIdNotFound => Diagnosis::new(
            Cause::GroupUnknown,
            format!(
                "group {group} does not exist: it never had members or commits, or it was deleted; \
                 check the name, or start the program that reads with this group"
            ),
        ),
        Reason::CoordinatorNotAvailable | Reason::NotCoordinator => {
            no_coordinator(&error.to_string())
        }
        _ => return None,
    };
    Some(vec![Line::of_group(diagnosis)])
}

fn no_coordinator(why: &str) -> Diagnosis {
    Diagnosis::new(
        Cause::CoordinatorUnavailable,
        format!(
            "members can neither join nor commit, and their committed offsets cannot be read: \
             {why}; restart the brokers that are down, see: highwater cluster health"
        ),
    )
}
