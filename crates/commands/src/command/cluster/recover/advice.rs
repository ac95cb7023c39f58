//! What to do where no replica can be kept, or where a damaged one may hold more than the kept one.

use std::collections::BTreeSet;

use highwater_client::{FailedReplica, OfflinePartition};

use super::{is_coordinator, numbers};
use crate::failure::Failure;

/// How one of several replicas that has failed becomes one that can be kept.
const REPAIR_STEPS: &str = "first start the partition's brokers that are down, if you can. Then \
    stop the broker of the log, and run `highwater-broker repair --data-dir DIR \
    --include-replicated --log ID`, which shows what it has lost. If that is the least, accept it \
    with --accept-loss. Start the broker, and run this command again";

pub(super) fn nothing_left(lost: &OfflinePartition) -> Failure {
    let what = format!("cannot recover {}", place(lost));
    if let Some((why, remedy)) = repair_advice(lost) {
        return Failure::new(what, why).remedy(remedy);
    }
    // With those that a move was adding.
    let brokers = numbers(&lost.lost);
    let failure = Failure::new(
        what,
        format!("none of its replicas is left (brokers {brokers})"),
    );
    if is_coordinator(lost) {
        return failure.remedy(
            "start one of these brokers with its data directory; or, if their disks are lost, run \
             highwater cluster replace, start one with an empty data directory and try again: the \
             partition then starts without groups",
        );
    }
    failure.remedy("start one of these brokers with its data directory; or delete the topic")
}

/// The cause and the remedy if all that is left of a partition are failed replicas.
fn repair_advice(lost: &OfflinePartition) -> Option<(String, String)> {
    let first = lost
        .repairable
        .first()
        .filter(|_| lost.survivor.is_none())?;
    if lost.replicas.len() == 1 {
        let why = format!("broker {} is up, but its replica has failed", first.broker);
        let remedy = "highwater cluster health says why it failed. If the log is damaged, it names \
                      the highwater-broker repair that keeps the intact records";
        return Some((why, remedy.to_owned()));
    }
    let why = format!(
        "only failed replicas are left: {}",
        listed(&lost.repairable)
    );
    let remedy = format!("highwater cluster health says why. If they are damaged, {REPAIR_STEPS}");
    Some((why, remedy))
}

fn listed(failed: &[FailedReplica]) -> String {
    let described = failed.iter().map(|it| {
        let end = it
            .log_end_offset
            .map(|end| format!(" (up to offset {end})"));
        format!(
            "log {} on broker {}{}",
            it.log,
            it.broker,
            end.unwrap_or_default()
        )
    });
    Vec::from_iter(described).join(", ")
}

fn place(lost: &OfflinePartition) -> String {
    format!("partition {} of topic \"{}\"", lost.partition, lost.topic)
}

/// What the table does not show of the kept replica.
pub(super) fn origin_note(lost: &OfflinePartition) -> Option<String> {
    let (place, broker) = (place(lost), lost.survivor.as_ref()?.broker);
    if lost.is_stopped {
        return Some(format!(
            "{place} would continue with the replica that a rebuild was replacing on broker \
             {broker}, which holds more than its copy. It is stopped, so its open transactions \
             cannot be listed. The copy is kept as UNKNOWN_REPLICA"
        ));
    }
    (lost.lost.is_empty() && lost.replicas == [broker]).then(|| {
        format!(
            "the log of {place} names voters that it no longer has. If other brokers show it as \
             UNKNOWN_REPLICA, those replicas may hold later records, which no recovery can use"
        )
    })
}

/// Tells of the whole replicas that are neither kept nor lost.
pub(super) fn left_out(lost: &[OfflinePartition]) -> Option<String> {
    let mut brokers = BTreeSet::new();
    for partition in lost {
        let kept = partition.survivor.as_ref().map(|it| it.broker);
        let is_left_out = |at: &&u32| Some(**at) != kept && !partition.lost.contains(at);
        brokers.extend(partition.replicas.iter().filter(is_left_out));
    }
    brokers.first()?;
    Some(format!(
        "whole replicas on brokers {} are not used, and stay as UNKNOWN_REPLICA. They end no later \
         than the kept ones, but may still have records that a repair has given up there. To \
         continue with them instead, stop the repaired broker and run this command again",
        numbers(&Vec::from_iter(brokers))
    ))
}

pub(super) fn repair_note(lost: &OfflinePartition) -> Option<String> {
    let place = place(lost);
    if let ([broker], Some(_)) = (&lost.replicas[..], &lost.survivor)
        && lost.failed.contains(broker)
    {
        return Some(format!(
            "{place} would continue with a copy that a move was making. Its failed replica may \
             hold more: stop broker {broker}, and highwater-broker repair --data-dir DIR shows \
             what that has lost. To keep it instead, see highwater cluster health"
        ));
    }
    if lost.survivor.is_some() && lost.replicas.len() > 1 && !lost.repairable.is_empty() {
        return Some(format!(
            "{place} has failed replicas that may hold more than the kept one: {}. To keep one of \
             them instead, {REPAIR_STEPS}",
            listed(&lost.repairable)
        ));
    }
    let (why, remedy) = repair_advice(lost)?;
    Some(format!("{place} cannot be recovered: {why}; {remedy}"))
}
