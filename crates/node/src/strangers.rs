//! Reports brokers of two clusters that mistake each other for members of their own.
//!
//! That happens when seeds lost their disks and found another cluster while brokers of the old one
//! are left. Each cluster then looks healthy, but lacks the other's data.

use std::sync::Arc;
use std::time::Duration;

use highwater_cluster::peer::{Peers, Stranger};
use highwater_net::health::{Health, HealthFinding, HealthState, finding};
use highwater_proto::{BrokerId, FindingReason};
use uuid::Uuid;

use super::tasks;

/// Interval between checks, and between identity queries to peers.
const INTERVAL: Duration = Duration::from_secs(2);

/// Keeps the findings in `health` up to date, until it is dropped.
pub(super) async fn tell(peers: Peers, health: Arc<Health>) {
    let mut moments = tasks::every(INTERVAL);
    loop {
        moments.tick().await;
        let Some(own) = peers.cluster_id() else {
            continue;
        };
        health.set_strangers(findings(
            own,
            &peers.answering_for_others(),
            &peers.callers(),
        ));
    }
}

/// Health findings about brokers of other clusters that answer at this cluster's addresses or call
/// this broker.
fn findings(own: Uuid, answering: &[(BrokerId, Uuid)], callers: &[Stranger]) -> Vec<HealthFinding> {
    let told = answering.iter().map(|(broker, other)| {
        let message = format!(
            "this broker belongs to cluster {own}, but a broker of cluster {other} responds at the \
             address of broker {broker}. The two clusters share no data. If broker {broker} lost \
             its disk and created a new cluster, stop it, and let it come back into this one with \
             an empty data directory (`highwater cluster replace {broker}`)"
        );
        finding(HealthState::Critical, FindingReason::OtherCluster, message)
    });
    // One that is already reported has a known address, which is more useful.
    let is_told = |caller: &Stranger| answering.iter().any(|(id, _)| *id == caller.broker);
    let callers = callers
        .iter()
        .filter(|caller| caller.is_calling && caller.cluster_id != own && !is_told(caller));
    let callers = callers.map(
        |Stranger {
             broker, cluster_id, ..
         }| {
            let message = format!(
                "broker {broker} of cluster {cluster_id} takes this broker for one of its cluster, \
                 but this broker belongs to {own}. Topics that are missing here may be there. If \
                 that cluster is the right one, stop the brokers of this one before they accept \
                 records. Otherwise stop broker {broker} permanently"
            );
            finding(HealthState::Warning, FindingReason::OtherCluster, message)
        },
    );
    told.chain(callers).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_sides_are_told_of_the_other_cluster_and_nobody_twice() {
        let (own, other) = (Uuid::from_u128(1), Uuid::from_u128(2));
        let caller = |broker, cluster_id, is_calling| Stranger {
            broker: BrokerId(broker),
            cluster_id,
            is_calling,
        };
        let told = |answering: &[(BrokerId, Uuid)], callers: &[Stranger]| {
            let findings = findings(own, answering, callers).into_iter();
            findings.map(|finding| finding.state).collect::<Vec<_>>()
        };
        let one = [(BrokerId(1), other)];
        assert_eq!(
            told(&one, &[caller(1, other, true)]),
            [HealthState::Critical]
        );
        assert_eq!(told(&[], &[caller(4, other, true)]), [HealthState::Warning]);
        // Before this broker joined its cluster it was called by brokers of it.
        let past = [caller(4, other, false), caller(2, own, true)];
        assert_eq!(told(&[], &past), []);
    }
}
