//! Executes partition reassignments on the partition's leader. [`steps`] decides what to do.
//!
//! Two rules keep a stale leader from doing harm:
//!
//! - It acts on an image that it asked the controller for after it came to lead, and in that term
//!   only. So it knows of every decision that an earlier leader acted on, and one that came before
//!   the present leader's election never acts later.
//! - It reports the members only after a majority confirmed that it still leads, with an image that
//!   it saw before that. So its report of a cancelled change stays true: the next leader has seen
//!   the cancellation, or the loss.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use highwater_cluster::peer::Peers;
use highwater_cluster::{ControllerClient, is_verified_whole};
use highwater_consensus::machine::Role;
use highwater_consensus::{GroupId, MemberChange, ReplicaStatus, ShardOperation, Shards};
use highwater_controller::reassignment::{Next, Progress, Step, may_remove_voters, steps};
use highwater_controller::{ClusterView, Command, MembersReport, Partition};
use highwater_machines::{GroupMachine, Hosted, HostedPartition};
use highwater_partition as partition;
use highwater_proto::{BrokerId, CollectTree as _, PartitionIndex, TopicId};
use highwater_storage::Term;
use tokio::time::Instant;
use tracing::{debug, info, warn};

/// Polling interval during reassignments.
const INTERVAL: Duration = Duration::from_millis(250);
/// How long to wait for one membership change or report before checking the group again.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a report waits for a checkpoint. A move must also end on a disk that is slow or full.
const CHECKPOINT_PATIENCE: Duration = Duration::from_secs(10);
/// Maximum number of groups that take a step concurrently.
const STEPS_AT_ONCE: usize = 32;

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
        let (mut progress, began) = (Progress::default(), Instant::now());
        while images
            .wait_for(|image| image.reassigned().len() > 0)
            .await
            .is_ok()
        {
            held = self.look(&held, &mut progress, began.elapsed()).await;
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// Takes the next step for each partition that is led here. Returns the groups that wait for a
    /// whole replica; `held` are those that did so last time.
    async fn look(
        &self,
        held: &BTreeSet<GroupId>,
        progress: &mut Progress,
        now: Duration,
    ) -> BTreeSet<GroupId> {
        let led = self.led();
        if led.is_empty() {
            return BTreeSet::new();
        }
        let image = match self.controller.read_barrier().await {
            Ok(image) => image,
            Err(error) => {
                debug!(%error, "the reassignment waits for the controller to respond");
                return held.clone();
            }
        };
        let mut moving = Vec::new();
        for led in led {
            let partition = image.partition(led.topic_id, led.partition);
            let partition = partition.filter(|at| at.reassignment.is_some());
            if let (Some(partition), Some(status)) = (partition, self.status(led).await) {
                moving.push((led, partition, status));
            }
        }
        progress.observe(
            moving.iter().flat_map(|(.., status)| &status.followers),
            now,
        );
        // Moves that stand still are counted apart, and so are those to a full disk: they may wait
        // for the room that others make.
        let (blocked, free) = moving
            .into_iter()
            .partition::<Vec<_>, _>(|(_, at, status)| {
                progress.stands_still(&status.followers, now)
                    || at.adding().any(|new| self.peers.is_full(new.broker))
            });
        let at_once = self.controller.config().cluster.moves_at_once;
        let (away, mut making) = (self.controller.brokers_away(), Vec::new());
        for moving in [blocked, free] {
            let states = Vec::from_iter(moving.iter().map(|(_, at, status)| (*at, status)));
            for ((led, partition, _), next) in moving.iter().zip(steps(&states, at_once, &away)) {
                making.push(self.clone().make_or_hold(*led, partition, next));
            }
        }
        let mut steps = futures::stream::iter(making).buffer_unordered(STEPS_AT_ONCE);
        let mut waiting = BTreeSet::new();
        while let Some(made) = steps.next().await {
            let Err(led) = made else { continue };
            waiting.insert(led.group);
            if !held.contains(&led.group) {
                info!(
                    topic = %led.topic_id,
                    partition = %led.partition,
                    "a change of replicas waits until one of those that stay is known to be whole, \
                     and most of them run"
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
                // The only voter of a partition that nobody has used since the start does not lead.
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

    /// Makes a step, unless it has `heirs` and they cannot take over.
    async fn make_or_hold(self, led: Led, partition: &Partition, next: Next) -> Result<(), Led> {
        let Next { step, heirs } = next;
        if let Some(heirs) = heirs {
            let asking = self.can_take_over(led, partition, &heirs);
            if tokio::time::timeout(STEP_TIMEOUT, asking).await != Ok(true) {
                return Err(led);
            }
        }
        let leaves_one = (partition.reassignment.as_ref()).is_some_and(|it| it.target.len() == 1);
        if step == Step::Report && leaves_one {
            self.note_only_replica(led).await;
        }
        self.make(led, partition.epoch, step).await;
        Ok(())
    }

    /// The report lets the other replicas be deleted. If only the journal knew that they have
    /// left, damage there would make this one wait for their votes for ever.
    async fn note_only_replica(&self, led: Led) {
        if !self.shards.checkpointed_within(CHECKPOINT_PATIENCE).await {
            warn!(
                topic = %led.topic_id,
                partition = %led.partition,
                "a partition is left with one replica, but no checkpoint records that yet"
            );
        }
    }

    /// Whether the answers of these brokers let the other voters leave.
    async fn can_take_over(&self, led: Led, partition: &Partition, brokers: &[BrokerId]) -> bool {
        let here = self
            .hosted
            .load()
            .replica(led.topic_id, led.partition)
            .cloned();
        let Some(here) = here else {
            return false;
        };
        let mut answers = FuturesUnordered::new();
        for &broker in brokers {
            let asking = self.is_whole(&here, broker);
            answers.push(async move { Some((broker, asking.await?)) });
        }
        let mut running = BTreeMap::new();
        while let Some(answer) = answers.next().await {
            running.extend(answer);
            if may_remove_voters(partition, &running) {
                return true;
            }
        }
        false
    }

    /// Whether a broker's replica is verified and knows of no damage; `None` if it does not run.
    async fn is_whole(&self, here: &Arc<HostedPartition>, broker: BrokerId) -> Option<bool> {
        if broker == self.peers.me().broker {
            let is_verified = self.hosted.verifications().is_verified(here, &self.cluster);
            return Some(is_verified && here.reader.damaged_ranges().is_empty());
        }
        is_verified_whole(&self.peers, broker, here).await.ok()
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
                 controllers, respond"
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
            voters: status.members.voters.into_iter().collect_tree(),
            learners: status.members.learners.into_iter().collect_tree(),
        };
        if let Err(error) = self.controller.ask(Command::ReportMembers(report)).await {
            debug!(group = led.group.0, %error, "cannot report a partition's members yet");
        }
    }
}
