//! What a bucket that fails means for a partition.

use highwater_client::{Finding, FindingReason};

use crate::cause::{Cause, Diagnosis};
use crate::facts::{PartitionFacts, ReplicaHealth};
use crate::partition::text;

/// Why the broker that leads a partition cannot use the bucket.
pub(crate) fn failure(facts: &PartitionFacts) -> Option<&Finding> {
    facts.leader_findings.iter().find(|one| {
        // A collector that cannot delete has the same reason, and stops nothing else.
        let is_down = one.message.starts_with("the object storage ");
        one.is(FindingReason::RemoteMismatch) || one.is(FindingReason::RemoteBehind) && is_down
    })
}

/// The leader has evicted records, and does not get them back.
pub(crate) fn unreadable(facts: &PartitionFacts) -> Option<Diagnosis> {
    let evicted_below = facts.evicted_below;
    let leader = facts.leader.filter(|_| facts.start < evicted_below)?;
    let own = format!("of partition {} of topic {} ", facts.partition, facts.topic);
    let lost = facts.leader_findings.iter().find(|one| {
        one.is(FindingReason::RemoteMissing) && one.is_critical && one.message.contains(&own)
    });
    let why = format!(
        "broker {leader} leads it and takes records, but has those below offset {evicted_below} \
         only in the bucket: {}",
        text(lost.or_else(|| failure(facts))?)
    );
    Some(Diagnosis::new(Cause::BucketFailing, why))
}

/// It has never had a leader, and a broker of its replicas cannot go on with a restore.
pub(crate) fn stuck_restore(facts: &PartitionFacts) -> Option<Diagnosis> {
    let mut replicas = facts.replicas.iter();
    if facts.epoch > 0 || replicas.any(|one| one.health == ReplicaHealth::Leads) {
        return None;
    }
    let of_followers = facts.follower_findings.iter().map(|(_, finding)| finding);
    let mut findings = facts.leader_findings.iter().chain(of_followers);
    let stuck = findings.find(|one| one.is(FindingReason::RemoteRestoreStuck))?;
    let why = format!("it has no leader yet, and {}", text(stuck));
    Some(Diagnosis::new(Cause::RestoreStuck, why))
}
