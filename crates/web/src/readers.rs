//! The groups that have committed offsets or queues in a topic.

use futures::{StreamExt as _, stream};
use highwater_client::{Admin, GroupKind, GroupSummary};
use highwater_commands::positions;
use highwater_proto::SortIndirect as _;
use serde_json::json;

use crate::answer::Document;
use crate::api::Call;
use crate::error::Error;

/// Coordinators keep offsets by group, so each group costs a call.
const MAX_GROUPS: usize = 2000;
const ASKED_AT_ONCE: usize = 32;

pub(crate) async fn list(call: &Call<'_>) -> Result<Document, Error> {
    let (admin, topic) = (&call.user.client.admin(), &call.topic()?);
    let what = format!("cannot list the readers of topic \"{topic}\"");
    positions::locate(admin, &what, topic, &[], "describe").await?;
    let mut groups = admin.groups().await?;
    groups.retain(|group| group.committed_partitions > 0 || group.queues > 0);
    groups.sort_indirect_by_key(|group| group.members == 0);
    let mut unknown = groups.len().saturating_sub(MAX_GROUPS);
    groups.truncate(MAX_GROUPS);
    let asked = groups.into_iter().map(|group| async move {
        let reads = reads_topic(admin, &group, topic).await;
        (group, reads)
    });
    let (mut answers, mut readers) = (stream::iter(asked).buffered(ASKED_AT_ONCE), Vec::new());
    while let Some((group, reads)) = answers.next().await {
        match reads {
            Some(true) => readers.push(group),
            Some(false) => {}
            None => unknown += 1,
        }
    }
    let note = (unknown > 0).then(|| format!("groups that were not looked at: {unknown}"));
    Ok(Document::new(&json!(readers), Vec::from_iter(note)))
}

/// `None` if the group's coordinator does not say.
async fn reads_topic(admin: &Admin, group: &GroupSummary, topic: &str) -> Option<bool> {
    if group.kind == GroupKind::Share {
        let queues = admin.describe_queues(&group.id).await.ok()?;
        return Some(queues.iter().any(|queue| queue.topic == topic));
    }
    let committed = admin.committed_offsets(&group.id).await.ok()?;
    Some(committed.keys().any(|at| *at.topic == *topic))
}
