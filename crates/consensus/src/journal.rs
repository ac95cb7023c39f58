//! Who syncs the journal, and when.
//!
//! One sync covers everything all shards submitted, and the next begins when it ends: there is no
//! timer. A shard with nothing else to do runs the sync itself, because a hand-over between threads
//! often costs more than a sync. A busy shard leaves the sync to the journal thread and starts its
//! next turn, and so does every shard while syncs are slow. The thread that synced wakes the
//! waiting shards.
//!
//! The journal thread also writes the heartbeat of a journal that fell idle (see
//! [`Store::heartbeat_journal`]). Another thread prepares the next file when one is half full.

use std::sync::{Arc, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use highwater_storage::sync::{AtomicBool, AtomicU64, Condvar, Mutex, MutexGuard, Ordering};
use highwater_storage::{Error as StorageError, SlowKind, Store};

use super::instruments::Instruments;
use super::pauses::PauseWatch;
use super::sync_time::SyncTime;

/// How long a journal must be idle before its heartbeat: half of what storage allows, since
/// idleness is noticed one period late at most.
const HEARTBEAT_PERIOD: Duration = Duration::from_millis(5);

/// The delay before retrying a sync that lacked disk space or a file handle.
const RETRY_PERIOD: Duration = Duration::from_millis(100);
/// Beside a longer sync a hand-over costs little, and a shard that ran it would hold up work that
/// needs no sync: cached writes, heartbeats of groups, messages of peers.
const SLOW_SYNC: Duration = Duration::from_millis(2);

/// A shard that may wait for a sync.
pub(super) trait SyncWaiter: Send + Sync {
    /// A sync ended well.
    fn sync_ended(&self);

    /// There will be no further sync.
    fn journal_failed(&self);
}

/// The journal of one data directory, as the shards share it.
pub(super) struct Journal {
    store: Arc<Store>,
    waiters: Vec<Arc<dyn SyncWaiter>>,
    state: Mutex<State>,
    changed: Condvar,
    file_wanted: Condvar,
    /// Whether a sync runs or is about to.
    is_syncing: AtomicBool,
    /// Whether the last sync took [`SLOW_SYNC`] or longer.
    is_slow: AtomicBool,
    sync_time: SyncTime,
    clock: Arc<SyncClock>,
    pauses: PauseWatch,
    /// Whether the journal thread looks after the heartbeat.
    is_armed: AtomicBool,
    /// Syncs since the start.
    syncs: AtomicU64,
    failure: OnceLock<Arc<str>>,
    instruments: Instruments,
    /// What the store had written when the last sync was measured.
    measured_bytes: AtomicU64,
    measured_ticket: AtomicU64,
}

/// When the running sync began, and when the data directory failed. It outlives the journal.
#[derive(Debug, Default)]
pub(super) struct SyncClock {
    began: Mutex<Option<Instant>>,
    failed_at: OnceLock<Instant>,
}

impl SyncClock {
    /// How long the current sync has been running; `None` if there is none.
    pub(super) fn age(&self) -> Option<Duration> {
        let began = *self.began();
        began.map(|began| began.elapsed())
    }

    /// How long ago the data directory failed, if it has.
    pub(super) fn failed_for(&self) -> Option<Duration> {
        self.failed_at.get().map(Instant::elapsed)
    }

    fn set(&self, began: Option<Instant>) {
        *self.began() = began;
    }

    fn began(&self) -> MutexGuard<'_, Option<Instant>> {
        self.began.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Default)]
struct State {
    is_requested: bool,
    /// Whether a sync failed on a transient shortage and must be retried.
    is_retrying: bool,
    /// Whether the last sync failed so.
    is_held_up: bool,
    /// The newest file that is known to be half full.
    half_full_file: u64,
    is_stopping: bool,
}

/// What the journal thread has to do.
enum Work {
    Sync,
    Heartbeat,
    Stop,
}

impl Journal {
    pub(super) fn new(
        store: Arc<Store>,
        waiters: Vec<Arc<dyn SyncWaiter>>,
        instruments: Instruments,
    ) -> Self {
        Self {
            instruments,
            measured_bytes: AtomicU64::new(store.written_bytes()),
            measured_ticket: AtomicU64::new(0),
            store,
            waiters,
            state: Mutex::default(),
            changed: Condvar::new(),
            file_wanted: Condvar::new(),
            is_syncing: AtomicBool::new(false),
            is_slow: AtomicBool::new(false),
            sync_time: SyncTime::default(),
            clock: Arc::default(),
            pauses: PauseWatch::new(),
            is_armed: AtomicBool::new(false),
            syncs: AtomicU64::new(0),
            failure: OnceLock::new(),
        }
    }

    /// Why the data directory accepts no more writes, if it has failed.
    pub(super) fn failure(&self) -> Option<&Arc<str>> {
        self.failure.get()
    }

    /// Notes a failure that was met outside a sync.
    pub(super) fn fail(&self, reason: &str) {
        self.clock.failed_at.get_or_init(Instant::now);
        if self.failure.set(reason.into()).is_ok() {
            tracing::error!(reason, "the data directory failed and takes no more writes");
        }
        for waiter in &self.waiters {
            waiter.journal_failed();
        }
    }

    /// Syncs on the calling thread. If a sync is running or the last was slow, the journal thread
    /// does the next one instead. Returns true if everything submitted is durable.
    pub(super) fn sync_here(&self) -> bool {
        if self.is_slow.load(Ordering::Relaxed) || self.is_syncing.swap(true, Ordering::Acquire) {
            self.request();
            return false;
        }
        self.sync()
    }

    /// Lets the journal thread sync what was submitted.
    pub(super) fn request(&self) {
        let mut state = self.state();
        if !state.is_requested {
            state.is_requested = true;
            drop(state);
            self.changed.notify_one();
        }
    }

    /// Lets the journal thread end after what was requested.
    pub(super) fn stop(&self) {
        self.state().is_stopping = true;
        self.changed.notify_one();
        self.file_wanted.notify_one();
        self.pauses.stop();
    }

    /// The thread that prepares files.
    pub(super) fn prepare_files(&self) {
        let mut prepared_after = 0;
        loop {
            let is_idle =
                |state: &mut State| state.half_full_file == prepared_after && !state.is_stopping;
            let woken = self.file_wanted.wait_while(self.state(), is_idle);
            let state = woken.unwrap_or_else(PoisonError::into_inner);
            if state.is_stopping {
                return;
            }
            prepared_after = state.half_full_file;
            drop(state);
            if let Err(error) = self.store.prepare_journal_file() {
                return self.fail(&error.to_string());
            }
        }
    }

    /// The thread that looks for pauses.
    pub(super) fn watch_pauses(&self) {
        self.pauses.run(self.store.slow_log());
    }

    /// The journal thread.
    pub(super) fn run(&self) {
        loop {
            let syncs_before = self.syncs.load(Ordering::Relaxed);
            match self.wait() {
                Work::Sync => {
                    self.is_syncing.store(true, Ordering::Release);
                    self.sync();
                }
                Work::Heartbeat if self.syncs.load(Ordering::Relaxed) == syncs_before => {
                    self.heartbeat();
                }
                Work::Heartbeat => {}
                Work::Stop => return,
            }
        }
    }

    fn wait(&self) -> Work {
        let mut state = self.state();
        loop {
            if std::mem::take(&mut state.is_requested) {
                return Work::Sync;
            }
            if state.is_stopping {
                return Work::Stop;
            }
            let period = if state.is_retrying {
                RETRY_PERIOD
            } else if self.is_armed.load(Ordering::Acquire) {
                HEARTBEAT_PERIOD
            } else {
                state = self
                    .changed
                    .wait(state)
                    .unwrap_or_else(PoisonError::into_inner);
                continue;
            };
            let waited = self.changed.wait_timeout(state, period);
            let (guard, timeout) = waited.unwrap_or_else(PoisonError::into_inner);
            state = guard;
            if timeout.timed_out() {
                let is_retry = std::mem::take(&mut state.is_retrying);
                return if is_retry {
                    Work::Sync
                } else {
                    Work::Heartbeat
                };
            }
        }
    }

    /// True when all that was submitted before is durable.
    fn sync(&self) -> bool {
        let synced = self.measured_sync();
        self.syncs.fetch_add(1, Ordering::Relaxed);
        self.is_syncing.store(false, Ordering::Release);
        match synced {
            Ok(()) => {
                let half_full = self.store.half_full_journal_file();
                let mut state = self.state();
                let was_held_up = std::mem::take(&mut state.is_held_up);
                let wants_file =
                    std::mem::replace(&mut state.half_full_file, half_full) < half_full;
                // Under the lock, the journal thread is either waiting or about to check.
                let was_armed = self.is_armed.swap(true, Ordering::AcqRel);
                drop(state);
                if was_held_up {
                    tracing::info!("journal writes have resumed");
                }
                if wants_file {
                    self.file_wanted.notify_one();
                }
                if !was_armed {
                    self.changed.notify_one();
                }
                for waiter in &self.waiters {
                    waiter.sync_ended();
                }
                true
            }
            Err(error) if error.is_retriable() => {
                let mut state = self.state();
                state.is_retrying = true;
                if !std::mem::replace(&mut state.is_held_up, true) {
                    tracing::warn!(
                        %error,
                        "the journal cannot be written now; retrying until it can"
                    );
                }
                drop(state);
                self.changed.notify_one();
                false
            }
            Err(error) => {
                self.fail(&error.to_string());
                false
            }
        }
    }

    fn measured_sync(&self) -> Result<(), StorageError> {
        let (began, before) = (Instant::now(), self.store.synced());
        self.pauses.extend();
        self.clock.set(Some(began));
        let synced = self.store.sync();
        self.clock.set(None);
        let synced = synced?;
        let took = began.elapsed();
        // Two threads may have waited for the same sync.
        let measured = self.measured_ticket.fetch_max(synced.0, Ordering::Relaxed);
        let turns = synced.0.saturating_sub(before.0.max(measured));
        if turns > 0 {
            self.is_slow.store(took >= SLOW_SYNC, Ordering::Relaxed);
            self.sync_time.record(took);
            let written = self.store.written_bytes();
            let measured = self.measured_bytes.swap(written, Ordering::Relaxed);
            let bytes = written.saturating_sub(measured);
            self.instruments.synced(took, turns, bytes);
            let detail = || format!("{bytes} bytes");
            self.store
                .slow_log()
                .record(SlowKind::Journal, took, detail);
        }
        Ok(())
    }

    /// How long the recent syncs took on average.
    pub(super) fn usual_sync_time(&self) -> Duration {
        self.sync_time.average()
    }

    /// Shows when the sync under way began.
    pub(super) fn clock(&self) -> Arc<SyncClock> {
        Arc::clone(&self.clock)
    }

    fn heartbeat(&self) {
        self.is_armed.store(false, Ordering::Release);
        if !self.store.needs_heartbeat() || self.failure().is_some() {
            return;
        }
        match self.store.heartbeat_journal() {
            Ok(()) => {
                // The heartbeat may have synced newly submitted turns. They have waiters and need
                // another heartbeat.
                if self.store.needs_heartbeat() {
                    self.is_armed.store(true, Ordering::Release);
                }
                for waiter in &self.waiters {
                    waiter.sync_ended();
                }
            }
            // On a full disk, the next sync replaces the heartbeat and also syncs the queued turns.
            Err(error) if error.is_retriable() => {
                self.state().is_retrying |= self.store.has_unsynced();
            }
            Err(error) => self.fail(&error.to_string()),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
