//! Findings about what unclean recoveries have lost: one for each topic, from the broker whose
//! replicas were kept.

use std::collections::BTreeSet;

use highwater_controller::{ClusterImage, Recovery, Topic};
use highwater_net::health::{HealthFinding, HealthState, finding};
use highwater_proto::{BrokerId, CollectTree as _, FindingReason, PartitionIndex};

/// Partitions that one finding names.
const NAMED: usize = 8;

pub(super) fn findings(image: &ClusterImage, me: BrokerId) -> Vec<HealthFinding> {
    let kept_here = image.recovered().filter(|(topic, index, _)| {
        let first = topic.partition(*index).and_then(|it| it.replicas.first());
        first.is_some_and(|replica| replica.broker == me)
    });
    let kept_here = Vec::from_iter(kept_here);
    let by_topic = kept_here.chunk_by(|one, other| one.0.id == other.0.id);
    let of_topic = by_topic.map(|all| {
        let recoveries = Vec::from_iter(all.iter().map(|(_, index, it)| (*index, *it)));
        let message = message(all[0].0, &recoveries);
        finding(
            HealthState::Warning,
            FindingReason::PartitionRecovered,
            message,
        )
    });
    of_topic.collect()
}

fn message(topic: &Topic, recoveries: &[(PartitionIndex, &Recovery)]) -> String {
    let lost: BTreeSet<_> = recoveries
        .iter()
        .flat_map(|(_, it)| &it.lost)
        .collect_tree();
    let lost = Vec::from_iter(lost.into_iter().map(ToString::to_string));
    let how = match lost.is_empty() {
        true => "from their only replica".to_owned(),
        false => format!("without brokers {}", lost.join(", ")),
    };
    let (name, count) = (&topic.name, topic.replication_factor);
    let began = format!(
        "{} of the partitions of topic {name} began again {how}",
        recoveries.len()
    );
    if topic.is_internal() {
        return format!(
            "{began}: the last commits of their consumer groups may be lost, so they may read \
             records again. This finding stays until they have their other replicas again. Those \
             are added automatically when three brokers are up"
        );
    }
    let place = |(index, recovery): &(_, &Recovery)| {
        format!(
            "in partition {index} from offset {} on",
            recovery.log_end_offset
        )
    };
    let mut places = Vec::from_iter(recoveries.iter().take(NAMED).map(place));
    if recoveries.len() > NAMED {
        places.push(format!("and in {} more", recoveries.len() - NAMED));
    }
    format!(
        "{began}. Unless `cluster recover` has shown that nothing is lost, any acknowledged \
         records are lost {}, and perhaps earlier where it has shown a second offset. A \
         transaction that may have lost a part or its end is aborted unless its coordinator knows \
         it as committed; the brokers' logs name each. This stays until they have their {count} \
         replicas again: `highwater topic alter {name} -r {count}`",
        places.join(", ")
    )
}
