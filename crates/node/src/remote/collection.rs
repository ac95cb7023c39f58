//! The active controller's broker runs the collector, and reports the lost objects that it finds.

use std::sync::Arc;
use std::time::Duration;

use highwater_backup::collector::{self, Absent, Outcome};
use highwater_backup::{Error, Objects};
use highwater_controller::backup::{BackupCommand, Damage};
use highwater_controller::{ClusterImage, Feature};
use highwater_storage::mutex::lock;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

use super::Jobs;
use super::director::LOOKS_AFTER_FAILURE;
use super::erased_backups::{ScanPositions, ready_rounds};

/// A pass that has failed also waits so many times as long as it took: it may take many requests.
const REST_FACTOR: u32 = 100;
/// A pass gives a copy of the cluster so many intervals between points to show itself.
const GRACE_INTERVALS: u64 = 3;

/// When the next pass is due.
enum Next {
    AtOnce,
    Soon,
    AfterInterval,
}

impl Jobs {
    /// Begins after the first point, which tells this cluster's points from those of a copy.
    pub(super) async fn collect(self: &Arc<Self>, mut has_point: watch::Receiver<bool>) {
        let parts = &self.parts;
        let interval = Duration::from_millis(parts.config.remote.collect_interval_ms);
        let grace = Duration::from_millis(parts.config.remote.point_interval_ms * GRACE_INTERVALS);
        let grace = grace.min(interval);
        tokio::select! {
            () = async { drop(has_point.wait_for(|it| *it).await) } => {}
            () = self.until_pruned_without_point() => {}
        }
        let mut images = parts.cluster.watch();
        let mut positions = ScanPositions::new();
        loop {
            let began = Instant::now();
            let image = parts.controller.read_barrier().await.ok();
            let known = image.clone().unwrap_or_else(|| parts.cluster.image());
            let prunings = known.backup().prunings;
            let erasures = ready_rounds(&known);
            let next = match image.filter(|image| self.may_write(image)) {
                Some(image) => self.collect_once(image, grace, &mut positions).await,
                None => Next::Soon,
            };
            let took = began.elapsed();
            let worked = took.checked_sub(grace).unwrap_or(took);
            let soon = (parts.period() * LOOKS_AFTER_FAILURE).max(worked * REST_FACTOR);
            let pause = match next {
                Next::AtOnce => Duration::ZERO,
                Next::Soon => interval.min(soon),
                Next::AfterInterval => interval,
            };
            let has_news = |now: &Arc<ClusterImage>| {
                now.backup().prunings != prunings || !ready_rounds(now).is_subset(&erasures)
            };
            drop(timeout(pause, images.wait_for(has_news)).await);
        }
    }

    async fn collect_once(
        &self,
        image: Arc<ClusterImage>,
        grace: Duration,
        positions: &mut ScanPositions,
    ) -> Next {
        self.note_for_erasures("garbage collection is deleting the old objects");
        let outcome = self.pass(Arc::clone(&image), grace).await;
        let is_whole = matches!(&outcome, Ok(Outcome::Done(done)) if !done.has_more);
        if !matches!(outcome, Ok(Outcome::Done(_))) {
            self.note_for_erasures(
                "garbage collection cannot finish: see highwater cluster health",
            );
        }
        let next = self.conclude_pass(outcome).await;
        if is_whole && !self.complete_erasures(&image, positions).await {
            return Next::Soon;
        }
        next
    }

    /// A full bucket takes no point. One that has failed has at least told the controller of this
    /// broker's tenure.
    async fn until_pruned_without_point(&self) {
        let before = self.parts.cluster.image().backup().prunings;
        loop {
            sleep(self.parts.period()).await;
            let image = self.parts.cluster.image();
            let backup = image.backup();
            let is_pruned = backup.prunings != before || !backup.pruned_topics.is_empty();
            if is_pruned && lock(&self.notes).as_ref().is_some_and(|it| it.failures > 0) {
                return;
            }
        }
    }

    async fn pass(&self, image: Arc<ClusterImage>, grace: Duration) -> Result<Outcome, Error> {
        // The wait also ends when this future is dropped.
        let (_running, abandoned) = std::sync::mpsc::channel::<()>();
        let wait = move || {
            _ = abandoned.recv_timeout(grace);
        };
        let (ask, mut asked) = mpsc::channel(1);
        let is_held = move || {
            let (answer, answered) = oneshot::channel();
            ask.blocking_send(answer).is_err() || answered.blocking_recv().unwrap_or(true)
        };
        let own = image.cluster_id().unwrap_or_default();
        let pass =
            move |it: &dyn Objects| collector::collect(it, own, image.backup(), wait, is_held);
        let answering = async {
            while let Some(answer) = asked.recv().await {
                let now = self.parts.controller.read_barrier().await;
                _ = answer.send(!now.is_ok_and(|now| now.backup().hold.is_none()));
            }
        };
        tokio::join!(self.bucket.work(None, pass), answering).0
    }

    async fn conclude_pass(&self, outcome: Result<Outcome, Error>) -> Next {
        let mut is_news = false;
        self.note(|notes| {
            is_news = !matches!(notes.stuck, Some(Error::Lost { .. }));
            notes.stuck = outcome.as_ref().err().cloned();
        });
        let done = match outcome {
            Ok(Outcome::Done(done)) => done,
            Ok(Outcome::Held) => return Next::Soon,
            Ok(Outcome::Shared(sharing)) => {
                self.note(|notes| notes.sharing = sharing);
                return Next::Soon;
            }
            Err(error) => {
                warn!(%error, "garbage collection cannot finish");
                // Until that point is dropped, no pass gets far enough to miss other objects.
                if is_news && matches!(error, Error::Lost { .. }) {
                    self.parts.report_wide_loss(&error.to_string()).await;
                }
                return Next::Soon;
            }
        };
        if done.deleted > 0 {
            info!(
                objects = done.deleted,
                bytes = done.deleted_bytes,
                "objects that no restore point needs were deleted from the bucket"
            );
        }
        self.parts.metrics.unnamed.set(done.unnamed.cast_signed());
        let is_settled = done.absent.count == 0 || self.report_absent(&done.absent).await;
        let unreported = if is_settled {
            Absent::default()
        } else {
            done.absent
        };
        self.note(|notes| notes.absent = unreported);
        if done.has_more {
            Next::AtOnce
        } else if is_settled {
            Next::AfterInterval
        } else {
            Next::Soon
        }
    }

    /// Returns whether the controller knows of the loss.
    async fn report_absent(&self, absent: &Absent) -> bool {
        let image = self.parts.cluster.image();
        if !image.has_feature(Feature::SafeDefaults) {
            return false;
        }
        let backup = image.backup();
        let is_news =
            |number: &u64| backup.point(*number).is_some() && !backup.damaged.contains(number);
        let points: Vec<_> = absent.points.iter().copied().filter(is_news).collect();
        if points.is_empty() && absent.groups.is_empty() {
            return true;
        }
        warn!(
            objects = absent.count,
            example = absent.example,
            "the bucket has lost objects"
        );
        let damage = Damage {
            points,
            groups: absent.groups.clone(),
            reads: false,
        };
        let command = BackupCommand::ReportDamage(damage);
        self.parts.controller.ask(command.into()).await.is_ok()
    }
}
