//! What each request does to a classic group.

use std::sync::Arc;

use super::command::{Action, Answer, Assigned, Identity, SyncGroup};
use super::group::{Change, Phase};
use super::join;
use super::rebalance::Rebalance;
use crate::catalog::Catalog;
use crate::error::Error;
use crate::group::Kind;
use crate::group_update::GroupUpdate;
use crate::machine::Limits;
use crate::mixed;

/// Decides a request and adds the events to `update`, which must be discarded on error.
pub(crate) fn decide(
    update: &mut GroupUpdate,
    action: Action,
    catalog: &Catalog,
    limits: &Limits,
    now_ms: i64,
) -> Result<Answer, Error> {
    match &update.group().kind {
        Kind::Consumer(group) if !group.records.is_empty() => {
            return mixed::requests::decide(update, action, catalog, limits, now_ms);
        }
        Kind::Consumer(_) | Kind::Classic(_) => {}
        Kind::Share(_) => return Err(Error::ShareGroup),
    }
    let rebalance = &mut Rebalance::new(update, now_ms);
    match action {
        Action::Join(request) => join::decide(rebalance, &request, limits),
        Action::ResumeJoin(identity) => {
            // The group was mixed meanwhile, and has forgotten what this join said the member owns.
            let group = rebalance.group();
            if group.generation.leader.is_empty() && group.member(&identity)?.is_awaited {
                return Ok(Answer::Rebalancing);
            }
            join::resume(rebalance, &identity)
        }
        Action::Sync(request) => sync(rebalance, request),
        Action::ResumeSync(identity, generation) => resume_sync(rebalance, &identity, generation),
        Action::Heartbeat(identity, generation) => {
            rebalance.group().member_in(&identity, generation)?;
            if rebalance.group().phase().is_joining() {
                return Ok(Answer::Rebalancing);
            }
            Ok(Answer::Alive)
        }
        Action::Leave(members) => {
            let refusals = members.iter().map(|member| leave(rebalance, member).err());
            let refusals = refusals.collect();
            rebalance.complete_if_ready();
            Ok(Answer::Left(refusals))
        }
    }
}

fn sync(rebalance: &mut Rebalance<'_>, mut request: SyncGroup) -> Result<Answer, Error> {
    let (group, identity) = (rebalance.group(), &request.identity);
    group.member_in(identity, request.generation)?;
    let generation = &group.generation;
    // A group that has just become classic again has no protocol yet.
    let differs =
        |said: Option<String>, own: &str| said.is_some_and(|said| !own.is_empty() && said != own);
    if differs(request.protocol_type, &generation.protocol_type)
        || differs(request.protocol, &generation.protocol)
    {
        let problem = "the generation has another protocol";
        return Err(Error::InconsistentProtocol { problem });
    }
    if generation.phase.is_joining() {
        return Ok(Answer::Rebalancing);
    }
    if generation.phase == Phase::Completing && generation.leader == identity.member {
        let members = &group.members;
        request.assignments.retain(|id, _| members.contains_key(id));
        rebalance.record(Change::Assigned(request.assignments));
        rebalance.update(|generation| {
            generation.phase = Phase::Stable;
            generation.is_assigned = true;
        });
    }
    rebalance.arrive(&identity.member);
    resume_sync(rebalance, identity, request.generation)
}

/// A parked member gets its assignment even if the next rebalance has begun since. Cooperative
/// assignors start one at once, and rely on all members having seen what to revoke.
fn resume_sync(
    rebalance: &Rebalance<'_>,
    identity: &Identity,
    generation: i32,
) -> Result<Answer, Error> {
    let group = rebalance.group();
    let member = group.member_in(identity, generation)?;
    Ok(if group.generation.is_assigned {
        Answer::Assigned(Box::new(Assigned {
            generation: group.generation.clone(),
            assignment: member.assignment.clone(),
        }))
    } else if group.phase().is_joining() {
        Answer::Rebalancing
    } else {
        Answer::parked(&member.profile)
    })
}

fn leave(rebalance: &mut Rebalance<'_>, identity: &Identity) -> Result<(), Error> {
    let group = rebalance.group();
    let id = match &identity.instance {
        Some(instance) if identity.member.is_empty() => {
            let member = group.static_member(instance).ok_or(Error::UnknownMember)?;
            &member.profile.id
        }
        _ if group.pending.contains_key(&identity.member) => &identity.member,
        _ => &group.member(identity)?.profile.id,
    };
    rebalance.remove(&Arc::clone(id));
    Ok(())
}
