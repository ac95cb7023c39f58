//! Gives the commands that choose brokers for replicas the disks to choose by.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use highwater_controller::backup::BackupCommand;
use highwater_controller::{Absence, ClusterImage, Command, Disks};
use highwater_proto::{ApiError, BrokerId, CollectTree as _};
use highwater_storage::mutex::lock;
use tokio::time::{Instant, timeout};
use tracing::warn;

use super::{ControllerClient, ControllerLocation, DiskSurvey};

/// How long one survey serves clients' requests: it visits every replica, and they may be many.
const SURVEY_LIFE: Duration = Duration::from_secs(5);
/// How long such a request waits for a survey before it goes on with the one before.
const SURVEY_WAIT: Duration = Duration::from_secs(1);

/// The last survey for a client's request.
#[derive(Default)]
pub(super) struct LastSurvey(Mutex<Surveyed>);

#[derive(Default)]
struct Surveyed {
    /// When the last one began, and which brokers were up.
    asked: Option<(Instant, BTreeSet<BrokerId>)>,
    /// Of the last one that was answered.
    disks: Arc<Disks>,
}

impl LastSurvey {
    /// Whether the caller is to make the next one.
    fn claim_next(&self, up: BTreeSet<BrokerId>) -> bool {
        let asked = &mut lock(&self.0).asked;
        let is_due =
            (asked.as_ref()).is_none_or(|(at, then)| at.elapsed() >= SURVEY_LIFE || *then != up);
        if is_due {
            *asked = Some((Instant::now(), up));
        }
        is_due
    }
}

impl ControllerClient {
    /// What asks the brokers for their disks.
    pub fn survey(&self) -> &DiskSurvey {
        &self.survey
    }

    /// The disks for a client's command, if it leaves the choice of brokers to this controller.
    pub(super) async fn disks_for(&self, command: &Command) -> Option<Arc<Disks>> {
        let chooses = matches!(
            command,
            Command::CreateTopic(_)
                | Command::AddPartitions(_)
                | Command::CreateCoordinators { .. }
                | Command::SetReplicationFactor(_)
                | Command::Backup(BackupCommand::RestoreTopic(_))
        );
        if !chooses || !matches!(self.place(), ControllerLocation::Here) {
            return None;
        }
        let (image, absence) = (self.cluster.image(), self.absence());
        let brokers: BTreeSet<_> = image.brokers().map(|broker| broker.id).collect_tree();
        if brokers.len() > 1
            && self.last_survey.claim_next(&brokers - &absence.down)
            && let Ok(Ok(disks)) = timeout(SURVEY_WAIT, self.disks(&image, &absence)).await
        {
            lock(&self.last_survey.0).disks = Arc::new(disks);
        }
        Some(Arc::clone(&lock(&self.last_survey.0).disks))
    }

    /// [`Command::ContinueMoves`] with what this broker knows. No replica goes to another broker
    /// unless all that are up have just described their disks.
    pub async fn continuation(&self) -> Command {
        let (image, asked) = (self.cluster.image(), self.absence());
        let mut disks = None;
        if image.may_relocate(&asked) {
            match self.disks(&image, &asked).await {
                Ok(surveyed) => disks = Some(surveyed),
                Err(error) => {
                    warn!(%error, "no replica can leave its broker now; it is tried again");
                }
            }
        }
        // A broker that has come up or joined meanwhile was not asked, and would have room for
        // anything.
        let (newest, absence) = (self.cluster.image(), self.absence());
        let is_known = newest.brokers().all(|it| image.broker(it.id).is_some());
        let disks = disks.filter(|_| is_known && asked == absence);
        let disks = disks.unwrap_or_else(|| without_room(&newest));
        let Absence { down: avoid, dead } = absence;
        Command::ContinueMoves { avoid, dead }.within(disks.into())
    }

    async fn disks(&self, image: &ClusterImage, absence: &Absence) -> Result<Disks, ApiError> {
        let percent = self.config().cluster.balance_disk_percent;
        self.survey.survey(image, absence, percent).await
    }
}

/// Disks on which replicas are only rebuilt where they are.
fn without_room(image: &ClusterImage) -> Disks {
    let mut disks = Disks::default();
    for broker in image.brokers() {
        disks.add(broker.id, 0, [], 0);
    }
    disks
}
