//! Executes partition reassignments on the partition's leader.
//!
//! A change has two steps: the new replicas join the group as learners and catch up; one joint
//! change then makes them voters and removes the old ones. So the number of voters never falls
//! below the smaller of the old and new counts. The next step is always derived from the image and
//! the group's members, never from earlier steps: leaders may change, crash and come back at any
//! point.
//!
//! Voters leave only while a replica that stays knows of no damage. That holds also if all are
//! damaged, because those that leave may have what the others lack. A new replica is whole, so only
//! a change that adds none waits: for a scrub of a replica that stays, and if that finds damage,
//! for a repair, an accepted loss, or its cancellation.
//!
//! A change whose target is out of reach because replicas are lost is undone like a cancelled one.
//! The controller then starts it again with new replicas.
//!
//! Three rules keep a stale leader from doing harm:
//!
//! - It acts on an image that it asked the controller for after it came to lead, and in that term
//!   only. So it knows of every decision that an earlier leader acted on, and one that came before
//!   the present leader's election never acts later.
//! - It reports the members only after a majority confirmed that it still leads, with an image that
//!   it saw before that. So its report of a cancelled change stays true: the next leader has seen
//!   the cancellation, or the loss.
//! - It reports a change as made when every voter knows that the joint configuration is left.
//!   Otherwise a voter that does not could only be elected with votes of replicas that are deleted.
//!   A lost voter is not waited for: it never runs again.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use highwater_cluster::peer::Peers;
use highwater_cluster::{ControllerClient, is_verified_whole};
use highwater_consensus::machine::Role;
use highwater_consensus::{
    FollowerStatus, GroupId, MemberChange, Members, ReplicaId, ReplicaStatus, ShardOperation,
    Shards,
};
use highwater_controller::{ClusterView, Command, MembersReport, Partition};
use highwater_machines::{GroupMachine, Hosted, HostedPartition};
use highwater_partition as partition;
use highwater_proto::{BrokerId, PartitionIndex, TopicId};
use highwater_storage::{RaftIndex, Term};
use tonic::Code;
use tracing::{debug, info, warn};

/// Polling interval during reassignments.
const INTERVAL: Duration = Duration::from_millis(250);
/// How long to wait for one membership change or report before checking the group again.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum lag behind the commit index for promoting a learner, so that it catches up quickly.
const CLOSE_ENTRIES: u64 = 1_000;
/// Maximum number of groups that take a step concurrently.
const STEPS_AT_ONCE: usize = 32;

/// The leader's view of a partition that is being reassigned.
struct ReassignmentView<'a> {
    partition: &'a Partition,
    members: &'a Members,
    /// The entry that made them members.
    members_since: RaftIndex,
    /// Whether a membership change may be in flight.
    is_changing: bool,
    followers: &'a [FollowerStatus],
    commit: RaftIndex,
    /// Whether another partition may begin to copy its records.
    may_begin: bool,
}

/// What to do next about a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Step {
    /// A change is in flight, or a replica must come back or catch up.
    Wait,
    /// Change the members.
    Change(Vec<MemberChange>),
    /// Tell the controller what the members are.
    Report,
}

fn decide(role: &ReassignmentView<'_>) -> Step {
    let partition = role.partition;
    let Some(moving) = &partition.reassignment else {
        return Step::Wait;
    };
    if role.is_changing {
        return Step::Wait;
    }
    let target: BTreeSet<_> = moving.target.iter().map(|replica| replica.id).collect();
    if role.are(&target) {
        return if role.all_know() {
            Step::Report
        } else {
            Step::Wait
        };
    }
    let members = role.members;
    if moving.is_cancelled || partition.needs_new_target() {
        let before = partition
            .replicas
            .iter()
            .map(|replica| replica.id)
            .collect();
        return match members.learners.first().copied() {
            Some(learner) => Step::Change(vec![MemberChange::Remove(learner)]),
            None if role.are(&before) => Step::Report,
            None => Step::Wait,
        };
    }
    let new: Vec<_> = target
        .iter()
        .copied()
        .filter(|id| !members.voters.contains(id))
        .collect();
    if let Some(stranger) = new.iter().find(|id| !members.learners.contains(id)) {
        let may_join = role.may_begin || role.has_begun();
        return if may_join {
            Step::Change(vec![MemberChange::AddLearner(*stranger)])
        } else {
            Step::Wait
        };
    }
    if !new.iter().all(|id| role.has_caught_up(*id)) || !role.has_majority_of(&target) {
        return Step::Wait;
    }
    let leaving = members.voters.iter().chain(&members.learners);
    let leaving = leaving.filter(|id| !target.contains(id));
    let promoted = new.iter().map(|id| MemberChange::AddVoter(*id));
    let removed = leaving.map(|id| MemberChange::Remove(*id));
    Step::Change(promoted.chain(removed).collect())
}

impl ReassignmentView<'_> {
    /// Whether the members are exactly these voters.
    fn are(&self, voters: &BTreeSet<ReplicaId>) -> bool {
        let now: BTreeSet<_> = self.members.voters.iter().copied().collect();
        now == *voters && self.members.learners.is_empty() && self.members.outgoing.is_empty()
    }

    /// Whether a replica that is added has joined: its records are being copied.
    fn has_begun(&self) -> bool {
        let mut adding = self.partition.adding();
        adding.any(|replica| self.members.learners.contains(&replica.id))
    }

    /// Whether every other voter that is not lost knows that these are the members.
    fn all_know(&self) -> bool {
        let lost = &self.partition.lost;
        let mut voters = self.followers.iter().filter(|other| !other.is_learner);
        voters.all(|voter| voter.committed >= self.members_since || lost.contains(&voter.replica))
    }

    /// Whether most of these members are in sync. Otherwise a change to them would stop the group,
    /// and could be neither finished nor undone.
    fn has_majority_of(&self, voters: &BTreeSet<ReplicaId>) -> bool {
        let followers = self.followers.iter();
        let behind = followers.filter(|other| voters.contains(&other.replica) && !other.is_in_sync);
        2 * behind.count() < voters.len()
    }

    /// If `step` removes voters: the brokers of the replicas that stay and are in sync.
    fn heirs(&self, step: &Step) -> Option<Vec<BrokerId>> {
        let Step::Change(changes) = step else {
            return None;
        };
        let mut voters = self.members.voters.iter();
        let removes = voters.any(|id| changes.contains(&MemberChange::Remove(*id)));
        let moving = self.partition.reassignment.as_ref().filter(|_| removes)?;
        let is_behind = |id| {
            let mut followers = self.followers.iter();
            followers.any(|other| other.replica == id && !other.is_in_sync)
        };
        let staying = moving.target.iter().filter(|at| !is_behind(at.id));
        Some(staying.map(|at| at.broker).collect())
    }

    /// Whether a learner may become a voter. One that was never heard counts as in sync at first.
    fn has_caught_up(&self, replica: ReplicaId) -> bool {
        let learner = self.followers.iter().find(|other| other.replica == replica);
        learner.is_some_and(|learner| {
            learner.matched > RaftIndex(0)
                && learner.is_in_sync
                && learner.matched.0.saturating_add(CLOSE_ENTRIES) >= self.commit.0
        })
    }
}

/// A partition that is led here and whose replicas are changed.
#[derive(Clone, Copy, Debug)]
struct Led {
    topic_id: TopicId,
    partition: PartitionIndex,
    group: GroupId,
    term: Term,
}

/// Changes replicas.
#[derive(Clone)]
pub(super) struct Reassigner {
    pub(super) shards: Shards<GroupMachine>,
    pub(super) cluster: Arc<ClusterView>,
    pub(super) hosted: Arc<Hosted>,
    pub(super) peers: Peers,
    pub(super) controller: ControllerClient,
}

impl Reassigner {
    /// Works until it is dropped.
    pub(super) async fn run(self) {
        let mut images = self.cluster.watch();
        let mut held = BTreeSet::new();
        while images
            .wait_for(|image| image.reassigned().len() > 0)
            .await
            .is_ok()
        {
            held = self.look(&held).await;
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// Takes the next step for each partition that is led here. Returns the groups that wait for a
    /// whole replica; `held` are those that did so last time.
    async fn look(&self, held: &BTreeSet<GroupId>) -> BTreeSet<GroupId> {
        let led = self.led();
        if led.is_empty() {
            return BTreeSet::new();
        }
        let image = match self.controller.read_barrier().await {
            Ok(image) => image,
            Err(error) => {
                debug!(%error, "the reassignment waits for the controller to answer");
                return held.clone();
            }
        };
        let mut begun = 0;
        let mut role = Vec::new();
        for led in led {
            let partition = image.partition(led.topic_id, led.partition);
            let partition = partition.filter(|at| at.reassignment.is_some());
            if let (Some(partition), Some(status)) = (partition, self.status(led).await) {
                begun += usize::from(ReassignmentView::of(partition, &status, false).has_begun());
                role.push((led, partition, status));
            }
        }
        let at_once = self.controller.config().cluster.moves_at_once;
        let mut steps = Vec::new();
        for (led, partition, status) in role {
            let before = ReassignmentView::of(partition, &status, begun < at_once);
            let step = decide(&before);
            if matches!(&step, Step::Change(changes) if joins(changes)) && !before.has_begun() {
                begun += 1;
            }
            let heirs = before.heirs(&step);
            steps.push(self.clone().make_or_hold(led, partition.epoch, step, heirs));
        }
        let mut steps = futures::stream::iter(steps).buffer_unordered(STEPS_AT_ONCE);
        let mut waiting = BTreeSet::new();
        while let Some(made) = steps.next().await {
            let Err(led) = made else { continue };
            waiting.insert(led.group);
            if !held.contains(&led.group) {
                info!(
                    topic = %led.topic_id,
                    partition = %led.partition,
                    "a change of replicas waits until one of those that stay is known to be whole"
                );
            }
        }
        waiting
    }

    /// The reassigning partitions that this broker leads and serves. Triggers needed elections.
    fn led(&self) -> Vec<Led> {
        let image = self.cluster.image();
        let hosted = self.hosted.load();
        let led = image.reassigned().filter_map(|(topic, index, partition)| {
            let here = hosted.replica(topic.id, index)?;
            let partition::PartitionRole::Serving { term } = here.shared.role() else {
                // A replica that the move has left as the only voter counts no ticks. If it missed
                // the notice of the leader that removed itself, it still follows that one.
                let group = here.group;
                let elect = ShardOperation::ElectIfNeeded { group };
                if let Err(error) = self.shards.operate(group, elect) {
                    debug!(group = group.0, %error, "a moved partition cannot elect a leader yet");
                }
                return None;
            };
            Some(Led {
                topic_id: topic.id,
                partition: index,
                group: partition.group,
                term,
            })
        });
        led.collect()
    }

    /// The local replica's status, if it still leads in the same term.
    async fn status(&self, led: Led) -> Option<ReplicaStatus> {
        let status = self.shards.status(led.group).await.ok()??;
        let serves = Role::Leader {
            term: led.term,
            serving: true,
        };
        (status.role == serves).then_some(status)
    }

    /// Makes a step, unless it has `heirs` and none of them is whole.
    async fn make_or_hold(
        self,
        led: Led,
        epoch: u64,
        step: Step,
        heirs: Option<Vec<BrokerId>>,
    ) -> Result<(), Led> {
        if let Some(heirs) = heirs {
            let asked = tokio::time::timeout(STEP_TIMEOUT, self.is_any_whole(led, &heirs)).await;
            if asked != Ok(true) {
                return Err(led);
            }
        }
        self.make(led, epoch, step).await;
        Ok(())
    }

    /// Whether one of these brokers says that its replica is verified and knows of no damage.
    async fn is_any_whole(&self, led: Led, brokers: &[BrokerId]) -> bool {
        let here = self
            .hosted
            .load()
            .replica(led.topic_id, led.partition)
            .cloned();
        let Some(here) = here else {
            return false;
        };
        let mut answers = FuturesUnordered::new();
        for broker in brokers {
            answers.push(self.is_whole(&here, *broker));
        }
        while let Some(is_whole) = answers.next().await {
            if is_whole {
                return true;
            }
        }
        false
    }

    async fn is_whole(&self, here: &Arc<HostedPartition>, broker: BrokerId) -> bool {
        if broker == self.peers.me().broker {
            return self.hosted.verifications().is_verified(here, &self.cluster)
                && here.reader.damaged_ranges().is_empty();
        }
        let is_whole = is_verified_whole(&self.peers, broker, here).await;
        // Such a version leaves its group when it knows of damage.
        is_whole.unwrap_or_else(|status| status.code() == Code::Unimplemented)
    }

    async fn make(self, led: Led, epoch: u64, step: Step) {
        let made = match step {
            Step::Wait => return,
            Step::Change(changes) => {
                tokio::time::timeout(STEP_TIMEOUT, self.change(led, changes)).await
            }
            Step::Report => tokio::time::timeout(STEP_TIMEOUT, self.report(led, epoch)).await,
        };
        if made.is_err() {
            warn!(
                topic = %led.topic_id,
                partition = %led.partition,
                "a change of replicas makes no progress: too few of its voters, or of the \
                 controllers, answer"
            );
        }
    }

    async fn change(&self, led: Led, changes: Vec<MemberChange>) {
        let (topic, partition) = (led.topic_id, led.partition);
        let changed = self
            .shards
            .perform(led.group, |answer| ShardOperation::ChangeMembers {
                group: led.group,
                term: Some(led.term),
                changes: changes.clone(),
                answer,
            });
        match changed.await {
            Ok(members) => info!(
                %topic,
                %partition,
                voters = ?members.voters.iter().map(|id| id.0).collect::<Vec<_>>(),
                learners = ?members.learners.iter().map(|id| id.0).collect::<Vec<_>>(),
                "a partition's members changed"
            ),
            Err(error) => {
                debug!(
                    %topic,
                    %partition,
                    %error,
                    ?changes,
                    "a partition's members cannot be changed now"
                );
            }
        }
    }

    async fn report(&self, led: Led, epoch: u64) {
        let still_leads = self
            .shards
            .perform(led.group, |answer| ShardOperation::ReadIndex {
                group: led.group,
                answer,
            });
        if let Err(error) = still_leads.await {
            debug!(
                group = led.group.0,
                %error,
                "cannot confirm leadership; the partition's members are not reported"
            );
            return;
        }
        let Some(status) = self.status(led).await.filter(|status| !status.is_changing) else {
            return;
        };
        let report = MembersReport {
            topic_id: led.topic_id,
            partition: led.partition,
            epoch,
            voters: status.members.voters.into_iter().collect(),
            learners: status.members.learners.into_iter().collect(),
        };
        if let Err(error) = self.controller.ask(Command::ReportMembers(report)).await {
            debug!(group = led.group.0, %error, "cannot report a partition's members yet");
        }
    }
}

/// Whether the changes add a replica.
fn joins(changes: &[MemberChange]) -> bool {
    let joins = |change: &MemberChange| matches!(change, MemberChange::AddLearner(_));
    changes.iter().any(joins)
}

impl<'a> ReassignmentView<'a> {
    fn of(partition: &'a Partition, status: &'a ReplicaStatus, may_begin: bool) -> Self {
        Self {
            partition,
            members: &status.members,
            members_since: status.members_since,
            is_changing: status.is_changing,
            followers: &status.followers,
            commit: status.commit,
            may_begin,
        }
    }
}

#[cfg(test)]
mod tests;
