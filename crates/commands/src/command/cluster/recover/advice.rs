//! What to do where no replica can be kept, or where a damaged one may hold more than the kept one.

use highwater_client::{OfflinePartition, OtherReplica};

use super::{WHAT, is_coordinator, numbers, some_of};
use crate::failure::Failure;

/// How the operator finds out what a failed replica has left.
const COMPARE: &str = "To see what a failed replica has lost, stop its broker, run \
    `highwater-broker repair --data-dir DIR`, and start it again";
/// How a failed replica that is still in its place is kept.
const CHOOSE: &str = "To continue with one, add `--keep LOG` to this command, and accept its \
    loss with `highwater-broker repair`, in either order";
/// How one that a rebuild has stopped is kept.
const REPAIR: &str = "To continue with one that was being replaced, stop its broker and run \
    `highwater-broker repair --data-dir DIR --include-replicated --log LOG --accept-loss`. Start \
    the broker, and run this command again";
/// Why a failed replica of a coordinator may keep less than a whole one that ends earlier.
const GROUPS_GO_BACK: &str = "A repaired replica of consumer groups loses all commits after its \
    first lost entry that no checkpoint covers, so it may keep less than a whole one";

/// Fails unless each chosen log is kept: its partition would be recovered from another replica.
pub(super) fn check_chosen(logs: &[u64], lost: &[OfflinePartition]) -> Result<(), Failure> {
    let is_kept = |log: &u64| lost.iter().any(|it| it.kept_log() == Some(*log));
    let Some(&log) = logs.iter().find(|log| !is_kept(log)) else {
        return Ok(());
    };
    let failed = || lost.iter().flat_map(|it| &it.repairable);
    let mut named = lost.iter().flat_map(|it| &it.unused).chain(failed());
    let (why, remedy) = if failed().any(|it| it.log == log && it.is_stopped) {
        ("has failed, and needs its repair first", REPAIR)
    } else if named.any(|it| it.log == log) {
        (
            "is the second that is chosen for its partition",
            "choose one",
        )
    } else {
        (
            "is no replica of a partition that waits for a recovery",
            "highwater cluster recover --dry-run names those. A recovery cannot be changed \
             afterwards",
        )
    };
    Err(Failure::new(WHAT, format!("log {log} {why}")).remedy(remedy))
}

pub(super) fn nothing_left(lost: &OfflinePartition) -> Failure {
    let what = format!("cannot recover {}", place(lost));
    if let Some((why, remedy)) = repair_advice(lost) {
        let steps = repair_steps(std::slice::from_ref(lost));
        let failure = Failure::new(what, why).remedy(remedy);
        return steps.into_iter().fold(failure, Failure::remedy);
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
        let remedy = "highwater cluster health says why it failed. If the log is corrupt, its \
                      finding LOG_DAMAGED names the highwater-broker repair that keeps the intact \
                      records";
        return Some((why, remedy.to_owned()));
    }
    let why = format!(
        "only failed replicas are left: {}",
        listed(&lost.repairable)
    );
    Some((
        why,
        "start those of its brokers that are down, if any".to_owned(),
    ))
}

fn listed(replicas: &[OtherReplica]) -> String {
    let described = replicas.iter().map(|it| {
        let mut text = format!("log {} on broker {}", it.log, it.broker);
        let end = it.log_end_offset.filter(|end| *end > 0);
        text.extend(end.map(|end| format!(" up to offset {end}")));
        text.extend(it.is_stopped.then_some(" (was being replaced)"));
        text
    });
    Vec::from_iter(described).join(", ")
}

/// How the failed replicas that the notes name can be kept. Health knows that for an only replica.
pub(super) fn repair_steps(lost: &[OfflinePartition]) -> Option<String> {
    let replicated = lost.iter().filter(|it| it.replicas.len() > 1);
    let failed = Vec::from_iter(replicated.clone().flat_map(|it| &it.repairable));
    failed.first()?;
    let mut steps = vec![COMPARE];
    let mut coordinators = replicated.filter(|it| is_coordinator(it));
    steps.extend((coordinators.any(|it| !it.repairable.is_empty())).then_some(GROUPS_GO_BACK));
    steps.extend(failed.iter().any(|it| !it.is_stopped).then_some(CHOOSE));
    steps.extend(failed.iter().any(|it| it.is_stopped).then_some(REPAIR));
    Some(steps.join(". "))
}

fn place(lost: &OfflinePartition) -> String {
    format!("partition {} of topic \"{}\"", lost.partition, lost.topic)
}

/// What the table does not show of the kept replica.
pub(super) fn origin_note(lost: &OfflinePartition) -> Option<String> {
    let (place, broker) = (place(lost), lost.survivor.as_ref()?.broker);
    if let Some((log, failure)) = lost.kept_log().zip(lost.failure.as_ref()) {
        let more = match is_coordinator(lost) {
            true => GROUPS_GO_BACK,
            false => "It may have open transactions that are not listed",
        };
        return Some(format!(
            "{place} would continue with a failed replica, and lose what that cannot read too \
             ({failure}). That can be all of HOLDS, so look first: `highwater-broker repair \
             --data-dir DIR` on the stopped broker shows it. {more}. It gets a leader once you \
             have stopped broker {broker} after the recovery, run `highwater-broker repair \
             --data-dir DIR --include-replicated --log {log} --accept-loss`, and started it again"
        ));
    }
    if lost.is_stopped {
        return Some(format!(
            "{place} would continue with the replica that a rebuild was replacing on broker \
             {broker}. It lacks what its repair has given up, although HOLDS includes that. It is \
             stopped, so it may have open transactions that are not listed"
        ));
    }
    (lost.lost.is_empty() && lost.replicas == [broker]).then(|| {
        format!(
            "the log of {place} names voters that it no longer has. If other brokers show it as \
             UNKNOWN_REPLICA, those replicas may hold later records, which no recovery can use"
        )
    })
}

/// Tells of the usable replicas that are not kept.
pub(super) fn left_out(lost: &[OfflinePartition]) -> Option<String> {
    let with_unused = lost.iter().filter(|it| !it.unused.is_empty());
    let lines = with_unused.map(|it| format!("{}: {}", place(it), listed(&it.unused)));
    let lines = Vec::from_iter(lines);
    lines.first()?;
    Some(format!(
        "these replicas are not used, and stay as UNKNOWN_REPLICA. If the kept one is or was \
         corrupt, they may have records that it lacks: `--keep LOG` chooses one of them instead, \
         but only before the recovery\n  {}",
        some_of(&lines, lines.len(), "\n  ")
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
            "{place} has failed replicas that may hold more than the kept one: {}",
            listed(&lost.repairable)
        ));
    }
    let (why, remedy) = repair_advice(lost)?;
    Some(format!("{place} cannot be recovered: {why}; {remedy}"))
}
