//! A broker's part in a point: it captures what it leads, and writes that to the bucket.
//!
//! The [`director`](super::director) has all brokers take each step before any takes the next.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures::{StreamExt as _, stream};
use highwater_backup::{Capture, Captured, Writer, order};
use highwater_cluster::add_peer_method;
use highwater_controller::backup::PointId;
use highwater_controller::{ClusterImage, ClusterView, SCHEMAS_TOPIC_ID};
use highwater_coordinator::{self as coordinator, PointStep as GroupsStep};
use highwater_machines::HostedPartition;
use highwater_net::Methods;
use highwater_partition::queue::Queues;
use highwater_partition::{self as partition, PartitionRole};
use highwater_proto::internal::v1 as wire;
use highwater_proto::rpc::DEFAULT_MESSAGE_BYTES;
use highwater_proto::{ApiError, Reason};
use highwater_storage::mutex::lock;
use highwater_storage::{LogId, Term};
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;
use wire::{PointStep, TakePointStepResponse as Taken};

use super::Jobs;
use super::identity::Standing;

/// How long partitions may take to elect a leader, and to upload what has gathered.
const ELECTION_WAIT: Duration = Duration::from_secs(2);
const UPLOAD_WAIT: Duration = Duration::from_secs(20);
/// How long the commits that are under way may take.
pub(super) const QUIET_WAIT: Duration = Duration::from_secs(1);
/// How long a shard may take to answer, or a majority to confirm a leader.
pub(super) const ANSWER_WAIT: Duration = Duration::from_secs(5);
/// The interval between looks at what is waited for.
const POLL: Duration = Duration::from_millis(3);
/// A session without a step for so long has lost its director, and must not keep segments.
const SESSION_LIFE: Duration = Duration::from_secs(60);
/// Replicas that are asked at a time.
const AT_ONCE: usize = 256;
/// Partitions whose lost objects a broker names in a point.
const MOST_FLAWS: usize = 20;
/// Memory of a command, for the mailbox.
const COMMAND_BYTES: usize = 64;

/// What the director says with each step.
#[derive(Clone, Copy)]
pub(super) struct Instruction {
    pub(super) point: PointId,
    /// The newest point that is kept.
    pub(super) previous: Option<PointId>,
    /// Whether any broker that takes part has `remote.enable_by_default`. Otherwise it would depend
    /// on its leader whether a partition is backed up.
    pub(super) backs_up_by_default: bool,
}

/// What a broker remembers between the steps of one point.
pub(super) struct Session {
    point: PointId,
    step: PointStep,
    stepped_at: Instant,
    paused: Vec<Paused>,
    /// The queues of the replicas that have any, as they were when the groups were captured.
    queues: HashMap<LogId, Arc<Queues>>,
    captures: Vec<(Arc<HostedPartition>, Term, Capture)>,
}

/// A coordinator whose commits wait.
#[derive(Clone)]
struct Paused {
    coordinator: Arc<HostedPartition>,
    term: Term,
    since: Duration,
    is_quiet: bool,
}

/// Answers the director, once this broker serves.
#[derive(Clone)]
pub(crate) struct PointSteps {
    pub(crate) cluster: Arc<ClusterView>,
    pub(super) jobs: Arc<OnceLock<Weak<Jobs>>>,
}

impl PointSteps {
    pub(crate) fn new(cluster: Arc<ClusterView>) -> Self {
        let jobs = Arc::default();
        Self { cluster, jobs }
    }

    pub(crate) fn add_to(&self, methods: &mut Methods) {
        add_peer_method(
            methods,
            &self.cluster,
            &wire::point_service::TAKE_POINT_STEP,
            DEFAULT_MESSAGE_BYTES,
            &Arc::new(self.clone()),
            |steps, request| Box::pin(steps.take_point_step(request)),
        );
    }

    async fn take_point_step(
        &self,
        request: wire::TakePointStepRequest,
    ) -> Result<Taken, ApiError> {
        let point = PointId::try_from(request.point.clone()).map_err(cannot)?;
        let jobs = self.jobs.get().and_then(Weak::upgrade);
        let jobs = jobs.ok_or_else(|| cannot("it has no bucket yet"))?;
        let instruction = Instruction {
            point,
            previous: PointId::try_from(request.previous.clone()).ok(),
            backs_up_by_default: request.backs_up_by_default,
        };
        jobs.step(instruction, request.step()).await
    }
}

impl Jobs {
    /// Takes a step. One that comes late, or after a gap, is refused.
    pub(super) async fn step(
        self: &Arc<Self>,
        instruction: Instruction,
        step: PointStep,
    ) -> Result<Taken, ApiError> {
        let Instruction {
            point, previous, ..
        } = instruction;
        let by_default = self.parts.config.remote.enable_by_default;
        let mut slot = self.session.lock().await;
        if step == PointStep::Prepare
            && slot
                .as_ref()
                .is_none_or(|it| it.point.number < point.number)
        {
            *slot = Some(Session::of(point));
        }
        let is_next = |it: &&mut Session| it.point == point && order::follows(it.step, step);
        let session = slot.as_mut().filter(is_next);
        let session = session.ok_or_else(|| cannot("the step is out of order"))?;
        (session.step, session.stepped_at) = (step, Instant::now());
        let mut taken = Taken::default();
        match step {
            PointStep::Unspecified | PointStep::Prepare => {
                self.prepare(point).await?;
                taken.backs_up_by_default = Some(by_default);
                taken.may_have_committed = self.parts.transactions.has_lost_commit().await;
            }
            PointStep::Pause => {
                session.paused = self.pause().await;
                taken.may_have_committed = session.paused.iter().any(|it| !it.is_quiet);
            }
            PointStep::CaptureGroups => self.capture_groups(session).await,
            PointStep::CapturePartitions => {
                let by_default = by_default || instruction.backs_up_by_default;
                self.capture_partitions(session, by_default).await;
            }
            PointStep::Resume => {
                taken.may_have_committed = !session.resume().await;
                session.confirm().await;
                taken.group_ids = session.captures.iter().map(|it| it.2.group.0).collect();
                taken.flaws = self.flaws_of(session);
            }
            PointStep::Write => {
                let captures = std::mem::take(&mut session.captures);
                drop(slot);
                let captures = captures.into_iter().map(|(.., capture)| capture);
                return self
                    .write_captures(point, previous, captures.collect())
                    .await;
            }
        }
        Ok(taken)
    }

    /// Drops what a director has left behind.
    pub(super) fn forget_old_session(&self) {
        if let Ok(mut slot) = self.session.try_lock() {
            slot.take_if(|session| session.stepped_at.elapsed() > SESSION_LIFE);
        }
    }

    /// A tail that is large enough for an object of its own is recorded, to be written only once.
    async fn prepare(&self, point: PointId) -> Result<(), ApiError> {
        let (parts, began) = (&self.parts, Instant::now());
        self.check_readiness(point).await?;
        let hosted = parts.hosted.load();
        let mut uploading = Vec::new();
        for here in hosted.replicas() {
            tokio::task::coop::consume_budget().await;
            here.elect_if_needed();
        }
        for here in hosted.iter().filter(|it| it.shared.role().is_serving()) {
            let (shared, least) = (
                &here.shared,
                parts.config.remote.chunk_bytes / Writer::LARGE_PART,
            );
            let tail =
                shared.remote().next_place(shared.log_start()).offset..shared.last_stable_offset();
            if parts.can_upload(here) && here.reader.estimated_bytes(tail.clone()) >= least {
                lock(&self.wanted).insert(here.reader.id(), tail.end);
                uploading.push((here, tail.end));
            }
        }
        loop {
            uploading.retain(|(here, end)| {
                let (shared, waited) = (&here.shared, began.elapsed());
                let uploaded = shared.remote().next_place(shared.log_start()).offset;
                uploaded < *end && shared.role().is_serving() && waited < UPLOAD_WAIT
            });
            let elects = began.elapsed() < ELECTION_WAIT
                && (parts.hosted.load().replicas()).any(|here| here.shared.role().is_opening());
            let repairs = began.elapsed() < UPLOAD_WAIT && self.has_repairs_due();
            let restores = began.elapsed() < ANSWER_WAIT && self.has_offsets_to_restore();
            if uploading.is_empty() && !elects && !repairs && !restores {
                return Ok(());
            }
            sleep(POLL * 10).await;
        }
    }

    /// Waits until this broker knows what the controller knew when it began the point, such as the
    /// suspect partitions and the identity of the bucket.
    async fn check_readiness(&self, point: PointId) -> Result<(), ApiError> {
        let mut images = self.parts.cluster.watch();
        let informed = images.wait_for(|image| image.backup().begun >= point.number);
        if timeout(ANSWER_WAIT, informed).await.is_err() {
            return Err(cannot("its metadata is behind"));
        }
        let has_identity = self.bucket.identity() == self.parts.cluster.image().bucket();
        if !has_identity || *self.parts.standing.borrow() != Standing::Found {
            return Err(cannot("it does not find the cluster's bucket"));
        }
        Ok(())
    }

    fn has_repairs_due(&self) -> bool {
        let image = self.parts.cluster.image();
        let hosted = self.parts.hosted.load();
        let mut led = hosted.iter().filter(|it| it.shared.role().is_serving());
        led.any(|here| self.repair_due(&image, here).is_some())
    }

    /// What the bucket lacks of the captured partitions.
    fn flaws_of(&self, session: &Session) -> Vec<String> {
        let image = self.parts.cluster.image();
        let captures = session.captures.iter();
        let partitions =
            captures.filter(|(.., capture)| !matches!(capture.held, Captured::Groups(_)));
        let flaws = partitions.filter_map(|(here, ..)| self.flaw_of(&image, here));
        flaws.take(MOST_FLAWS).collect()
    }

    async fn pause(&self) -> Vec<Paused> {
        let (hosted, by) = (self.parts.hosted.load(), Instant::now() + QUIET_WAIT);
        let led = hosted.coordinators().map(|it| Arc::clone(&it.partition));
        let pause = async |coordinator: Arc<HostedPartition>| {
            let PartitionRole::Serving { term } = coordinator.shared.role() else {
                return None;
            };
            loop {
                let at = self.parts.coordination.now();
                let answer = ask(&coordinator, GroupsStep::Pause { at }, by + POLL * 100).await?;
                let coordinator::Response::Paused { since, is_quiet } = answer else {
                    return None;
                };
                if is_quiet || Instant::now() >= by {
                    return Some(Paused {
                        coordinator,
                        term,
                        since,
                        is_quiet,
                    });
                }
                sleep(POLL).await;
            }
        };
        all(led.map(pause).collect()).await
    }

    async fn capture_groups(&self, session: &mut Session) {
        let (image, by) = (&self.parts.cluster.image(), Instant::now() + ANSWER_WAIT);
        let capture = async |paused: Paused| {
            let (coordinator, term) = (paused.coordinator, paused.term);
            // An exact point would end the restore.
            if !self.lacking_offsets(image, &coordinator).is_empty() {
                return None;
            }
            let answer = ask(&coordinator, GroupsStep::Capture, by).await?;
            let coordinator::Response::Captured(snapshot) = answer else {
                return None;
            };
            let capture = capture_of(image, &coordinator, Captured::Groups(snapshot))?;
            Some((coordinator, term, capture))
        };
        session.captures = all(session.paused.iter().cloned().map(capture).collect()).await;
        let hosted = self.parts.hosted.load();
        let queues = hosted.iter().map(|it| (it.reader.id(), it.shared.queues()));
        session.queues = queues.filter(|(_, queues)| queues.count() > 0).collect();
    }

    async fn capture_partitions(&self, session: &mut Session, by_default: bool) {
        let (image, by) = (&self.parts.cluster.image(), Instant::now() + ANSWER_WAIT);
        let hosted = self.parts.hosted.load();
        let led = hosted.iter().filter(|it| it.shared.role().is_serving());
        let queues = &std::mem::take(&mut session.queues);
        let capture = async |here: Arc<HostedPartition>| {
            let earlier = queues.get(&here.reader.id()).cloned();
            let (term, held) = self.capture(&here, earlier, by_default, by).await?;
            let capture = capture_of(image, &here, held)?;
            Some((here, term, capture))
        };
        let captures = all(led.cloned().map(capture).collect()).await;
        session.captures.extend(captures);
    }

    async fn capture(
        &self,
        here: &HostedPartition,
        queues: Option<Arc<Queues>>,
        by_default: bool,
        by: Instant,
    ) -> Option<(Term, Captured)> {
        let config = here.shared.config();
        loop {
            let cleaned = here.reader.cleaned();
            let answer = here.execute(partition::Command::Capture, COMMAND_BYTES, by);
            let Ok(partition::Response::Captured(mut state)) = answer.await else {
                return None;
            };
            if let Some(earlier) = &queues {
                state.set_queues(earlier);
            }
            if !config.is_backed_up(by_default || here.topic.id == SCHEMAS_TOPIC_ID) {
                return Some((state.term, Captured::LeftOut(state)));
            }
            let (term, log) = (state.term, here.reader.pinned());
            // A later compaction may have removed a record for one that the capture lacks.
            if log.cleaned() == cleaned {
                let is_compacted =
                    config.cleanup.compact || !log.is_as_proposed(state.offsets().start);
                let stays_whole = is_compacted && !here.shared.needs_remote();
                let held = Captured::Records {
                    state,
                    log,
                    stays_whole,
                };
                return Some((term, held));
            }
        }
    }

    async fn write_captures(
        self: &Arc<Self>,
        point: PointId,
        previous: Option<PointId>,
        captures: Vec<Capture>,
    ) -> Result<Taken, ApiError> {
        let chunk_bytes = self.parts.config.remote.chunk_bytes;
        let last_old_point = self.parts.cluster.image().erasures().last_old_point();
        let written = self.bucket.work(Some(self.pace()), move |objects| {
            let writer = Writer::new(objects, point, chunk_bytes, rand::random())
                .without_packs_until(last_old_point);
            writer.write_all(captures, previous, |partition, reason| {
                let (topic, partition) = (partition.topic, partition.index);
                warn!(%topic, %partition, reason, "a log cannot be backed up");
            })
        });
        let (parts, groups) = written.await.map_err(cannot)?;
        Ok(Taken {
            group_ids: groups.into_iter().map(|group| group.0).collect(),
            parts,
            ..Taken::default()
        })
    }
}

impl Session {
    fn of(point: PointId) -> Self {
        Self {
            point,
            step: PointStep::Unspecified,
            stepped_at: Instant::now(),
            paused: Vec::new(),
            queues: HashMap::new(),
            captures: Vec::new(),
        }
    }

    /// Returns whether all have been quiet all the time.
    async fn resume(&mut self) -> bool {
        let (count, by) = (self.paused.len(), Instant::now() + ANSWER_WAIT);
        let resume = async |paused: Paused| {
            let since = paused.since;
            let answer = ask(&paused.coordinator, GroupsStep::Resume { since }, by).await?;
            let has_lasted = true;
            (answer == coordinator::Response::Resumed { has_lasted } && paused.is_quiet)
                .then_some(())
        };
        all(self.paused.drain(..).map(resume).collect()).await.len() == count
    }

    /// Keeps the captures of those that still lead in the same term. No other leader can have
    /// committed anything before them.
    async fn confirm(&mut self) {
        let by = Instant::now() + ANSWER_WAIT;
        let confirm = async |(here, term, capture): (Arc<HostedPartition>, Term, Capture)| {
            here.shards.confirm_leadership(here.group, by).await.ok()?;
            (here.shared.role() == PartitionRole::Serving { term }).then_some((here, term, capture))
        };
        self.captures = all(self.captures.drain(..).map(confirm).collect()).await;
    }
}

fn capture_of(image: &ClusterImage, here: &HostedPartition, held: Captured) -> Option<Capture> {
    let placed = image.partition(here.topic.id, here.index)?;
    let suspect = image.backup().suspects.get(&here.group).map(|it| it.since);
    let erased = image.erasures().last_old_point_of(here.topic.id);
    Some(Capture {
        partition: here.id(),
        group: here.group,
        epoch: placed.epoch,
        suspect_until: suspect.max(erased),
        held,
    })
}

async fn ask(
    coordinator: &HostedPartition,
    step: GroupsStep,
    by: Instant,
) -> Option<coordinator::Response> {
    let command = coordinator::Command::Point(step);
    coordinator.execute(command, COMMAND_BYTES, by).await.ok()
}

/// The outcomes of those that succeed.
async fn all<T>(work: Vec<impl Future<Output = Option<T>>>) -> Vec<T> {
    let outcomes = stream::iter(work).buffer_unordered(AT_ONCE);
    outcomes
        .collect::<Vec<_>>()
        .await
        .into_iter()
        .flatten()
        .collect()
}

fn cannot(why: impl ToString) -> ApiError {
    ApiError::new(Reason::BrokerNotAvailable, why.to_string())
}
