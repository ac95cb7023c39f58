//! How heartbeats and member timeouts change a group.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_proto::TopicIdPartition;

use super::dialect::{self, Dialect};
use super::group::{Change, ConsumerGroup, consumers};
use super::hold::Hold;
use super::member::{CurrentAssignment, Member, MemberRecord};
use super::target;
use crate::catalog::Catalog;
use crate::classic::Identity;
use crate::command::{Expiry, Heartbeat, HeartbeatKind, Response};
use crate::error::Error;
use crate::group::{Epoch, Group, Kind};
use crate::group_update::GroupUpdate;
use crate::machine::Limits;
use crate::mixed;
use crate::subscription::Resolver;
use crate::tasks::Tasks;

/// Completes and handles a heartbeat, and adds the events to `update`, which must be discarded on
/// error.
///
/// # Errors
/// Why the member is refused.
pub(crate) fn decide(
    update: &mut GroupUpdate,
    heartbeat: &mut Heartbeat,
    hold: Option<Hold>,
    limits: &Limits,
    now_ms: i64,
) -> Result<Response, Error> {
    match &update.group().kind {
        Kind::Consumer(_) => {}
        Kind::Classic(_) if heartbeat.presence != HeartbeatKind::Join => {
            return Err(Error::UnknownMember);
        }
        Kind::Classic(group) if group.members.is_empty() => {}
        Kind::Classic(_) => mixed::conversion::to_consumers(update, heartbeat, now_ms)?,
        Kind::Share(_) => return Err(Error::ShareGroup),
    }
    dialect::complete(consumers(update.group()), heartbeat)?;
    restrict(consumers(update.group()), heartbeat);
    match heartbeat.presence {
        HeartbeatKind::Join => join(update, heartbeat, limits, now_ms)?,
        HeartbeatKind::Stay(epoch) => stay(update, heartbeat, epoch)?,
        HeartbeatKind::Leave => {
            find(update.group(), heartbeat)?;
            remove(update, &heartbeat.member, now_ms);
            target::retarget(update, Some(&heartbeat.catalog));
            return Ok(Response::Done);
        }
        HeartbeatKind::LeaveForAWhile => {
            leave_for_a_while(update, heartbeat)?;
            return Ok(Response::Done);
        }
    }
    let known = match heartbeat.presence {
        HeartbeatKind::Stay(epoch) => epoch,
        _ => Epoch(0),
    };
    let before = Arc::clone(&find(update.group(), heartbeat)?.held);
    let is_native = heartbeat.dialect == Dialect::Native;
    reconcile(
        update,
        &heartbeat.member,
        &heartbeat.owned,
        known,
        is_native,
        hold,
    );
    Ok(answer(update.group(), heartbeat, known, &before))
}

/// Limits a member's regular expression to the topics that it may read. A change of its permissions
/// counts as a new subscription, even if the heartbeat carries none.
fn restrict(group: &ConsumerGroup, heartbeat: &mut Heartbeat) {
    if let (None, HeartbeatKind::Stay(_)) = (&heartbeat.subscription, heartbeat.presence)
        && let Some(record) = group.record(&heartbeat.member)
        && record.member.subscription.regex.is_some()
        && record.member.subscription.readable != heartbeat.readable
    {
        heartbeat.subscription = Some(record.member.subscription.clone());
        heartbeat.assignor = record.member.assignor;
        heartbeat.tasks = record.member.tasks.with_standbys(&BTreeSet::new());
    }
    if let Some(wanted) = &mut heartbeat.subscription {
        wanted.readable = wanted.regex.as_ref().and(heartbeat.readable.clone());
    }
}

/// Keeps a static member's partitions for its return, except those that are due to others.
fn leave_for_a_while(update: &mut GroupUpdate, heartbeat: &Heartbeat) -> Result<(), Error> {
    let group = update.group();
    let record = find(group, heartbeat)?;
    if record.member.instance.is_none() {
        let problem = "only a member with an instance id can leave for a while";
        return Err(Error::Invalid { problem });
    }
    let mut held = record.held.as_ref().clone();
    held.revoking.clear();
    held.assigned
        .retain(|partition, _| record.target.contains(partition));
    if held != *record.held {
        // Fences the commits that it prepared for them: see `reconcile`.
        held.epoch = group.epoch.next();
    }
    held.is_away = true;
    set_held(update, &heartbeat.member, held);
    Ok(())
}

/// Removes members whose timeout still applies, then recomputes the target once.
pub(crate) fn expire(update: &mut GroupUpdate, expired: &[(Arc<str>, Expiry)], now_ms: i64) {
    let mut has_removed = false;
    for (member, expiry) in expired {
        let is_over = consumers(update.group())
            .record(member)
            .is_some_and(|record| match expiry {
                Expiry::Session => true,
                Expiry::Rebalance => !record.held.revoking.is_empty(),
            });
        if is_over {
            remove(update, member, now_ms);
            has_removed = true;
        }
    }
    if has_removed {
        target::retarget(update, None);
    }
}

/// Removes the members that an administrator names. Returns for each why it was refused, if it was.
pub(crate) fn evict(
    update: &mut GroupUpdate,
    members: &[Identity],
    now_ms: i64,
) -> Vec<Option<Error>> {
    let group = consumers(update.group());
    let find = |identity: &Identity| {
        let id = match &identity.instance {
            Some(instance) => group.instances.get(instance),
            None => group
                .record(&identity.member)
                .map(|record| &record.member.id),
        };
        let id = id.ok_or(Error::UnknownMember)?;
        if !identity.member.is_empty() && identity.member != *id {
            return Err(Error::FencedInstance);
        }
        Ok((Arc::clone(id), Expiry::Session))
    };
    let found: Vec<_> = members.iter().map(find).collect();
    let leaving: Vec<_> = found.iter().flatten().cloned().collect();
    expire(update, &leaving, now_ms);
    found.into_iter().map(Result::err).collect()
}

/// Finds the member that sent a heartbeat, and checks its instance id.
fn find<'a>(group: &'a Group, heartbeat: &Heartbeat) -> Result<&'a MemberRecord, Error> {
    let record = consumers(group)
        .record(&heartbeat.member)
        .ok_or(Error::UnknownMember)?;
    if record.member.instance != heartbeat.instance {
        return Err(Error::FencedInstance);
    }
    Ok(record)
}

fn remove(update: &mut GroupUpdate, member: &Arc<str>, at_ms: i64) {
    update.record(Change::MemberRemoved {
        member: Arc::clone(member),
        at_ms,
    });
}

pub(crate) fn set_held(update: &mut GroupUpdate, member: &Arc<str>, held: CurrentAssignment) {
    if consumers(update.group())
        .record(member)
        .is_some_and(|record| *record.held != held)
    {
        update.record(Change::HeldSet(Arc::clone(member), Arc::new(held)));
    }
}

fn join(
    update: &mut GroupUpdate,
    heartbeat: &Heartbeat,
    limits: &Limits,
    now_ms: i64,
) -> Result<(), Error> {
    let Some(subscription) = heartbeat
        .subscription
        .as_ref()
        .filter(|wanted| !wanted.is_empty() || heartbeat.dialect != Dialect::Native)
    else {
        let problem = "`subscription` is missing: a member that joins must name its topics";
        return Err(Error::Invalid { problem });
    };
    if !heartbeat.owned.is_empty() {
        let problem = "`owned` is not empty: a member that joins owns nothing";
        return Err(Error::Invalid { problem });
    }
    let member = Member {
        id: Arc::clone(&heartbeat.member),
        instance: heartbeat.instance.clone(),
        rack: heartbeat.rack.clone(),
        client_id: heartbeat.client_id.clone(),
        client_host: heartbeat.client_host.clone(),
        rebalance_timeout_ms: heartbeat.rebalance_timeout_ms,
        session_timeout_ms: heartbeat.session_timeout_ms,
        topics: Resolver::new(&heartbeat.catalog).topics(subscription),
        subscription: subscription.clone(),
        assignor: heartbeat.assignor,
        tasks: tasks_of(heartbeat),
        classic_protocols: Vec::new(),
        active_since_ms: None,
    };
    admit(update, member, &heartbeat.catalog, limits, now_ms)
}

/// Adds a member that joins, or updates it if it joins again.
pub(crate) fn admit(
    update: &mut GroupUpdate,
    mut member: Member,
    catalog: &Catalog,
    limits: &Limits,
    now_ms: i64,
) -> Result<(), Error> {
    if catalog.version() < update.group().catalog_version {
        return Err(Error::MetadataBehind);
    }
    let group = consumers(update.group());
    let known = group.record(&member.id);
    if known.is_some_and(|known| known.member.instance != member.instance) {
        return Err(Error::FencedInstance);
    }
    let is_known = known.is_some();
    let replaced = replaced(group, &member)?;
    if !is_known && replaced.is_none() && group.records.len() >= limits.max_members {
        return Err(Error::GroupFull {
            limit: limits.max_members,
        });
    }
    member.active_since_ms = group
        .active_since_ms()
        .or(Some(now_ms).filter(|ms| *ms != 0));
    let mut must_retarget = target::resolve_subscriptions(update, catalog);
    match (replaced, consumers(update.group()).record(&member.id)) {
        (Some(old), _) => {
            must_retarget |= needs_new_target(&old.member, &member);
            take_over(update, &old, member, now_ms);
        }
        (None, Some(known)) => {
            must_retarget |= needs_new_target(&known.member, &member);
            let held = CurrentAssignment {
                is_away: false,
                ..known.held.as_ref().clone()
            };
            set_held(update, &member.id, held);
            target::set_member(update, member);
        }
        (None, None) => {
            must_retarget = true;
            target::set_member(update, member);
        }
    }
    if must_retarget {
        target::retarget(update, Some(catalog));
    }
    Ok(())
}

/// The member replaced by a joining member with the same instance id.
fn replaced(group: &ConsumerGroup, member: &Member) -> Result<Option<MemberRecord>, Error> {
    let Some(instance) = &member.instance else {
        return Ok(None);
    };
    let Some(holder) = group.instances.get(instance).filter(|id| **id != member.id) else {
        return Ok(None);
    };
    match group.record(holder) {
        // The classic protocol has no way to leave for a while.
        Some(record)
            if record.held.is_away || record.member.is_classic() || member.is_classic() =>
        {
            Ok(Some(record.clone()))
        }
        Some(_) => Err(Error::UnreleasedInstance),
        None => Ok(None),
    }
}

/// Replaces a departed static member with its successor. No target changes.
fn take_over(update: &mut GroupUpdate, old: &MemberRecord, member: Member, now_ms: i64) {
    let id = Arc::clone(&member.id);
    remove(update, &old.member.id, now_ms);
    target::set_member(update, member);
    if !old.target.is_empty() {
        update.record(Change::TargetSet {
            member: id,
            target: Arc::clone(&old.target),
        });
    }
}

/// Whether a change in a member's metadata requires a new target assignment.
fn needs_new_target(before: &Member, now: &Member) -> bool {
    before.topics != now.topics
        || before.assignor != now.assignor
        || before.rack != now.rack
        || before.tasks != now.tasks
}

fn tasks_of(heartbeat: &Heartbeat) -> Tasks {
    heartbeat
        .tasks
        .resolved(&heartbeat.catalog)
        .with_copies(&heartbeat.task_lags)
}

/// Runs the assignor again if a member's local state copies, or their lag classes, have changed.
fn note_copies(update: &mut GroupUpdate, member: &Member, heartbeat: &Heartbeat) {
    let tasks = member.tasks.with_copies(&heartbeat.task_lags);
    if tasks != member.tasks {
        target::set_member(
            update,
            Member {
                tasks,
                ..member.clone()
            },
        );
        target::retarget(update, Some(&heartbeat.catalog));
    }
}

fn stay(update: &mut GroupUpdate, heartbeat: &Heartbeat, epoch: Epoch) -> Result<(), Error> {
    let record = find(update.group(), heartbeat)?;
    let held = &record.held;
    if held.is_away {
        return Err(Error::Away);
    }
    if epoch != held.epoch && epoch != held.known_epoch {
        return Err(Error::FencedEpoch {
            asked: epoch,
            current: held.epoch,
        });
    }
    if heartbeat
        .owned
        .iter()
        .any(|partition| held.since(*partition).is_none())
    {
        return Err(Error::NotItsPartition);
    }
    let before = Arc::clone(&record.member);
    let Some(subscription) = &heartbeat.subscription else {
        note_copies(update, &before, heartbeat);
        return Ok(());
    };
    if subscription.is_empty() && heartbeat.dialect == Dialect::Native {
        let problem = "`subscription` is empty: leave the group instead";
        return Err(Error::Invalid { problem });
    }
    let is_same = *subscription == before.subscription
        && heartbeat.assignor == before.assignor
        && tasks_of(heartbeat) == before.tasks.with_standbys(&BTreeSet::new());
    if is_same {
        return Ok(());
    }
    if heartbeat.catalog.version() < update.group().catalog_version {
        return Err(Error::MetadataBehind);
    }
    let member = Member {
        topics: Resolver::new(&heartbeat.catalog).topics(subscription),
        subscription: subscription.clone(),
        assignor: heartbeat.assignor,
        tasks: tasks_of(heartbeat),
        ..before.as_ref().clone()
    };
    let must_retarget = needs_new_target(&before, &member);
    target::set_member(update, member);
    if target::resolve_subscriptions(update, &heartbeat.catalog) || must_retarget {
        target::retarget(update, Some(&heartbeat.catalog));
    }
    Ok(())
}

/// Moves a member one step toward its target. `known` is the epoch that it reported.
///
/// A partition that it does not own counts as revoked only if `known` is at least the epoch of the
/// assignment. Otherwise the assignment may still be in flight, and the member would start reading
/// on receipt. That cannot happen to Kafka's clients, whose heartbeats do not overlap.
///
/// Kafka's clients may commit any partition at their current epoch. So theirs also advances when
/// they have given partitions up, which fences commits that were prepared before.
pub(crate) fn reconcile(
    update: &mut GroupUpdate,
    member: &Arc<str>,
    owned: &BTreeSet<TopicIdPartition>,
    known: Epoch,
    is_native: bool,
    hold: Option<Hold>,
) {
    let group = update.group();
    let Some(record) = consumers(group).record(member) else {
        return;
    };
    let mut held = record.held.as_ref().clone();
    let has_let_go = |partition: &TopicIdPartition, since: &Epoch| {
        !owned.contains(partition) && (known >= *since || !is_native)
    };
    let is_frozen = hold.is_some_and(|hold| hold.freezes(record));
    if !is_frozen {
        held.begin_revoking(&record.target);
    }
    let must_fence = !held.revoking.is_empty() && !is_native;
    held.revoking
        .retain(|partition, since| !has_let_go(partition, since));
    held.known_epoch = held.known_epoch.max(known);
    if held.revoking.is_empty() {
        let is_free = |partition: &&TopicIdPartition| {
            let owner = consumers(group).owners.get(*partition);
            !held.assigned.contains_key(*partition) && owner.is_none_or(|owner| owner == member)
        };
        let mut given = Vec::new();
        if !is_frozen {
            given.extend(record.target.iter().filter(is_free).copied());
        }
        if must_fence || !given.is_empty() {
            held.epoch = group.epoch.next();
            held.assigned
                .extend(given.into_iter().map(|partition| (partition, held.epoch)));
        } else if held.epoch == Epoch(0) {
            held.epoch = group.epoch;
        }
    }
    set_held(update, member, held);
}

fn answer(
    group: &Group,
    heartbeat: &Heartbeat,
    known: Epoch,
    before: &CurrentAssignment,
) -> Response {
    let record = consumers(group)
        .record(&heartbeat.member)
        .expect("whoever joins or stays has a record");
    let held = &record.held;
    let is_as_it_knows = known == held.epoch
        && match heartbeat.dialect {
            Dialect::Native => held.assigned.keys().eq(heartbeat.owned.iter()),
            // After a lost answer, Kafka's clients send their subscription and partitions again.
            Dialect::Kafka(omitted) => {
                held.assigned == before.assigned
                    && (omitted.owned || heartbeat.subscription.is_none())
            }
        };
    Response::Member {
        epoch: held.epoch,
        assignment: (!is_as_it_knows).then(|| held.assigned.keys().copied().collect()),
        session_timeout_ms: record.member.session_timeout_ms,
        revoke_within_ms: (!held.revoking.is_empty()).then_some(record.member.rebalance_timeout_ms),
        is_settled: record.is_settled(),
        standbys: record.member.tasks.standby_tasks(),
    }
}
