//! One membership of the app's group, from joining to leaving.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use highwater_client::{Error as ClientError, GroupMember, MemberEvent, MemberHandle, Stage};
use tokio_util::sync::CancellationToken;

use super::assignment::Assignment;
use super::deployment::Deployment;
use super::everywhere::EverywhereReader;
use super::expired_deletes::DeleteWatch;
use super::housekeeping::Housekeeping;
use super::loads::Loads;
use super::plan_watch::PlanWatch;
use super::published::{Publisher, follow_writers};
use super::stores::Stores;
use super::watchdog::Watchdog;
use super::{Instance, Until, bounded, losses, old_instances, topic_times, worker};
use crate::error::Result;
use crate::host::Host;
use crate::task::TaskId;
use crate::topology::Plan;

/// How long workers get to end before the copy leaves the group without them.
const ABORT_TIME: Duration = Duration::from_secs(1);

pub(super) enum End {
    Stopped,
    Removed,
    TopicsChanged,
    /// Another instance takes the app over.
    Takeover,
    /// What is not committed was made for topics or a plan that have changed.
    Outdated,
}

/// What the workers of a session share.
pub(super) struct Session {
    pub(super) instance: Arc<Instance>,
    pub(super) deployment: Arc<Deployment>,
    pub(super) member: MemberHandle,
    /// The client rejoins under a new id, for which this session must not act.
    pub(super) member_id: String,
    pub(super) workers: usize,
    pub(super) loads: Loads,
    /// Asks the workers to commit and end.
    pub(super) finish: CancellationToken,
    /// Ends the workers at once.
    pub(super) abort: CancellationToken,
    outdated: CancellationToken,
}

impl Session {
    pub(super) fn new(
        instance: &Arc<Instance>,
        deployment: &Arc<Deployment>,
        member: &GroupMember,
    ) -> Arc<Self> {
        let tasks = deployment.plan.tasks().count();
        Arc::new(Self {
            instance: Arc::clone(instance),
            deployment: Arc::clone(deployment),
            member: member.handle(),
            member_id: member.handle().member_id(),
            workers: instance.settings.workers.min(tasks),
            loads: Loads::default(),
            finish: CancellationToken::new(),
            abort: CancellationToken::new(),
            outdated: CancellationToken::new(),
        })
    }

    pub(super) fn plan(&self) -> &Arc<Plan> {
        &self.deployment.plan
    }

    /// Ends the session without a commit, and has the app planned anew.
    pub(super) async fn give_up_plan<T>(&self) -> T {
        self.outdated.cancel();
        std::future::pending().await
    }

    /// A lane belongs to the member id under which it was made. So this check after making a lane
    /// fences all its transactions.
    pub(super) fn require_same_member(&self) -> Result<()> {
        if self.member.member_id() != self.member_id {
            return Err(ClientError::Fenced(Arc::new(ClientError::Closed)).into());
        }
        Ok(())
    }

    pub(super) fn topics_of(&self, task: TaskId) -> Vec<Arc<str>> {
        self.plan().stages[task.stage]
            .topics_of(task.partition)
            .cloned()
            .collect()
    }
}

/// No worker runs any more when this returns, unless the app ends and one is in a call.
pub(super) async fn run(
    instance: &Arc<Instance>,
    deployment: &Arc<Deployment>,
    stores: &Stores,
) -> Result<End> {
    let loading = async {
        let everywhere = EverywhereReader::load(instance, deployment).await?;
        let deletes = DeleteWatch::start(instance, deployment).await;
        deletes.map(|deletes| (everywhere, deletes))
    };
    let Some(loaded) = instance.stop.run_until_cancelled(loading).await else {
        return Ok(End::Stopped);
    };
    let (mut everywhere, mut deletes) = loaded?;
    stores.remove_unused(deployment).await?;
    let kept = stores.kept_tasks(deployment).await?;
    let mut member = join(instance, deployment)?;
    let session = Session::new(instance, deployment, &member);
    let abort = session.abort.drop_guard_ref();
    let (mut housekeeping, mut publisher) = (
        Housekeeping::new(&session, &kept)?,
        Publisher::new(&session)?,
    );
    let runtime = tokio::runtime::Handle::current();
    let hosts = Vec::from_iter((0..session.workers).map(|_| Host::new(Some(runtime.clone()))));
    let (commands, mut workers): (Vec<_>, FuturesUnordered<_>) = (0..)
        .zip(&hosts)
        .map(|(lane, host)| worker::spawn(&session, stores.clone(), lane, host))
        .unzip();
    let mut assignment = Assignment::new(&session, commands);
    let mut watchdog = Watchdog::new(&session, &hosts);

    let mut end = tokio::select! {
        () = instance.stop.cancelled() => Ok(End::Stopped),
        () = session.outdated.cancelled() => Ok(End::Outdated),
        () = losses::until_new_loss(&session) => Ok(End::Outdated),
        end = follow_group(&session, &mut member, &mut assignment) => end,
        end = housekeeping.run_until_change() => end,
        Err(error) = everywhere.follow() => Err(error),
        Err(error) = stores.remove_idle() => Err(error),
        Err(error) = follow_writers(&session) => Err(error),
        Some(Err(error)) = workers.next() => Err(error),
        error = watchdog.until_stuck() => Err(error),
        never = publisher.run() => match never {},
        error = deletes.until_overtaken() => Err(error),
        never = topic_times::follow(&session) => match never {},
    };
    if matches!(end, Ok(End::Stopped | End::TopicsChanged | End::Takeover)) {
        session.finish.cancel();
        let finishing = session.outdated.run_until_cancelled(async {
            while workers.next().await.transpose()?.is_some() {}
            tokio::join!(housekeeping.round(), publisher.round());
            Ok(())
        });
        match tokio::time::timeout(instance.settings.session_timeout, finishing).await {
            Ok(Some(finished)) => end = finished.and(end),
            Ok(None) if instance.stop.is_cancelled() => {}
            Ok(None) => end = Ok(End::Outdated),
            Err(_) => instance.warn("stop", "the last commit took too long, and may be repeated"),
        }
    }
    drop(abort);
    // A worker that is in a call ends only after it, and the group must not wait for that.
    let mut ending = std::pin::pin!(workers.count());
    let has_ended = tokio::time::timeout(ABORT_TIME, &mut ending).await.is_ok();
    member.close().await;
    if !has_ended {
        tokio::select! {
            _ = ending => {}
            () = instance.stop.cancelled() => {}
            error = watchdog.until_stuck() => return end.and(Err(error)),
        }
    }
    end
}

pub(super) fn join(instance: &Instance, deployment: &Deployment) -> Result<GroupMember> {
    let settings = &instance.settings;
    let stages = deployment.stored.stages.iter().map(|stage| Stage {
        name: stage.name.clone(),
        topics: stage
            .inputs
            .iter()
            .map(|input| input.topic.clone())
            .chain(stage.retries.keys().cloned())
            .collect(),
        format: stage.format,
        keeps_state: stage.state_topic.is_some(),
    });
    let mut group = instance
        .client
        .consumer()
        .group(&settings.name)
        .client_id(old_instances::CLIENT_ID)
        .stages(stages)
        .standbys(settings.standbys)
        .session_timeout(settings.session_timeout);
    // A static member would keep its place after a backfill has ended.
    if let Some(id) = &settings.instance_id
        && deployment.backfill.is_none()
    {
        group = group.instance_id(id);
    }
    Ok(group.join()?)
}

async fn follow_group(
    session: &Session,
    member: &mut GroupMember,
    assignment: &mut Assignment<'_>,
) -> Result<End> {
    let is_bounded = session.instance.until != Until::Stopped;
    let joined = match is_bounded {
        true => bounded::await_all_tasks(session, member, assignment).await?,
        false => next_change(member, assignment).await?,
    };
    if let Some(end) = joined {
        return Ok(end);
    }
    // The instance is a member now. So a takeover that it does not read of here waits for it.
    let mut watch = PlanWatch::new(session).await?;
    if let Some(end) = watch.react()? {
        return Ok(end);
    }
    if !session.deployment.is_current(&session.instance).await? {
        return Ok(End::Outdated);
    }
    let running = async {
        if is_bounded {
            return bounded::run(session, member, assignment).await;
        }
        loop {
            for task in assignment.tasks_to_start() {
                assignment.start(task).await;
            }
            if let Some(end) = next_change(member, assignment).await? {
                return Ok(end);
            }
        }
    };
    tokio::select! {
        end = watch.until_end() => end,
        end = running => end,
    }
}

/// Applies the group's next decision, unless that ends the session.
pub(super) async fn next_change(
    member: &mut GroupMember,
    assignment: &mut Assignment<'_>,
) -> Result<Option<End>> {
    let event = member.next().await?;
    Ok(apply(event, assignment).await)
}

async fn apply(event: MemberEvent, assignment: &mut Assignment<'_>) -> Option<End> {
    match event {
        MemberEvent::Assigned(partitions) => {
            if !assignment.add(partitions) {
                return Some(End::TopicsChanged);
            }
        }
        MemberEvent::Revoked(partitions) => assignment.revoke(partitions).await,
        MemberEvent::Standbys(tasks) => assignment.set_standbys(&tasks).await,
        MemberEvent::Lost(_) => return Some(End::Removed),
    }
    None
}
