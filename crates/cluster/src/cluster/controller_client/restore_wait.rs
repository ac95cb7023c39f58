//! Keeps a new cluster empty while its bucket holds a backup that it may be about to restore.
//!
//! The clients of a lost cluster keep running, and reach its replacement before the operator does.
//! An empty cluster would tell a group that it has no offsets, and give out producer ids and schema
//! ids that have a meaning in the backup. All of that begins with one of three commands to the
//! controller, so those are refused here.

use std::time::Duration;

use highwater_controller::{Command, SCHEMAS_TOPIC_ID};
use highwater_proto::{ApiError, Reason};
use uuid::Uuid;

use super::ControllerClient;

/// How long a command waits for the first listing of the bucket.
const LISTING_WAIT: Duration = Duration::from_secs(3);
/// The retry delay that is suggested to clients.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// What a broker of an unused cluster has found in its bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FoundBackup {
    /// The first listing has not ended.
    Pending,
    /// The bucket cannot be listed.
    Unknown,
    /// No other cluster has a backup there, or the broker has no bucket.
    None,
    /// The backup of this cluster, and perhaps those of others.
    Of(Uuid),
}

impl ControllerClient {
    /// Records the result of a listing of the bucket.
    pub fn set_found_backup(&self, found: FoundBackup) {
        self.found_backup.send_replace(found);
    }

    /// Waits until a listing has found a backup, which may never happen.
    pub async fn until_backup_is_found(&self) {
        let mut listings = self.found_backup.subscribe();
        let listed = listings.wait_for(|found| matches!(found, FoundBackup::Of(_)));
        drop(listed.await);
    }

    /// Says that the cluster waits for a restore and how to end the wait, if it does.
    pub fn restore_wait_message(&self) -> Option<String> {
        let FoundBackup::Of(cluster) = *self.found_backup.borrow() else {
            return None;
        };
        self.may_wait_for_restore().then(|| {
            format!(
                "this cluster is new and its bucket holds the backup of cluster {cluster}, so it \
                 accepts no topics, groups, producers or schemas. To restore the backup, run \
                 highwater remote restore. To start empty instead, run highwater cluster config \
                 set remote.wait_for_restore=false"
            )
        })
    }

    fn may_wait_for_restore(&self) -> bool {
        if !self.cluster.image().is_unused() {
            return false;
        }
        let remote = &self.config().remote;
        remote.wait_for_restore && !remote.url.is_empty()
    }

    /// Refuses a command that would put the cluster into use before its restore.
    pub(super) async fn check_restore_wait(&self, command: &Command) -> Result<(), ApiError> {
        // Consumers, producers and serializers get an error that they retry.
        let reason = match command {
            Command::CreateCoordinators { .. } | Command::GrantProducerIds { .. } => {
                Reason::CoordinatorNotAvailable
            }
            Command::CreateTopic(create) if create.topic_id == SCHEMAS_TOPIC_ID => {
                Reason::LeaderNotAvailable
            }
            Command::CreateTopic(_) => Reason::PolicyViolation,
            _ => return Ok(()),
        };
        if !self.may_wait_for_restore() {
            return Ok(());
        }
        let mut listings = self.found_backup.subscribe();
        let listed = listings.wait_for(|found| *found != FoundBackup::Pending);
        drop(tokio::time::timeout(LISTING_WAIT, listed).await);
        if *listings.borrow() == FoundBackup::None {
            return Ok(());
        }
        // The wait may just have been ended through another broker.
        self.catch_up().await;
        let is_new_topic = reason == Reason::PolicyViolation;
        match self.restore_wait_message() {
            Some(message) if is_new_topic => Err(ApiError::new(reason, message)),
            Some(message) => Err(ApiError::new(reason, message).retry_after(RETRY_DELAY)),
            // An outage of the bucket must not keep an operator from setting up a new cluster.
            None if is_new_topic || !self.may_wait_for_restore() => Ok(()),
            None => {
                let message = "this cluster is new and cannot list its bucket, which may hold a \
                               backup to restore: see highwater cluster health. To start empty, \
                               create a topic";
                Err(ApiError::new(reason, message).retry_after(RETRY_DELAY))
            }
        }
    }
}
