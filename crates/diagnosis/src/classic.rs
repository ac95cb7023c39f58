//! What differs for groups of Kafka's classic protocol: they rebalance as a whole, and one of their
//! members assigns the partitions.

use highwater_client::TopicPartition;

use crate::age::span_of;
use crate::cause::{Cause, Diagnosis};
use crate::facts::GroupFacts;
use crate::group::name;

/// The diagnosis that holds for the whole group, if there is one.
pub(crate) fn explain_group(group: &GroupFacts) -> Option<Diagnosis> {
    let protocol_type = group.classic_protocol_type.as_deref()?;
    if group.is_rebalancing {
        return Some(explain_rebalance(group));
    }
    (protocol_type != "consumer" && !group.members.is_empty()).then(|| {
        let why = format!(
            "the group is stable; its protocol type is \"{protocol_type}\", so only its members \
             know what they are assigned"
        );
        Diagnosis::new(Cause::OpaqueProtocol, why)
    })
}

/// The diagnosis for a partition that members subscribe to and the group's leader gave to none.
pub(crate) fn explain_unassigned(group: &GroupFacts, place: &TopicPartition) -> Option<Diagnosis> {
    group.classic_protocol_type.as_ref()?;
    let members = &group.members;
    let is_wanted = members.iter().any(|one| one.topics.contains(&*place.topic));
    let is_assigned = members.iter().any(|one| one.partitions.contains(place));
    let why = "the member that leads the group has assigned it to no member: it is moving between \
               members, or it is new and the leader has not refreshed its metadata yet";
    (is_wanted && !is_assigned).then(|| Diagnosis::new(Cause::Unassigned, why))
}

fn explain_rebalance(group: &GroupFacts) -> Diagnosis {
    let members = group.members.iter();
    let mut missing = members.filter_map(|member| Some((member, member.clock?.revoke_ends_in?)));
    let Some((first, left)) = missing.next() else {
        let why = "the group is rebalancing: all members have joined and wait for the assignment";
        return Diagnosis::new(Cause::Rebalancing, why);
    };
    let others = match missing.count() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    let why = format!(
        "the group is rebalancing and waits up to {} for {}{others} to join again; if it takes \
         long, find out what keeps that process from polling",
        span_of(left),
        name(first),
    );
    Diagnosis::new(Cause::Rebalancing, why)
}
