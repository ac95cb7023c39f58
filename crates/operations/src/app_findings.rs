//! Health findings about the late events and dead letters of streams apps.
//!
//! Their topics never expire, because they may hold the only copy of a record. So somebody has to
//! look at them and trim them.

use highwater_cluster::Partitions;
use highwater_machines::HostedPartition;
use highwater_net::health::{HealthFinding, HealthState, finding};
use highwater_proto::FindingReason;
use highwater_storage::Offset;

/// How long after its time mark a record is new. Without a retention limit, a leader writes a mark
/// at most every 3.5 hours, so a record can be new for that much longer.
const RECENT_MS: i64 = 3_600_000;
/// A topic that spans this many offsets is a finding however old its records are.
const MANY_OFFSETS: u64 = 10_000;

/// One of the two topics in which an app keeps the records that it did not process.
struct KeptTopic {
    /// What follows the app's name in the topic's name.
    suffix: &'static str,
    reason: FindingReason,
    contents: &'static str,
    /// The subcommand of `highwater app` that lists the records.
    command: &'static str,
    remedy: &'static str,
}

const KEPT_TOPICS: [KeptTopic; 2] = [
    KeptTopic {
        suffix: "-dead",
        reason: FindingReason::AppDeadLetters,
        contents: "dead letters",
        command: "dead",
        remedy: "Correct the program and add --replay",
    },
    KeptTopic {
        suffix: "-late",
        reason: FindingReason::AppLateEvents,
        contents: "late events",
        command: "late",
        remedy: "Raise `disorder` or `grace` to get fewer",
    },
];

/// At most one finding for each kind of topic, among the partitions that this broker leads. It
/// describes the app that keeps the most records, and counts the others.
pub(crate) fn app_findings(partitions: &Partitions, now_ms: i64) -> Vec<HealthFinding> {
    let hosted = partitions.hosted.load();
    let mut findings = Vec::new();
    for kind in &KEPT_TOPICS {
        let found: Vec<_> = hosted
            .iter()
            .filter_map(|here| kind.problem(here, now_ms))
            .collect();
        let Some((_, largest)) = found.iter().max() else {
            continue;
        };
        let message = match found.len() {
            1 => largest.clone(),
            count => format!("the largest of {count} such topics on this broker: {largest}"),
        };
        findings.push(finding(HealthState::Warning, kind.reason, message));
    }
    findings
}

impl KeptTopic {
    /// The number of kept offsets and a message, if `here` is such a topic and needs attention.
    fn problem(&self, here: &HostedPartition, now_ms: i64) -> Option<(u64, String)> {
        let topic = &here.topic.name;
        let app = topic.strip_suffix(self.suffix)?;
        if here.shared.config().owner.as_deref() != Some(app) || !here.shared.role().is_serving() {
            return None;
        }
        let kept = here.log.committed();
        // Transaction markers take offsets too, so this is an upper bound.
        let count = here.shared.losses().records_in(kept.start.0..kept.end.0);
        if count == 0 {
            return None;
        }
        let last_appended_by = here.log.appended_by(Offset(kept.end.0 - 1));
        let is_growing = last_appended_by.is_none_or(|at| now_ms.saturating_sub(at) < RECENT_MS);
        if !is_growing && count < MANY_OFFSETS {
            return None;
        }
        let Self {
            contents,
            command,
            remedy,
            ..
        } = self;
        let message = format!(
            "app {app} keeps up to {count} {contents} in {topic}, which never expire. List them \
             with `highwater app {command} {app}`. {remedy}. To discard them: highwater topic trim \
             {topic} --before end --override-owner"
        );
        Some((count, message))
    }
}
