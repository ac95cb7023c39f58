//! How heartbeats and timeouts change the members of a share group.

use std::sync::Arc;

use super::assignment::Assignment;
use super::command::{Heartbeat, Standing};
use super::controls::ShareUpdate;
use super::group::{Change, Member, as_share};
use crate::catalog::Catalog;
use crate::command::HeartbeatKind;
use crate::error::Error;
use crate::group::{Epoch, Group};
use crate::machine::Limits;

/// Handles a heartbeat for a group at `epoch`.
///
/// # Errors
/// Why the member is refused.
pub(crate) fn decide(
    update: &mut ShareUpdate<'_>,
    heartbeat: &Heartbeat,
    epoch: Epoch,
    catalog: &Catalog,
    limits: &Limits,
) -> Result<(), Error> {
    let (group, said) = (update.group(), &heartbeat.member);
    let known = group.members.get(&said.id).cloned();
    match (heartbeat.presence, known) {
        (HeartbeatKind::Join, _) if said.topics.is_empty() => {
            let problem = "a member that joins a share group must name its topics";
            Err(Error::Invalid { problem })
        }
        (HeartbeatKind::Join, _) if group.is_being_administered() => Err(Error::QueuesChanging),
        (HeartbeatKind::Join, None) if group.members.len() >= limits.max_members => {
            let limit = limits.max_members;
            Err(Error::GroupFull { limit })
        }
        (HeartbeatKind::Join, _) => subscribe(update, said.clone(), heartbeat, catalog),
        (HeartbeatKind::LeaveForAWhile, _) => {
            let problem = "a member of a share group cannot leave for a while: send the epoch -1";
            Err(Error::Invalid { problem })
        }
        (HeartbeatKind::Stay(_) | HeartbeatKind::Leave, None) => Err(Error::UnknownMember),
        (HeartbeatKind::Stay(asked), Some(_)) if asked > epoch => Err(Error::FencedEpoch {
            asked,
            current: epoch,
        }),
        (HeartbeatKind::Stay(_), Some(known)) => stay(update, &known, heartbeat, catalog),
        (HeartbeatKind::Leave, Some(_)) => {
            update.record(Change::MemberRemoved(Arc::clone(&said.id)));
            Ok(())
        }
    }
}

/// Takes a member's new topics, and the session timeout that the group has now.
fn stay(
    update: &mut ShareUpdate<'_>,
    known: &Member,
    heartbeat: &Heartbeat,
    catalog: &Catalog,
) -> Result<(), Error> {
    let said = &heartbeat.member;
    let has_new_topics = heartbeat.names_topics && said.topics != known.topics;
    if !has_new_topics && said.session_timeout_ms == known.session_timeout_ms {
        return Ok(());
    }
    let mut member = known.clone();
    member.session_timeout_ms = said.session_timeout_ms;
    if has_new_topics {
        member.topics.clone_from(&said.topics);
    }
    subscribe(update, member, heartbeat, catalog)
}

/// Sets a member, and opens the queues that it needs.
fn subscribe(
    update: &mut ShareUpdate<'_>,
    member: Member,
    heartbeat: &Heartbeat,
    catalog: &Catalog,
) -> Result<(), Error> {
    update.catch_up(catalog)?;
    if update
        .group()
        .members
        .get(&member.id)
        .is_none_or(|known| **known != member)
    {
        update.record(Change::MemberSet(Arc::new(member)));
    }
    let start = heartbeat.config.start(update.group().is_native);
    update.open(start, catalog);
    Ok(())
}

/// What a member learns from a heartbeat that has left its group in this state.
pub(crate) fn standing(group: &Group, heartbeat: &Heartbeat, now_ms: i64) -> Standing {
    let share = as_share(group).expect("whoever joins or stays is in a share group");
    // Kafka's clients name their topics again when an answer was lost.
    let is_known =
        heartbeat.presence == HeartbeatKind::Stay(group.epoch) && !heartbeat.names_topics;
    // A generation is the time of its control, unless a clock was wrong.
    let age_ms = u64::try_from(now_ms).map_or(0, |now| now.saturating_sub(share.generation));
    Standing {
        epoch: group.epoch,
        assignment: (!is_known).then(|| Assignment::new(share).of(&heartbeat.member.id)),
        opening_for_ms: (!share.pending.is_empty()).then_some(age_ms),
    }
}

/// Removes those of these members that are still there.
pub(crate) fn expire<'a>(mut update: ShareUpdate<'_>, members: impl Iterator<Item = &'a Arc<str>>) {
    for id in members {
        if update.group().members.contains_key(id) {
            update.record(Change::MemberRemoved(Arc::clone(id)));
        }
    }
    update.finish();
}
