//! What to do where no replica can be kept, or where a damaged one may hold more than the kept one.

use highwater_client::{OfflinePartition, ReplacedReplica};

use super::{is_coordinator, numbers};
use crate::failure::Failure;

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
    if let Some(replaced) = lost.replaced.first().filter(|_| lost.survivor.is_none()) {
        let why = format!(
            "the replica on broker {} has failed, and its rebuild has copied nothing",
            replaced.broker
        );
        return Some((why, repair_replaced(*replaced)));
    }
    let broker = lost.failed.first().filter(|_| lost.survivor.is_none())?;
    let (first, flag, last) = match lost.replicas.len() {
        1 => (
            "",
            "",
            ". During a move, take the steps that health names instead",
        ),
        _ => (
            "first start those of its brokers that are down, if any. ",
            " --include-replicated --log ID",
            "",
        ),
    };
    let why = format!("broker {broker} is up, but its replica has failed");
    let remedy = format!(
        "{first}highwater cluster health says why it failed. If the log is damaged, stop broker \
         {broker} and run highwater-broker repair --data-dir DIR --accept-loss{flag}, which keeps \
         the intact records{last}"
    );
    Some((why, remedy))
}

/// How a replica that a rebuild was replacing becomes one that can be kept.
fn repair_replaced(ReplacedReplica { broker, log, .. }: ReplacedReplica) -> String {
    format!(
        "stop broker {broker}, and highwater-broker repair --data-dir DIR --include-replicated \
         --log {log} shows what that replica has lost. Accept the loss, if there is one, with \
         --accept-loss. Then start the broker and run this command again"
    )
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
    if let Some(replaced) = lost.replaced.first().filter(|_| lost.is_being_rebuilt) {
        return Some(format!(
            "{place} would continue with the copy that a rebuild was making. The failed replica \
             that it replaces may hold more. To keep that instead: {}",
            repair_replaced(*replaced)
        ));
    }
    let (why, remedy) = repair_advice(lost)?;
    Some(format!("{place} cannot be recovered: {why}; {remedy}"))
}
