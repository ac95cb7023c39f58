//! The active controller's broker takes the points, in the [`order`] of their steps, and runs the
//! [collector](super::collection).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_backup::collector::{self, Absent, Sharing};
use highwater_backup::{Draft, Root, order};
use highwater_consensus::machine::Role;
use highwater_consensus::now_ms;
use highwater_controller::backup::{BackupCommand, KeptPoint, PointId};
use highwater_controller::{ClusterImage, Feature};
use highwater_proto::internal::v1 as wire;
use highwater_proto::task::join_all;
use highwater_proto::{ApiError, BrokerId, CollectTree as _, TopicIdPartition};
use highwater_storage::mutex::lock;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, warn};
use wire::point_service_client::PointServiceClient;
use wire::{PointStep, TakePointStepResponse as Taken};

use super::Jobs;
use super::identity::Standing;
use super::steps::{ANSWER_WAIT, Instruction, QUIET_WAIT};
use crate::tasks::every;

/// Attempts at an exact point, before one that is not exact is kept.
const ATTEMPTS: u32 = 3;
/// Looks until a point or a pass that has failed is tried again.
pub(super) const LOOKS_AFTER_FAILURE: u32 = 30;
/// How long a broker may take to prepare.
const PREPARE_LIMIT: Duration = Duration::from_secs(30);
/// Enough for a million groups.
const ANSWER_BYTES: usize = 16 << 20;

/// What the director has met, for the findings.
#[derive(Debug)]
pub(super) struct Notes {
    pub(super) since: Instant,
    /// Why the last point failed, or was not exact.
    pub(super) flaw: Option<String>,
    /// Points that have failed in a row.
    pub(super) failures: u32,
    pub(super) sharing: Sharing,
    /// Why the last pass of the collector failed.
    pub(super) stuck: Option<highwater_backup::Error>,
    /// The objects that it found absent, in a cluster whose feature level cannot record that.
    pub(super) absent: Absent,
    /// The `remote.enable_by_default` of the brokers that took part in the last point.
    pub(super) defaults: BTreeMap<BrokerId, bool>,
}

/// What the brokers have captured for a point.
struct Captures {
    id: PointId,
    time_ms: i64,
    previous: Option<PointId>,
    image: Arc<ClusterImage>,
    /// Those that have taken every step.
    brokers: Vec<BrokerId>,
    /// The Raft groups that they have.
    groups: BTreeSet<u64>,
    may_have_committed: bool,
    /// Why the other brokers have dropped out.
    failures: Vec<String>,
    /// What the bucket lacks of the captured partitions.
    flaws: Vec<String>,
    /// The `remote.enable_by_default` of each broker that tells it.
    defaults: BTreeMap<BrokerId, bool>,
}

impl Jobs {
    /// Works until it is dropped.
    pub(super) async fn direct(self: &Arc<Self>) {
        let mut roles = self.parts.cluster.watch_role();
        let leads = |role: &Option<Role>| matches!(role, Some(Role::Leader { serving: true, .. }));
        while let Ok(role) = roles.wait_for(leads).await.map(|role| *role) {
            *lock(&self.notes) = Some(Notes {
                since: Instant::now(),
                flaw: None,
                failures: 0,
                sharing: Sharing::default(),
                stuck: None,
                absent: Absent::default(),
                defaults: BTreeMap::new(),
            });
            let (has_point, may_collect) = watch::channel(false);
            tokio::select! {
                () = async { drop(roles.wait_for(|now| *now != role).await) } => {}
                () = self.take_points(has_point) => {}
                () = self.collect(may_collect) => {}
                () = self.announce_erasures() => {}
            }
            *lock(&self.notes) = None;
        }
    }

    pub(super) fn note(&self, change: impl FnOnce(&mut Notes)) {
        if let Some(notes) = &mut *lock(&self.notes) {
            change(notes);
        }
    }

    pub(super) fn may_write(&self, image: &ClusterImage) -> bool {
        let has_identity = self.bucket.identity() == image.bucket();
        has_identity
            && *self.parts.standing.borrow() == Standing::Found
            && !image.backup().is_trial()
    }

    /// The first is taken at once, so that a copy of the cluster shows itself.
    async fn take_points(self: &Arc<Self>, has_point: watch::Sender<bool>) {
        let parts = &self.parts;
        let interval = Duration::from_millis(parts.config.remote.point_interval_ms);
        let tenure = rand::random();
        let mut looks = every(parts.period());
        let mut images = parts.cluster.watch();
        let mut periodic_at = Instant::now() + until_periodic(&parts.cluster.image(), interval);
        let mut is_owed = true;
        let mut restored = None;
        loop {
            tokio::select! {
                _ = looks.tick() => {}
                // The deletion of a topic waits for the point that it requests.
                Ok(()) = images.changed() => {}
            }
            let image = parts.cluster.image();
            if !self.may_write(&image) {
                continue;
            }
            let began = Instant::now();
            let ready = self.ready_restores(&image);
            let is_periodic = began >= periodic_at;
            if !(is_periodic || is_owed || image.backup().is_requested || ready > restored) {
                continue;
            }
            restored = ready.max(restored);
            let is_first = !*has_point.borrow();
            let taken = self.take_point(tenure, is_first, !is_periodic).await;
            is_owed = taken.is_err();
            match taken {
                Ok(flaws) => {
                    if is_periodic {
                        periodic_at = began + interval;
                    }
                    has_point.send_replace(true);
                    let flaw = (!flaws.is_empty()).then(|| flaws.join("; "));
                    self.note(|notes| (notes.flaw, notes.failures) = (flaw, 0));
                }
                Err(reason) => {
                    warn!(reason, "a restore point cannot be taken");
                    self.note(|it| (it.flaw, it.failures) = (Some(reason), it.failures + 1));
                    let pause = interval.min(parts.period() * LOOKS_AFTER_FAILURE);
                    let is_reset = |now: &Arc<ClusterImage>| now.bucket() != image.bucket();
                    drop(timeout(pause, images.wait_for(is_reset)).await);
                }
            }
        }
    }

    /// If all restored partitions have a leader: the last point before the newest restore.
    fn ready_restores(&self, image: &ClusterImage) -> Option<u64> {
        let restores = image.backup().restores.values();
        let partitions = &self.parts.transactions.partitions;
        let are_led = (restores.clone()).all(|it| partitions.ready_of(image, it) == it.partitions);
        restores.map(|it| it.since).max().filter(|_| are_led)
    }

    /// Returns why it is not exact.
    async fn take_point(
        self: &Arc<Self>,
        tenure: u64,
        is_first: bool,
        is_extra: bool,
    ) -> Result<Vec<String>, String> {
        let (controller, config) = (&self.parts.controller, &self.parts.config.remote);
        self.check_newest_point().await?;
        if is_first {
            let image = self.parts.cluster.image();
            let claiming = self.bucket.work(None, move |objects| {
                let origins = image.backup().inherited.keys().copied();
                collector::claim(objects, image.cluster_id().unwrap_or_default(), origins)
            });
            claiming.await.map_err(|error| error.to_string())?;
        }
        let mut captures = self.capture_all(tenure, false).await?;
        for attempt in 2..=ATTEMPTS {
            if captures.may_have_committed || !captures.missing().is_empty() {
                sleep(self.parts.period()).await;
                captures = self.capture_all(tenure, attempt == ATTEMPTS).await?;
            }
        }
        self.note(|notes| notes.defaults.clone_from(&captures.defaults));
        let (draft, part_bytes) = (self.write_all(captures).await?, config.chunk_bytes);
        let writing = (self.bucket).work(None, move |it| {
            draft.complete(it, part_bytes, rand::random())
        });
        let root = writing.await.map_err(|error| error.to_string())?;
        let point = KeptPoint {
            is_extra,
            ..root.kept()
        };
        let window = config.points_kept;
        let keep = BackupCommand::KeepPoint { point, window };
        controller
            .execute_here(keep.into())
            .await
            .map_err(|it| it.message)?;
        match root.flaws.first() {
            Some(flaw) => warn!(
                number = root.id.number,
                flaw, "a restore point is inconsistent"
            ),
            None => debug!(number = root.id.number, "a restore point is taken"),
        }
        let (image, own) = (self.parts.cluster.image(), root.id.cluster);
        let looking = (self.bucket).work(None, move |it| Sharing::find(it, own, image.backup()));
        if let Ok(sharing) = looking.await {
            self.note(|notes| notes.sharing = sharing);
        }
        Ok(root.flaws)
    }

    /// One attempt. Unless it `is_last`, it gives up as soon as it cannot be exact.
    async fn capture_all(self: &Arc<Self>, tenure: u64, is_last: bool) -> Result<Captures, String> {
        let (parts, begin) = (&self.parts, BackupCommand::BeginPoint { tenure });
        (parts.controller.execute_here(begin.into()).await).map_err(|it| it.message)?;
        let (image, me) = (parts.cluster.image(), parts.peers.me().broker);
        let up = parts.peers.liveness().borrow().clone();
        let brokers = image.brokers().map(|it| it.id);
        let mut all = Captures {
            id: PointId {
                cluster: image.cluster_id().unwrap_or_default(),
                number: image.backup().begun,
                tenure,
            },
            time_ms: 0,
            previous: image.backup().kept.last().map(|it| it.id),
            brokers: brokers.filter(|id| *id == me || up.contains(id)).collect(),
            image: Arc::clone(&image),
            groups: BTreeSet::new(),
            may_have_committed: false,
            failures: Vec::new(),
            flaws: Vec::new(),
            defaults: BTreeMap::new(),
        };
        let (mut prepared, mut goes_on) = (Vec::new(), true);
        let mut newest: Result<_, ApiError> = Ok(Arc::clone(&image));
        for step in order::CAPTURING {
            match step {
                PointStep::Prepare => {
                    self.step_all(&mut all, step, PREPARE_LIMIT).await;
                    (prepared, all.time_ms) = (all.brokers.clone(), now_ms());
                }
                PointStep::Pause => {
                    self.step_all(&mut all, step, QUIET_WAIT * 3 / 2).await;
                    // It has every topic that a committed transaction has written to.
                    let controller = parts.controller.with_timeout(QUIET_WAIT);
                    newest = controller.read_barrier().await;
                    let may_be_exact = !all.may_have_committed && all.failures.is_empty();
                    goes_on = newest.is_ok() && (is_last || may_be_exact);
                }
                PointStep::Resume => self.resume_all(&mut all, &prepared).await,
                _ if goes_on => drop(self.step_all(&mut all, step, ANSWER_WAIT).await),
                _ => {}
            }
        }
        all.image = newest.map_err(|error| error.message)?;
        // Coordinators that were made meanwhile have not paused.
        let is_new = |now: Arc<ClusterImage>| {
            now.coordinators().is_some() && all.image.coordinators().is_none()
        };
        all.may_have_committed |= is_new(parts.cluster.image());
        Ok(all)
    }

    /// One request for each point notices a bucket that was emptied but for its identity.
    async fn check_newest_point(&self) -> Result<(), String> {
        let image = self.parts.cluster.image();
        let backup = image.backup();
        let Some(id) = backup.kept.last().map(|it| it.id) else {
            return Ok(());
        };
        if backup.damaged.contains(&id.number) && !backup.suspects.is_empty() {
            return Ok(());
        }
        match self.bucket.work(None, move |it| Root::read(it, id)).await {
            Ok(_) => Ok(()),
            Err(error @ highwater_backup::Error::Lost { .. }) => {
                let sign = error.to_string();
                let is_reported = self.parts.report_wide_loss(&sign).await;
                // Below feature level 10 nothing can be repaired, and points must go on.
                if is_reported || !image.has_feature(Feature::SafeDefaults) {
                    return Ok(());
                }
                Err(sign)
            }
            Err(error) => Err(error.to_string()),
        }
    }

    /// Also those of the `prepared` brokers that have dropped out.
    async fn resume_all(self: &Arc<Self>, all: &mut Captures, prepared: &[BrokerId]) {
        let step = PointStep::Resume;
        let mut dropped = Vec::new();
        for id in prepared {
            if !all.brokers.contains(id) {
                dropped.push(self.ask(*id, all.instruction(), step));
            }
        }
        let (resumed, _) = tokio::join!(
            self.step_all(all, step, ANSWER_WAIT * 3),
            timeout(QUIET_WAIT, join_all(dropped)),
        );
        all.groups
            .extend(resumed.iter().flat_map(|it| &it.group_ids));
    }

    async fn write_all(self: &Arc<Self>, mut all: Captures) -> Result<Draft, String> {
        let written = self
            .step_all(&mut all, PointStep::Write, Duration::MAX)
            .await;
        if written.is_empty() {
            return Err(all.failures.join("; "));
        }
        all.groups = written
            .iter()
            .flat_map(|it| &it.group_ids)
            .copied()
            .collect_tree();
        let missing = all.missing();
        let mut flaws = if missing.is_empty() {
            Vec::new()
        } else {
            all.failures
        };
        flaws.extend(all.flaws);
        if all.may_have_committed {
            flaws.push(
                "transactions may be torn, because some commits did not end in time".to_owned(),
            );
        }
        Ok(Draft {
            id: all.id,
            time_ms: all.time_ms,
            interval_ms: self.parts.config.remote.point_interval_ms,
            previous: all.previous,
            image: all.image.snapshot(),
            next_group: all.image.next_group(),
            parts: written.into_iter().flat_map(|it| it.parts).collect(),
            missing,
            flaws,
        })
    }

    /// Has the brokers take a step. One that fails drops out.
    async fn step_all(
        self: &Arc<Self>,
        all: &mut Captures,
        step: PointStep,
        limit: Duration,
    ) -> Vec<Taken> {
        let brokers = std::mem::take(&mut all.brokers);
        let instruction = all.instruction();
        let asked = brokers
            .iter()
            .map(|id| timeout(limit, self.ask(*id, instruction, step)));
        let mut answers = Vec::new();
        for (broker, answer) in brokers.iter().zip(join_all(Vec::from_iter(asked)).await) {
            match answer.unwrap_or_else(|_| Err("it does not respond in time".to_owned())) {
                Ok(taken) => {
                    all.brokers.push(*broker);
                    all.may_have_committed |= taken.may_have_committed;
                    all.flaws.extend(taken.flaws.iter().cloned());
                    all.defaults
                        .extend(taken.backs_up_by_default.map(|it| (*broker, it)));
                    answers.push(taken);
                }
                Err(why) => all
                    .failures
                    .push(format!("broker {broker} takes no part: {why}")),
            }
        }
        answers
    }

    async fn ask(
        self: &Arc<Self>,
        broker: BrokerId,
        instruction: Instruction,
        step: PointStep,
    ) -> Result<Taken, String> {
        let (peers, me) = (&self.parts.peers, self.parts.peers.me().broker);
        if broker == me {
            return self.step(instruction, step).await.map_err(|it| it.message);
        }
        let request = wire::TakePointStepRequest {
            asking_broker_id: me.0,
            point: Some(instruction.point.into()),
            step: step.into(),
            previous: instruction.previous.map(Into::into),
            backs_up_by_default: instruction.backs_up_by_default,
        };
        let client = PointServiceClient::new(peers.channel(broker).map_err(|it| it.message)?);
        let mut client = client.max_decoding_message_size(ANSWER_BYTES);
        let mut up = peers.liveness();
        tokio::select! {
            answer = client.take_point_step(request) => {
                answer.map(tonic::Response::into_inner).map_err(|it| it.message().to_owned())
            }
            () = async { drop(up.wait_for(|up| !up.contains(&broker)).await) } => {
                Err("it is down".to_owned())
            }
        }
    }
}

/// The time until the next periodic point, so that a new controller leader keeps the rhythm.
fn until_periodic(image: &ClusterImage, interval: Duration) -> Duration {
    let Some(last) = image.backup().kept.iter().rfind(|it| !it.is_extra) else {
        return Duration::ZERO;
    };
    let age_ms = now_ms()
        .saturating_sub(last.time_ms)
        .try_into()
        .unwrap_or(0);
    interval.saturating_sub(Duration::from_millis(age_ms))
}

impl Captures {
    fn instruction(&self) -> Instruction {
        Instruction {
            point: self.id,
            previous: self.previous,
            backs_up_by_default: self.defaults.values().any(|it| *it),
        }
    }

    /// The partitions and coordinators of the image that it lacks, with their names.
    fn missing(&self) -> BTreeMap<TopicIdPartition, String> {
        let mut missing = BTreeMap::new();
        for topic in self.image.topics() {
            let lacking = topic
                .numbered()
                .filter(|(_, it)| !self.groups.contains(&it.group.0));
            missing.extend(lacking.map(|(index, _)| {
                let name = match topic.is_internal() {
                    true => format!("coordinator {index} of the groups"),
                    false => format!("partition {index} of topic {}", topic.name),
                };
                (
                    TopicIdPartition {
                        topic: topic.id,
                        index,
                    },
                    name,
                )
            }));
        }
        missing
    }
}
