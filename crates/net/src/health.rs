//! Readiness and health findings.

mod certificate;
mod first_found;
mod log_finding;
mod range_finding;
mod repair;
mod secret_files;

use std::collections::BTreeMap;
use std::ops::RangeBounds;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use highwater_consensus::now_ms;
use highwater_proto::{FindingReason, SortIndirect as _};
use highwater_storage::mutex::lock;
use highwater_storage::{LogId, Store};
pub use log_finding::{Help, LogFinding, Trouble};
pub use range_finding::{Prospect, RangeFinding};
pub use repair::repair_command;
pub use secret_files::{SecretFiles, close_if_empty};

use self::first_found::FirstFound;
use crate::tls::Tls;

/// Shorter waits are the normal back-pressure on producers that are faster than the disk.
const LONG_WAIT_FOR_CHECKPOINT: Duration = Duration::from_secs(3);

/// Whether the broker serves clients. Clones share the state, which starts as not ready.
#[derive(Clone, Debug, Default)]
pub struct Readiness(Arc<Ready>);

#[derive(Debug, Default)]
struct Ready {
    is_ready: AtomicBool,
    /// The reason why startup is waiting, if it is.
    waits: Mutex<Option<String>>,
}

impl Readiness {
    pub fn is_ready(&self) -> bool {
        self.0.is_ready.load(Ordering::Relaxed)
    }

    pub fn set(&self, ready: bool) {
        self.0.is_ready.store(ready, Ordering::Relaxed);
    }

    /// Notes what the start does or waits for, as a sentence that begins with "it".
    pub fn waits(&self, what: impl Into<String>) {
        *lock(&self.0.waits) = Some(what.into());
    }

    /// What the start does or waits for.
    pub fn why_not(&self) -> String {
        let waits = lock(&self.0.waits).clone();
        waits.unwrap_or_else(|| "it reads its data directory".to_owned())
    }
}

/// The broker's health: the current storage state, plus findings from startup and reconciliation.
#[derive(Debug)]
pub struct Health {
    store: Arc<Store>,
    data_dir: String,
    /// Findings from startup, kept until the next restart.
    found: Vec<HealthFinding>,
    /// Logs found damaged at start, and how. Those deleted or resumed since are not here.
    found_damaged: Mutex<BTreeMap<LogId, String>>,
    /// The repair status of failed replicas, as of the last check.
    failed_replicas: Mutex<BTreeMap<LogId, HealthFinding>>,
    /// Findings about replicas that run with damaged ranges, as of the last check.
    damaged_ranges: Mutex<BTreeMap<LogId, HealthFinding>>,
    /// Findings about unclean recoveries and the controller replica, as of the last check.
    told: Mutex<Vec<HealthFinding>>,
    /// Set once the cluster has removed this broker.
    removed: Mutex<Option<HealthFinding>>,
    /// Brokers of other clusters that were seen, as of the last check.
    strangers: Mutex<Vec<HealthFinding>>,
    /// The clock finding, as of the last check.
    clock: Mutex<Option<HealthFinding>>,
    /// Set for a while after a coordinator has evicted offsets.
    offsets_evicted: Mutex<Option<HealthFinding>>,
    /// Set while `upkeep.retention` is off.
    retention_off: Mutex<Option<HealthFinding>>,
    /// Findings about object storage, as of the last check.
    remote: Mutex<Vec<HealthFinding>>,
    /// Set if the token keys cannot be read.
    token_keys: Mutex<Option<HealthFinding>>,
    /// Set if another broker authenticates clients differently.
    auth_differs: Mutex<Option<HealthFinding>>,
    /// Replicas that the cluster does not know, as of the last reconciliation.
    unknown_replicas: Mutex<BTreeMap<LogId, String>>,
    /// Replicas that could not be started, and why, as of the last reconciliation.
    failed_starts: Mutex<Vec<String>>,
    /// When each disk or log problem was first detected.
    first_found: Mutex<FirstFound>,
    /// This broker's certificate, if it has one.
    tls: OnceLock<Tls>,
    /// Secrets that other users can read, as of the last check.
    secret_files: Mutex<Vec<HealthFinding>>,
}

impl Health {
    /// `found` holds the findings from opening `store` in `data_dir`, and `damaged` the logs that
    /// were damaged then.
    pub fn new(
        store: Arc<Store>,
        data_dir: String,
        found: Vec<HealthFinding>,
        damaged: BTreeMap<LogId, String>,
    ) -> Self {
        Self {
            store,
            data_dir,
            found,
            found_damaged: Mutex::new(damaged),
            failed_replicas: Mutex::default(),
            damaged_ranges: Mutex::default(),
            told: Mutex::default(),
            removed: Mutex::default(),
            strangers: Mutex::default(),
            clock: Mutex::default(),
            offsets_evicted: Mutex::default(),
            retention_off: Mutex::default(),
            remote: Mutex::default(),
            token_keys: Mutex::default(),
            auth_differs: Mutex::default(),
            unknown_replicas: Mutex::default(),
            failed_starts: Mutex::default(),
            first_found: Mutex::default(),
            tls: OnceLock::new(),
            secret_files: Mutex::default(),
        }
    }

    /// Starts monitoring the certificate in use. Only the first call has an effect.
    pub fn watch_certificate(&self, tls: Tls) {
        // There is one for the life of the broker.
        drop(self.tls.set(tls));
    }

    /// The repair command that accepts the data directory's losses.
    pub fn repair_command(&self) -> String {
        repair_command(&self.data_dir)
    }

    /// Replaces the replicas that are here and that the cluster does not know.
    pub fn set_unknown_replicas(&self, replicas: BTreeMap<LogId, String>) {
        *lock(&self.unknown_replicas) = replicas;
    }

    /// Replaces the findings about failed replicas. They override the storage findings for the same
    /// logs.
    pub fn set_failed_replicas(&self, findings: BTreeMap<LogId, HealthFinding>) {
        *lock(&self.failed_replicas) = findings;
    }

    /// Replaces the findings about replicas that run with damaged ranges.
    pub fn set_damaged_ranges(&self, findings: BTreeMap<LogId, HealthFinding>) {
        *lock(&self.damaged_ranges) = findings;
    }

    /// Replaces the findings about unclean recoveries and the controller replica.
    pub fn set_told(&self, findings: Vec<HealthFinding>) {
        *lock(&self.told) = findings;
    }

    /// The cluster has removed this broker, or taken another process for it.
    pub fn set_removed(&self, finding: HealthFinding) {
        *lock(&self.removed) = Some(finding);
    }

    /// Replaces the findings about brokers of other clusters.
    pub fn set_strangers(&self, findings: Vec<HealthFinding>) {
        *lock(&self.strangers) = findings;
    }

    /// Replaces the clock finding.
    pub fn set_clock(&self, finding: Option<HealthFinding>) {
        *lock(&self.clock) = finding;
    }

    /// Replaces the finding about evicted offsets.
    pub fn set_offsets_evicted(&self, finding: Option<HealthFinding>) {
        *lock(&self.offsets_evicted) = finding;
    }

    /// Replaces the finding that retention is off.
    pub fn set_retention_off(&self, finding: Option<HealthFinding>) {
        *lock(&self.retention_off) = finding;
    }

    /// Replaces the findings about object storage.
    pub fn set_remote(&self, findings: Vec<HealthFinding>) {
        *lock(&self.remote) = findings;
    }

    /// Replaces the finding about token keys.
    pub(crate) fn set_token_keys(&self, finding: Option<HealthFinding>) {
        *lock(&self.token_keys) = finding;
    }

    /// Replaces the finding that another broker authenticates differently.
    pub fn set_auth_differs(&self, finding: Option<HealthFinding>) {
        *lock(&self.auth_differs) = finding;
    }

    /// A log was deleted: nothing is wrong with it any more.
    pub fn log_deleted(&self, log: LogId) {
        lock(&self.found_damaged).remove(&log);
    }

    /// A replica runs although its log was found damaged at the start.
    pub fn log_resumed(&self, log: LogId) {
        lock(&self.found_damaged).remove(&log);
    }

    /// Logs that are here and damaged, and how.
    pub fn damaged_logs(&self) -> Vec<(LogId, String)> {
        self.damaged_among(.., self.store.health().damaged_logs)
    }

    /// The damage that recovery found in `logs`, and that which readers have `met`.
    fn damaged_among(
        &self,
        logs: impl RangeBounds<LogId>,
        met: Vec<(LogId, Arc<str>)>,
    ) -> Vec<(LogId, String)> {
        let found: Vec<_> = among(&self.found_damaged, logs);
        let met = met
            .into_iter()
            .map(|(log, reason)| (log, reason.to_string()));
        found.into_iter().chain(met).collect()
    }

    /// The data directory.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Replaces the replicas that could not be started, each with the reason.
    pub fn set_failed_starts(&self, replicas: Vec<String>) {
        *lock(&self.failed_starts) = replicas;
    }

    /// One finding for each of `logs` that is affected.
    fn findings_by_log(
        &self,
        logs: impl RangeBounds<LogId> + Clone,
    ) -> BTreeMap<LogId, HealthFinding> {
        let mut told: BTreeMap<_, _> = among(&self.failed_replicas, logs.clone());
        let stored = self.store.health_of(logs.clone());
        let mut tell = |log: LogId, trouble: Trouble<'_>, help: Help<'_>| {
            told.entry(log).or_insert_with(|| {
                let partition = None;
                LogFinding {
                    log,
                    partition,
                    trouble,
                    help,
                }
                .into()
            });
        };
        for (log, reason) in stored.poisoned_logs {
            tell(log, Trouble::Failed(&reason), Help::CheckDisk);
        }
        // Damage in orphaned logs does not matter.
        let unknown = lock(&self.unknown_replicas);
        let damaged = self.damaged_among(logs, stored.damaged_logs).into_iter();
        for (log, reason) in damaged.filter(|(log, _)| !unknown.contains_key(log)) {
            tell(log, Trouble::Damaged(&reason), Help::FindOut);
        }
        told
    }

    /// What is wrong with a log that failed or is damaged.
    pub fn finding_of(&self, log: LogId) -> Option<HealthFinding> {
        let mut finding = self.findings_by_log(log..=log).remove(&log)?;
        lock(&self.first_found).date(Some(log), &mut finding, now_ms());
        Some(finding)
    }

    /// What becomes of the damaged ranges of a log that goes on.
    pub fn damaged_ranges_of(&self, log: LogId) -> Option<HealthFinding> {
        lock(&self.damaged_ranges).get(&log).cloned()
    }

    /// Free bytes of the data directory's file system.
    pub fn free_bytes(&self) -> u64 {
        self.store.space().free_bytes
    }

    /// Returns the findings about the data directory and logs, with the time each was first seen.
    /// Call it periodically to keep those times accurate.
    pub fn look_at_store(&self) -> Vec<HealthFinding> {
        // Lock first, so that concurrent checks are recorded in order.
        let mut first_found = lock(&self.first_found);
        let of_logs = self.findings_by_log(..).into_iter();
        let mut found: Vec<_> = of_logs.map(|(log, finding)| (Some(log), finding)).collect();
        if let Some(reason) = self.store.poisoned() {
            let message = format!(
                "the data directory failed: {reason}. The broker acknowledges nothing any more; \
                 reads continue. Check the disk, then restart the broker"
            );
            let failed = finding(
                HealthState::Critical,
                FindingReason::DirectoryFailed,
                message,
            );
            found.insert(0, (None, failed));
        }
        let space = self.store.space();
        if space.refusing {
            let message = format!(
                "{} bytes are free, and with {} kept in reserve (storage.min_free_bytes) there is \
                 no space for more records: produce is refused. Free space, or delete or trim \
                 topics; writes resume automatically",
                space.free_bytes, space.floor_bytes
            );
            let full = finding(HealthState::Critical, FindingReason::DiskFull, message);
            found.push((None, full));
        }
        if let Some(waited) = self.store.journal_full_for()
            && waited >= LONG_WAIT_FOR_CHECKPOINT
        {
            let message = format!(
                "the journal is full, and all writes have waited {} s for a checkpoint to free \
                 space; they resume automatically. Check the disk, and what else uses it",
                waited.as_secs()
            );
            found.push((
                None,
                finding(HealthState::Warning, FindingReason::JournalFull, message),
            ));
        }
        first_found.date_all(&mut found, now_ms());
        found.into_iter().map(|(_, finding)| finding).collect()
    }

    /// All findings, most severe first.
    pub fn findings(&self) -> Vec<HealthFinding> {
        let mut findings = self.found.clone();
        findings.extend(lock(&self.removed).clone());
        findings.extend(lock(&self.clock).clone());
        findings.extend(self.look_at_store());
        findings.extend(lock(&self.damaged_ranges).values().cloned());
        findings.extend(lock(&self.told).iter().cloned());
        findings.extend(lock(&self.offsets_evicted).clone());
        findings.extend(lock(&self.retention_off).clone());
        findings.extend(lock(&self.remote).iter().cloned());
        let now = u64::try_from(now_ms() / 1000).unwrap_or_default();
        if let Some(tls) = self.tls.get() {
            findings.extend(certificate::findings(tls, now));
        }
        findings.extend(lock(&self.secret_files).iter().cloned());
        findings.extend(lock(&self.token_keys).clone());
        findings.extend(lock(&self.auth_differs).clone());
        findings.extend(lock(&self.strangers).iter().cloned());
        let unknown = lock(&self.unknown_replicas);
        findings.extend(unknown.iter().map(|(log, replica)| {
            finding(
                HealthState::Warning,
                FindingReason::UnknownReplica,
                format!(
                    "{replica} is here and no topic of the cluster has it. It is kept; remove \
                    {}/topics/*/*-{log} by hand when it is not needed",
                    self.data_dir
                ),
            )
        }));
        let failed = lock(&self.failed_starts);
        findings.extend(failed.iter().map(|replica| {
            finding(
                HealthState::Critical,
                FindingReason::ReplicaNotStarted,
                format!(
                    "{replica}. The broker retries periodically; the other partitions are served"
                ),
            )
        }));
        findings.sort_indirect_by_key(|finding| std::cmp::Reverse(finding.state));
        findings
    }
}

/// Copies what `map` has for `logs`.
fn among<T: Clone, C: FromIterator<(LogId, T)>>(
    map: &Mutex<BTreeMap<LogId, T>>,
    logs: impl RangeBounds<LogId>,
) -> C {
    let copy = |(log, value): (&LogId, &T)| (*log, value.clone());
    lock(map).range(logs).map(copy).collect()
}

/// The severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum HealthState {
    /// The broker serves, but needs attention.
    Warning,
    /// Some or all of it does not serve.
    Critical,
}

/// A problem of this broker that an operator should know about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HealthFinding {
    pub state: HealthState,
    pub reason: FindingReason,
    /// A human-readable description of the problem, its location and its fix.
    pub message: String,
    /// When it was first found, in milliseconds since the Unix epoch, where that is known.
    pub since_ms: Option<i64>,
}

/// Creates a finding.
pub fn finding(state: HealthState, reason: FindingReason, message: String) -> HealthFinding {
    HealthFinding {
        state,
        reason,
        message,
        since_ms: None,
    }
}
