//! Health findings about the partitions that this broker leads or hosts, and their shards.

use std::time::Duration;

use highwater_cluster::{Partitions, RackExposure, Redundancy, UnderReplicated};
use highwater_controller::{Absence, LATEST_FEATURE_LEVEL};
use highwater_net::health::{HealthFinding, HealthState, finding};
use highwater_partition::NoRoom;
use highwater_proto::FindingReason;
use highwater_proto::description::Finding;
use highwater_proto::election::PATIENCE;

use crate::app_findings::app_findings;
use crate::queues::queue_findings;

/// The health findings about partitions, other than those about their logs.
pub fn partition_findings(
    partitions: &Partitions,
    redundancy: &Redundancy,
    now_ms: i64,
) -> Vec<HealthFinding> {
    let found = &redundancy.under_replicated;
    let leads_controller = partitions.controller() == Some(partitions.me());
    let findings = [
        not_enough_in_sync(found),
        without_coordinator(partitions),
        under_replicated(found),
        compaction_stuck(partitions),
        refusing_producers(partitions),
        rack_exposed(&redundancy.exposure).filter(|_| leads_controller),
        kafka_listener_missing(partitions),
        upgrade_unfinished(partitions).filter(|_| leads_controller),
    ];
    let findings = findings.into_iter().flatten();
    findings
        .chain(queue_findings(partitions))
        .chain(app_findings(partitions, now_ms))
        .collect()
}

/// The finding that the running sync of the journal has reached the age of `limit`, if it has.
pub(crate) fn disk_stalled(sync_age: Option<Duration>, limit: Duration) -> Option<HealthFinding> {
    let seconds = sync_age.filter(|age| *age >= limit)?.as_secs_f64();
    let message = format!(
        "a sync of the journal has been running for {seconds:.1} s, and every acknowledgement \
         waits for it. Check the disk, and what else uses it"
    );
    Some(finding(
        HealthState::Critical,
        FindingReason::DiskStalled,
        message,
    ))
}

/// The finding that brokers count as dead although they are up.
pub(crate) fn crash_loop(absence: &Absence) -> Option<HealthFinding> {
    let looping = absence.dead.difference(&absence.down);
    let brokers = Vec::from_iter(looping.map(ToString::to_string)).join(", ");
    let message = format!(
        "broker {brokers} keeps ending within a minute of each start, so it counts as dead and \
         its replicas are built on others. Its log says why it ends"
    );
    (!brokers.is_empty()).then(|| finding(HealthState::Warning, FindingReason::CrashLoop, message))
}

/// The finding that Kafka's clients reach other brokers, and not this one.
fn kafka_listener_missing(partitions: &Partitions) -> Option<HealthFinding> {
    let lacking = partitions.cluster.image().without_kafka_listener();
    let message = "other brokers have a Kafka listener and this one has none, so Kafka clients \
                   cannot reach the partitions and groups that it leads. Restart it with \
                   --kafka-listen";
    let (state, reason) = (HealthState::Warning, FindingReason::KafkaListenerMissing);
    (lacking.contains(&partitions.me())).then(|| finding(state, reason, message.to_owned()))
}

/// The finding that all brokers are upgraded, and the feature level is not. The controller's leader
/// reports it.
fn upgrade_unfinished(partitions: &Partitions) -> Option<HealthFinding> {
    let image = partitions.cluster.image();
    if !image.is_ready_for_upgrade() {
        return None;
    }
    let message = format!(
        "all brokers are upgraded, but the cluster is still at feature level {}, so the safe \
         defaults of level {LATEST_FEATURE_LEVEL} do not apply yet. Once you no longer need a \
         downgrade, run: highwater cluster upgrade",
        image.feature_level()
    );
    Some(finding(
        HealthState::Warning,
        FindingReason::UpgradeUnfinished,
        message,
    ))
}

/// The finding that groups have no coordinator, if it applies.
fn without_coordinator(partitions: &Partitions) -> Option<HealthFinding> {
    let image = partitions.cluster.image();
    let topic = image.coordinators()?;
    let mut stuck = topic.numbered().filter_map(|(index, partition)| {
        let election = partitions.election(topic.id, index, partition);
        // At its start this broker has yet to hear of the others.
        let election = election.filter(|election| election.leaderless_for >= PATIENCE);
        election?.why_stuck(&topic.name)
    });
    let why = stuck.next()?;
    let message = format!(
        "{} of {} coordinators of consumer groups have no leader: members of their groups can \
         neither join nor commit. Of the first: {why}",
        1 + stuck.count(),
        topic.partitions.len()
    );
    Some(finding(
        HealthState::Critical,
        FindingReason::NoCoordinator,
        message,
    ))
}

/// The finding that partitions led here refuse records because too few replicas are in sync.
fn not_enough_in_sync(found: &[UnderReplicated]) -> Option<HealthFinding> {
    let wanted = |one: &UnderReplicated| one.partition.shared.config().min_insync_replicas as usize;
    // If not even the leader is in sync, it was just elected and has not published its in-sync set.
    let is_refusing = |one: &&UnderReplicated| one.in_sync > 0 && one.in_sync < wanted(one);
    let mut refusing = found.iter().filter(is_refusing);
    let first = refusing.next()?;
    let message = format!(
        "{} of the partitions that this broker leads refuse records as NOT_ENOUGH_REPLICAS, such \
         as {}-{}: {} of its replicas are in sync and min.insync.replicas requires {}. Start the \
         brokers that are down",
        1 + refusing.count(),
        first.partition.topic.name,
        first.partition.index,
        first.in_sync,
        wanted(first),
    );
    let state = HealthState::Critical;
    Some(finding(state, FindingReason::NotEnoughReplicas, message))
}

/// The finding that partitions led here have replicas that are not in sync, if it applies.
fn under_replicated(found: &[UnderReplicated]) -> Option<HealthFinding> {
    let first = found.first()?;
    let behind: Vec<_> = first.behind.iter().map(ToString::to_string).collect();
    Some(finding(
        HealthState::Warning,
        FindingReason::UnderReplicated,
        format!(
            "{} of the partitions that this broker leads have replicas that are not in sync, such \
             as {}-{} on broker {}. Those on brokers that are up catch up by themselves",
            found.len(),
            first.partition.topic.name,
            first.partition.index,
            behind.join(", "),
        ),
    ))
}

/// The finding that the loss of one rack would stop something. The controller's leader reports it.
fn rack_exposed(exposure: &RackExposure) -> Option<HealthFinding> {
    let of_partitions = exposure.example.as_ref().map(|example| {
        format!(
            "{} of the partitions have most of their replicas in one rack and would stop with it, \
             such as {example}. To spread them, once no broker is being decommissioned: \
             highwater cluster balance",
            exposure.partitions
        )
    });
    let of_controller = exposure.has_controller.then(|| {
        "most of the controller's voters are in one rack. The votes move by themselves once the \
         brokers of the other racks are up"
            .to_owned()
    });
    let parts = Vec::from_iter(of_partitions.into_iter().chain(of_controller));
    let message = parts.join(". Also, ");
    (!parts.is_empty()).then(|| finding(HealthState::Warning, FindingReason::RackExposed, message))
}

/// The finding that local logs are due for compaction and are not being compacted.
fn compaction_stuck(partitions: &Partitions) -> Option<HealthFinding> {
    let hosted = partitions.hosted.load();
    let statuses = hosted
        .iter()
        .filter_map(|one| Some((one, one.shared.compaction()?)));
    let stuck: Vec<_> = statuses
        .filter(|(_, status)| status.activity.is_stuck())
        .collect();
    let (worst, status) = stuck.iter().max_by_key(|(_, status)| status.dirty_bytes)?;
    let message = format!(
        "{} of the logs here are due for compaction and keep growing, such as {}-{} with {} dirty \
         bytes: {status}",
        stuck.len(),
        worst.topic.name,
        worst.index,
        status.dirty_bytes
    );
    Some(finding(
        HealthState::Warning,
        FindingReason::CompactionStuck,
        message,
    ))
}

/// The finding that partitions led here refuse new producers, if it applies.
fn refusing_producers(partitions: &Partitions) -> Option<HealthFinding> {
    let limits = partitions.hosted.producer_budget().limits();
    let hosted = partitions.hosted.load();
    let refusing: Vec<_> = hosted
        .iter()
        .filter_map(|one| Some((one, one.shared.producer_refusal(&limits)?)))
        .collect();
    let (first, no_room) = refusing
        .iter()
        .min_by_key(|(one, _)| (&one.topic.name, one.index))?;
    let message = format!(
        "{} of the partitions that this broker leads refuse new producers as THROTTLED, such as \
         {}-{}: {no_room}",
        refusing.len(),
        first.topic.name,
        first.index,
    );
    Some(HealthFinding {
        message,
        ..too_many_producers(*no_room)
    })
}

/// The finding of a replica that refuses new producers.
pub(super) fn too_many_producers(no_room: NoRoom) -> HealthFinding {
    finding(
        HealthState::Warning,
        FindingReason::TooManyProducers,
        no_room.to_string(),
    )
}

/// A finding of this broker, as clients get it.
pub(crate) fn describe_finding(finding: HealthFinding) -> Finding {
    Finding {
        broker: None,
        is_critical: finding.state == HealthState::Critical,
        reason: finding.reason.to_string(),
        message: finding.message,
        since_ms: finding.since_ms,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sync_is_a_finding_from_the_limit_on() {
        let after = |seconds: Option<u64>| {
            let found = disk_stalled(seconds.map(Duration::from_secs), Duration::from_secs(5));
            found.map(|finding| finding.message)
        };
        assert_eq!((after(None), after(Some(4))), (None, None));
        assert!(after(Some(7)).unwrap().contains("running for 7.0 s"));
    }
}
