//! Turns a classic group with members into a consumer group, and back.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use highwater_kafka::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, PROTOCOL_TYPE,
};
use highwater_proto::{CollectTree as _, TopicIdPartition};

use super::{Translated, generation_of, translate};
use crate::assignor::Assignor;
use crate::catalog::Catalog;
use crate::classic::consumer_protocol::{DECODE_BYTES, existing};
use crate::classic::group::{self as classic, ClassicGroup};
use crate::classic::{Generation, Phase, Profile, Protocol};
use crate::command::Heartbeat;
use crate::consumer::group::{Change, consumers};
use crate::consumer::member::{CurrentAssignment, Member};
use crate::error::Error;
use crate::event;
use crate::group::{Epoch, Kind};
use crate::group_update::GroupUpdate;

type Partitions = BTreeSet<TopicIdPartition>;

/// Converts a classic group for a member of KIP-848 that joins it. All keep their partitions and
/// their generation. That member's join computes the next target.
pub(crate) fn to_consumers(
    update: &mut GroupUpdate,
    joining: &Heartbeat,
    at_ms: i64,
) -> Result<(), Error> {
    let before = update.shared();
    let Kind::Classic(group) = &before.kind else {
        return Ok(());
    };
    let members = translate_all(group, &joining.catalog);
    let Some(members) = members.filter(|_| joining.assignor != Some(Assignor::Task)) else {
        let problem = "the members use Kafka's classic protocol";
        return Err(Error::InconsistentProtocol { problem });
    };
    // Who owns what is known only once they have joined again.
    if group.generation.leader.is_empty() {
        return Err(Error::ChangingProtocol);
    }
    for id in group.members.keys() {
        let change = classic::Change::Removed(Arc::clone(id));
        update.record(event::Change::Classic { at_ms, change });
    }
    let epoch = Epoch(group.generation.id.unsigned_abs().into());
    let mut taken = Partitions::from_iter(members.iter().flat_map(|(_, it)| it).copied());
    for (Translated { mut member, owned }, assigned) in members {
        member.active_since_ms = Some(group.generation.active_since_ms).filter(|ms| *ms != 0);
        let id = Arc::clone(&member.id);
        // A cooperative member may still be giving up what its last assignment has left out.
        let revoking = owned.into_iter().filter(|one| taken.insert(*one));
        let held = CurrentAssignment {
            epoch,
            known_epoch: epoch,
            is_away: false,
            assigned: assigned.iter().map(|one| (*one, epoch)).collect_tree(),
            revoking: revoking.map(|one| (one, epoch)).collect_tree(),
        };
        update.record(Change::MemberSet(Arc::new(member)));
        update.record(Change::HeldSet(Arc::clone(&id), Arc::new(held)));
        update.record(Change::TargetSet {
            member: id,
            target: Arc::new(assigned),
        });
    }
    // The joining member may take the place of a static one, which would need no new target.
    crate::consumer::target::retarget(update, Some(&joining.catalog));
    Ok(())
}

/// The members with their assignments. `None` unless all are plain consumers, and no partition has
/// two of them.
fn translate_all(group: &ClassicGroup, catalog: &Catalog) -> Option<Vec<(Translated, Partitions)>> {
    if group.generation.protocol_type != PROTOCOL_TYPE {
        return None;
    }
    let mut taken = Partitions::new();
    let translate_one = |member: &classic::Member| {
        let translated = translate(&member.profile, &group.generation.protocol, catalog)?;
        let mut assigned = Partitions::new();
        if !member.assignment.is_empty() {
            let bytes = member.assignment.clone();
            let decoded = ConsumerProtocolAssignment::decode_prefix(bytes, DECODE_BYTES).ok()?;
            assigned = existing(decoded.assigned_partitions, catalog);
        }
        let is_exclusive = assigned.iter().all(|one| taken.insert(*one));
        is_exclusive.then_some((translated, assigned))
    };
    group.members.values().map(translate_one).collect()
}

/// Converts a consumer group that has only classic members left, and begins its rebalance.
pub(crate) fn to_classic(update: &mut GroupUpdate, at_ms: i64) {
    let records = &consumers(update.group()).records;
    if records.is_empty() || !records.values().all(|record| record.member.is_classic()) {
        return;
    }
    let before = update.shared();
    let group = consumers(&before);
    for id in group.records.keys() {
        let member = Arc::clone(id);
        update.record(Change::MemberRemoved { member, at_ms });
    }
    let mut record = |change| update.record(event::Change::Classic { at_ms, change });
    record(classic::Change::GenerationSet(Generation {
        id: generation_of(before.epoch),
        phase: Phase::Preparing,
        protocol_type: PROTOCOL_TYPE.to_owned(),
        active_since_ms: group.active_since_ms().unwrap_or(at_ms),
        ..Generation::default()
    }));
    for old in group.records.values() {
        record(classic::Change::MemberSet(classic::Member {
            profile: Arc::new(profile_of(&old.member)),
            assignment: Bytes::new(),
            is_awaited: true,
        }));
    }
}

/// Its metadata stands in until the member joins again.
fn profile_of(member: &Member) -> Profile {
    let topics = member.subscription.names.iter().cloned().collect();
    let metadata = ConsumerProtocolSubscription::bytes_of(topics).unwrap_or_else(|_| Bytes::new());
    let protocol = |name: &String| Protocol {
        name: name.clone(),
        metadata: metadata.clone(),
    };
    Profile {
        id: Arc::clone(&member.id),
        instance: member.instance.clone(),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        session_timeout_ms: member.session_timeout_ms,
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        protocols: member.classic_protocols.iter().map(protocol).collect(),
    }
}
