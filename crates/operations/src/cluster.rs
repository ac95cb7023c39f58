//! The cluster as clients see it: topic placement and broker health.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_cluster::api_error;
use highwater_cluster::peer::Peers;
use highwater_cluster::{ControllerClient, Partitions, StopCheck};
use highwater_config::Config;
use highwater_consensus::Shards;
use highwater_controller::ClusterImage;
use highwater_machines::GroupMachine;
use highwater_net::access::{Caller, Permission, Resource};
use highwater_net::budget::Budget;
use highwater_net::clients::Clients;
use highwater_net::health::{Health, HealthFinding, HealthState, finding};
use highwater_net::recent_log::RecentLog;
use highwater_proto::description::{BrokerStatus, ClusterDescription, MissingBroker};
use highwater_proto::{ApiError, BrokerId, FindingReason, Reason, boxed};
use highwater_storage::SlowLog;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::info;

use super::findings::describe_finding;
use super::limits::within;
use super::metadata::{ClusterMetadata, with_sources};
use super::{crash_loop, disk_stalled, partition_findings};

/// Leader changes within this time of the last look are sent together: after a start or a failure
/// thousands of partitions hold elections at once, and each answer lists all of them.
const GATHER: Duration = Duration::from_millis(50);
/// When a client asks again for a watch that was refused. It works without one meanwhile.
const WATCH_RETRY: Duration = Duration::from_secs(30);

/// Describes the cluster.
#[derive(Clone)]
pub struct Cluster {
    pub config: Arc<Config>,
    pub budget: Budget,
    pub clients: Clients,
    pub controller: ControllerClient,
    pub health: Arc<Health>,
    pub partitions: Partitions,
    pub peers: Peers,
    pub shards: Shards<GroupMachine>,
    pub reconciled: watch::Receiver<Arc<ClusterImage>>,
    pub watches: Arc<Semaphore>,
    pub stop: CancellationToken,
}

impl Cluster {
    /// The cluster with the named topics, or with all. A `linearizable` read includes every change
    /// acknowledged before the call.
    ///
    /// # Errors `LIMIT_EXCEEDED`; those of the controller if it is asked.
    #[boxed]
    pub async fn metadata(
        &self,
        caller: &Caller,
        names: &[String],
        linearizable: bool,
    ) -> Result<ClusterMetadata, ApiError> {
        self.check_names(names)?;
        if linearizable {
            self.controller.newest_image(caller.deadline()).await?;
        }
        Ok(with_sources(&self.partitions, |sources| {
            sources.metadata(caller, names)
        }))
    }

    /// Watches the same metadata for changes.
    ///
    /// # Errors `LIMIT_EXCEEDED`, `THROTTLED` if the limit of watches is reached.
    pub fn watch(&self, caller: Caller, names: Vec<String>) -> Result<MetadataWatch, ApiError> {
        self.check_names(&names)?;
        let place = Arc::clone(&self.watches).try_acquire_owned().map_err(|_| {
            ApiError::new(
                Reason::Throttled,
                "the broker has reached its limit of metadata watches (admin.max_watches): try \
                 again later",
            )
            .with("limit", "admin.max_watches")
            .retry_after(WATCH_RETRY)
        })?;
        Ok(MetadataWatch {
            partitions: self.partitions.clone(),
            reconciled: self.reconciled.clone(),
            stop: self.stop.clone(),
            caller,
            names,
            sent: None,
            _place: place,
        })
    }

    /// The state of the cluster and of this broker.
    ///
    /// # Errors
    /// The caller lacks permission.
    pub fn describe(&self, caller: &Caller) -> Result<BrokerStatus, ApiError> {
        caller.may(Permission::Describe, Resource::Cluster)?;
        let mut findings = self.health.findings();
        let patience = Duration::from_millis(self.config.cluster.stall_timeout_ms.into());
        findings.extend(disk_stalled(self.shards.sync_age(), patience));
        let redundancy = self.partitions.redundancy();
        let now = self.peers.clock().unchecked();
        findings.extend(partition_findings(&self.partitions, &redundancy, now.0));
        findings.extend(self.seeds_gone());
        if self.partitions.controller() == Some(self.partitions.me()) {
            findings.extend(crash_loop(&self.controller.absence()));
        }
        if let Err(error) = caller.authorizer().check_rule_age() {
            findings.push(finding(
                HealthState::Critical,
                FindingReason::RulesOld,
                error.message,
            ));
        }
        let hosted = self.partitions.hosted.load();
        let log_bytes = hosted.iter().map(|here| here.log.size().bytes).sum();
        let missing = self
            .peers
            .missing()
            .into_iter()
            .map(|missing| MissingBroker {
                id: missing.broker.0,
                unheard_for: Duration::from_millis(missing.unheard_ms),
                cause: missing.cause,
            });
        let budget = &self.budget;
        Ok(BrokerStatus {
            id: self.partitions.me().0,
            log_bytes,
            free_bytes: self.health.free_bytes(),
            request_memory_bytes: budget.total_bytes().saturating_sub(budget.free_bytes()),
            request_memory_limit_bytes: budget.total_bytes(),
            missing: missing.collect(),
            cluster: self.describe_cluster(caller, findings),
        })
    }

    fn describe_cluster(
        &self,
        caller: &Caller,
        findings: Vec<HealthFinding>,
    ) -> ClusterDescription {
        let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        let voters = self.partitions.cluster.voters();
        with_sources(&self.partitions, |sources| {
            let image = sources.image;
            let brokers = sources.brokers(caller.listener());
            ClusterDescription {
                id: image.cluster_id(),
                brokers: brokers.into_iter().map(Into::into).collect(),
                controller: sources.controller().map(u32::from),
                controller_voters: voters.iter().map(|voter| voter.broker.0).collect(),
                topic_count: count(image.client_topics().count()),
                partition_count: count(image.client_partition_count()),
                version: env!("CARGO_PKG_VERSION").to_owned(),
                feature_level: image.feature_level(),
                is_balancing: self.controller.is_balancing(),
                findings: findings.into_iter().map(describe_finding).collect(),
            }
        })
    }

    /// The finding that this broker would not find the others again after the loss of its disk.
    fn seeds_gone(&self) -> Option<HealthFinding> {
        let (image, me) = (self.partitions.cluster.image(), self.partitions.me());
        let seeds = self.config.cluster.seeds().into_iter();
        let others = Vec::from_iter(seeds.map(|seed| seed.broker).filter(|id| *id != me));
        let are_gone = others.iter().all(|id| image.broker(*id).is_none())
            && image.retired().any(|(_, id)| others.contains(&id));
        let message = "cluster.seeds names no other broker that is still in the cluster, so with \
                       an empty disk this one would not find it. Put members there";
        let reason = FindingReason::SeedsGone;
        (are_gone && image.brokers().len() > 1)
            .then(|| finding(HealthState::Warning, reason, message.to_owned()))
    }

    /// Whether these brokers may stop together now.
    ///
    /// # Errors
    /// The caller lacks permission; `INVALID_REQUEST` unless they are brokers of the cluster.
    #[boxed]
    pub async fn check_stop(
        &self,
        caller: &Caller,
        brokers: &BTreeSet<BrokerId>,
    ) -> Result<StopCheck, ApiError> {
        caller.may(Permission::Describe, Resource::Cluster)?;
        self.controller.catch_up().await;
        let image = self.partitions.cluster.image();
        let problem = match brokers.iter().find(|id| image.broker(**id).is_none()) {
            Some(id) => format!("the cluster has no broker {id}"),
            None if brokers.is_empty() => "the request names no broker".to_owned(),
            None => return Ok(self.partitions.check_stop(brokers, &self.peers).await),
        };
        Err(ApiError::new(Reason::InvalidRequest, problem))
    }

    /// The clients that are connected to this broker.
    ///
    /// # Errors
    /// The caller lacks permission.
    pub fn clients(&self, caller: &Caller) -> Result<&Clients, ApiError> {
        caller.may(Permission::Describe, Resource::Cluster)?;
        Ok(&self.clients)
    }

    /// The operations of this broker that were slow.
    ///
    /// # Errors
    /// The caller lacks permission.
    pub fn slow_log(&self, caller: &Caller) -> Result<&SlowLog, ApiError> {
        caller.may(Permission::Describe, Resource::Cluster)?;
        Ok(self.health.store().slow_log())
    }

    /// The last lines of this broker's log. They name users, topics and groups, so they are only
    /// for those who could give themselves any right.
    ///
    /// # Errors
    /// The caller lacks permission.
    pub fn recent_log(&self, caller: &Caller) -> Result<Vec<String>, ApiError> {
        caller.may(Permission::Alter, Resource::Cluster)?;
        caller.change("log_read", |event| event).routine().end(None);
        Ok(RecentLog::lines())
    }

    /// Trusts the clock of this broker although it was in doubt. Returns its time in milliseconds
    /// since the Unix epoch.
    ///
    /// # Errors `POLICY_VIOLATION` if the other brokers' clocks disagree.
    pub fn trust_clock(&self, caller: &Caller) -> Result<i64, ApiError> {
        caller.may(Permission::Alter, Resource::Cluster)?;
        let now = self.peers.clock().trust().ok_or_else(|| {
            let message = "the other brokers' clocks disagree with this one: correct the wrong \
                           clock, and this one is trusted automatically";
            ApiError::new(Reason::PolicyViolation, message)
        })?;
        caller.change("clock_trusted", |event| event).end(None);
        info!(time_ms = now.0, "an operator declared the clock trusted");
        Ok(now.0)
    }

    fn check_names(&self, names: &[String]) -> Result<(), ApiError> {
        let most = self.config.admin.max_names;
        within(names.len(), "topics", "admin.max_names", most)
    }
}

/// A client's watch of the metadata.
pub struct MetadataWatch {
    partitions: Partitions,
    reconciled: watch::Receiver<Arc<ClusterImage>>,
    stop: CancellationToken,
    caller: Caller,
    names: Vec<String>,
    sent: Option<ClusterMetadata>,
    _place: OwnedSemaphorePermit,
}

impl MetadataWatch {
    /// The metadata, once it differs from the last response.
    ///
    /// # Errors
    /// `SHUTTING_DOWN` when the broker stops.
    #[boxed]
    pub async fn next(&mut self) -> Result<ClusterMetadata, ApiError> {
        // Subscribe before reading, so that no change is missed.
        let mut reconciled = self.reconciled.clone();
        let mut role = self.partitions.cluster.watch_role();
        let mut leaderships = self.partitions.hosted.leaderships().watch();
        let mut up = self.partitions.leaders.up.clone();
        loop {
            reconciled.mark_unchanged();
            role.mark_unchanged();
            leaderships.mark_unchanged();
            up.mark_unchanged();
            let now = with_sources(&self.partitions, |sources| {
                sources.metadata(&self.caller, &self.names)
            });
            if self.sent.as_ref().is_none_or(|sent| concerns(sent, &now)) {
                self.sent = Some(now.clone());
                return Ok(now);
            }
            let stop = self.stop.clone();
            // Changes by operators are looked at at once, and so is the first leader change.
            // Further leader changes are batched, also those of topics that are not watched.
            let gathered_at = Instant::now() + GATHER;
            let changed = async {
                tokio::select! {
                    changed = reconciled.changed() => changed.is_ok(),
                    changed = role.changed() => changed.is_ok(),
                    changed = leaderships.changed() => {
                        tokio::time::sleep_until(gathered_at).await;
                        changed.is_ok()
                    }
                    changed = up.changed() => changed.is_ok(),
                }
            };
            let alive = tokio::select! {
                alive = changed => alive,
                () = stop.cancelled() => false,
            };
            if !alive {
                return Err(api_error::shutting_down());
            }
        }
    }
}

/// Whether a watcher that was sent `sent` needs `now`. A new version alone, caused by topics that
/// it does not watch, does not count.
fn concerns(sent: &ClusterMetadata, now: &ClusterMetadata) -> bool {
    (&sent.cluster_id, &sent.brokers, &sent.topics) != (&now.cluster_id, &now.brokers, &now.topics)
        || sent.controller != now.controller
        || sent.unauthorized_topics != now.unauthorized_topics
}

#[cfg(test)]
mod tests {
    use highwater_proto::TopicId;

    use super::*;
    use crate::metadata::TopicMetadata;

    #[test]
    fn a_change_of_other_topics_does_not_concern() {
        let sent = ClusterMetadata {
            cluster_id: None,
            brokers: Vec::new(),
            controller: None,
            topics: Vec::new(),
            unauthorized_topics: Vec::new(),
            version: 1,
            image_version: 1,
        };
        let mut now = ClusterMetadata {
            version: 2,
            ..sent.clone()
        };
        assert!(!concerns(&sent, &now));
        now.topics.push(TopicMetadata {
            name: "t".to_owned(),
            id: TopicId::default(),
            partitions: Vec::new(),
            max_message_bytes: 1,
        });
        assert!(concerns(&sent, &now));
    }
}
