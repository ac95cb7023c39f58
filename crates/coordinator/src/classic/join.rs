//! Joining a classic group.

use std::sync::Arc;

use bytes::Bytes;

use super::command::{Answer, Identity, Join, Joined, MemberId};
use super::consumer_protocol::subscription;
use super::group::{Change, ClassicGroup, Member, Phase, Profile};
use super::rebalance::{Rebalance, vote};
use crate::error::Error;
use crate::machine::Limits;

/// Decides a join.
pub(super) fn decide(
    rebalance: &mut Rebalance<'_>,
    join: &Join,
    limits: &Limits,
) -> Result<Answer, Error> {
    let (group, profile) = (rebalance.group(), &join.profile);
    let existing = existing(group, join)?.cloned();
    let is_full = group.members.len() + group.pending.len() >= limits.max_members;
    if is_full && existing.is_none() && join.id != MemberId::Known {
        let limit = limits.max_members;
        return Err(Error::GroupFull { limit });
    }
    check_protocols(group, join, existing.as_ref())?;
    match existing {
        Some(member) if member.profile.id == profile.id => rejoin(rebalance, member, profile),
        Some(member) => {
            if let Some(joined) = replace(rebalance, member, profile) {
                return Ok(Answer::Joined(joined));
            }
        }
        None if join.id == MemberId::Offered => {
            let id = Arc::clone(&profile.id);
            rebalance.record(Change::PendingAdded(id, profile.session_timeout_ms));
            return Ok(Answer::IdRequired);
        }
        None => add(rebalance, join, limits),
    }
    resume(rebalance, &profile.identity())
}

/// Answers a member's join, or parks it. If the next rebalance began before a parked member asked
/// again, its join counts for that one.
pub(super) fn resume(rebalance: &mut Rebalance<'_>, identity: &Identity) -> Result<Answer, Error> {
    let parked = Answer::parked(&rebalance.group().member(identity)?.profile);
    if rebalance.group().phase().is_joining() {
        rebalance.arrive(&identity.member);
        rebalance.complete_if_ready();
    }
    if rebalance.group().phase().is_joining() {
        return Ok(parked);
    }
    Ok(Answer::Joined(joined(rebalance.group(), &identity.member)))
}

/// The member that joins again, or that a restarted static member replaces.
fn existing<'a>(group: &'a ClassicGroup, join: &Join) -> Result<Option<&'a Member>, Error> {
    let profile = &join.profile;
    match (join.id, &profile.instance) {
        (MemberId::Known, None) if group.pending.contains_key(&profile.id) => Ok(None),
        (MemberId::Known, _) => group.member(&profile.identity()).map(Some),
        (_, Some(instance)) => Ok(group.static_member(instance)),
        (_, None) => Ok(None),
    }
}

fn check_protocols(
    group: &ClassicGroup,
    join: &Join,
    existing: Option<&Member>,
) -> Result<(), Error> {
    let others_support = |name: &str| {
        let is_itself = |id: &str| existing.is_some_and(|member| *member.profile.id == *id);
        let mut members = group.profiles();
        members.all(|member| member.metadata(name).is_some() || is_itself(&member.id))
    };
    let protocols = &join.profile.protocols;
    let problem = if join.protocol_type.is_empty() || protocols.is_empty() {
        "the request names no protocol"
    } else if !group.members.is_empty() && join.protocol_type != group.generation.protocol_type {
        "the members have another protocol type"
    } else if !protocols.iter().any(|own| others_support(&own.name)) {
        "none of the offered protocols is supported by all members"
    } else {
        return Ok(());
    };
    Err(Error::InconsistentProtocol { problem })
}

fn add(rebalance: &mut Rebalance<'_>, join: &Join, limits: &Limits) {
    if rebalance.group().members.is_empty() {
        let phase = match limits.initial_rebalance_delay_ms {
            0 => Phase::Preparing,
            _ => Phase::Gathering,
        };
        rebalance.open(phase, &join.protocol_type, &join.profile.id);
    }
    rebalance.prepare();
    rebalance.record(Change::MemberSet(Member {
        profile: Arc::clone(&join.profile),
        assignment: Bytes::new(),
        is_awaited: false,
    }));
}

/// An unchanged join repeats one whose answer was lost. From the leader of a stable group it asks
/// for a rebalance: that is how new partitions get assigned.
fn rejoin(rebalance: &mut Rebalance<'_>, member: Member, profile: &Profile) {
    let has_changed = member.profile.protocols != profile.protocols;
    let profile = Arc::new(Profile {
        instance: member.profile.instance.clone(),
        ..profile.clone()
    });
    let generation = &rebalance.group().generation;
    let leader_asks = generation.phase == Phase::Stable && generation.leader == profile.id;
    if member.profile != profile {
        rebalance.record(Change::MemberSet(Member { profile, ..member }));
    }
    if has_changed || leader_asks {
        rebalance.prepare();
    }
}

/// Gives a restarted static member its predecessor's place. Returns the answer if that needs no
/// rebalance.
fn replace(
    rebalance: &mut Rebalance<'_>,
    old: Member,
    profile: &Arc<Profile>,
) -> Option<Box<Joined>> {
    let old_id = Arc::clone(&old.profile.id);
    let old_topics = subscription(rebalance.group(), &old);
    rebalance.record(Change::Removed(Arc::clone(&old_id)));
    rebalance.record(Change::MemberSet(Member {
        profile: Arc::clone(profile),
        ..old
    }));
    let was_leader = rebalance.group().generation.leader == old_id;
    if was_leader {
        rebalance.update(|generation| generation.leader = Arc::clone(&profile.id));
    }
    let group = rebalance.group();
    // While completing, the leader may be computing an assignment for the old id.
    if group.phase() != Phase::Stable
        || vote(group) != Some(&group.generation.protocol)
        || subscription(group, &group.members[&profile.id]) != old_topics
    {
        rebalance.prepare();
        return None;
    }
    let mut joined = joined(group, &profile.id);
    joined.replaced_leader = was_leader.then_some(old_id);
    Some(joined)
}

fn joined(group: &ClassicGroup, member: &Arc<str>) -> Box<Joined> {
    let mut members = Vec::new();
    if group.generation.leader == *member {
        members.extend(group.profiles().cloned());
    }
    Box::new(Joined {
        generation: group.generation.clone(),
        members,
        replaced_leader: None,
    })
}
