//! This broker's copy of the schema registry, which follows the log when it is asked something.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use highwater_cluster::{SchemaLog, api_error, no_schema_leader, unexpected};
use highwater_config::SchemasConfig;
use highwater_consensus::Clock;
use highwater_controller::SCHEMAS_TOPIC_ID;
use highwater_proto::batch::{BatchBuilder, Compression, NewRecord, Records};
use highwater_proto::internal::v1::ReadSchemaLogResponse;
use highwater_proto::task::spawn_blocking;
use highwater_proto::{ApiError, PartitionIndex, Reason};
use highwater_registry::{Decider, Decision, Error, Follower, Limits, Models, Record, Registry};
use highwater_storage::mutex::lock;
use tokio::sync::{self, Semaphore};
use tokio::time::{Instant, sleep, timeout_at};

/// The longest that schemas are compared for one request.
const DECISION_TIME: Duration = Duration::from_secs(5);
const DECIDING_THREADS: usize = 2;
/// The longest pause of a change that another broker's has overtaken.
const CONFLICT_PAUSE: Duration = Duration::from_millis(20);

/// See the module's documentation.
pub struct SchemaStore {
    pub(super) models: Models,
    log: SchemaLog,
    clock: Clock,
    limits: Limits,
    snapshot: Mutex<Snapshot>,
    follower: Arc<sync::Mutex<Follower>>,
    /// Held by the one change that this broker makes at a time.
    changing: sync::Mutex<()>,
    threads: Arc<Semaphore>,
}

/// The registry as of one place in its log.
#[derive(Clone, Default)]
pub(super) struct Snapshot {
    pub(super) registry: Arc<Registry>,
    /// Where the log ended.
    end: u64,
    /// It has all that was acknowledged before this time.
    as_of: Option<Instant>,
    /// When a round last ended, with or without success.
    pub(super) tried_at: Option<Instant>,
}

impl SchemaStore {
    pub fn new(log: SchemaLog, config: &SchemasConfig, clock: Clock) -> Arc<Self> {
        Arc::new(Self {
            models: Models::default(),
            log,
            clock,
            limits: Limits {
                max_bytes: config.max_bytes,
                max_versions: config.max_versions,
            },
            snapshot: Mutex::default(),
            follower: Arc::default(),
            changing: sync::Mutex::default(),
            threads: Arc::new(Semaphore::new(DECIDING_THREADS)),
        })
    }

    pub(super) fn controller(&self) -> &highwater_cluster::ControllerClient {
        self.log.controller()
    }

    pub(super) fn image(&self) -> Arc<highwater_controller::ClusterImage> {
        self.log.image()
    }

    /// What this broker knows now, which may be old or nothing.
    pub(super) fn known(&self) -> Snapshot {
        lock(&self.snapshot).clone()
    }

    /// The registry with all that was acknowledged before the call. Calls that wait at the same
    /// time share a round.
    pub(super) async fn newest(self: &Arc<Self>, by: Instant) -> Result<Snapshot, ApiError> {
        let caught_up = timeout_at(by, self.catch_up(by)).await;
        lock(&self.snapshot).tried_at = Some(Instant::now());
        caught_up.map_err(|_| no_schema_leader("no response in time"))??;
        Ok(self.known())
    }

    async fn catch_up(self: &Arc<Self>, by: Instant) -> Result<(), ApiError> {
        let called_at = Instant::now();
        if !self.log.exists(by).await? {
            return Ok(());
        }
        let mut follower = Arc::clone(&self.follower).lock_owned().await;
        while lock(&self.snapshot).as_of < Some(called_at) {
            let (store, asked_at) = (Arc::clone(self), Instant::now());
            let piece = self.log.read(follower.next_offset(), by).await?;
            // It goes on if the caller gives up, so that a long log is read in the end.
            let taking = spawn_blocking(move || {
                let taken = store.take(&mut follower, piece, asked_at);
                taken.map(|()| follower)
            });
            follower = taking.await.map_err(|_| unexpected())??;
        }
        Ok(())
    }

    fn take(
        &self,
        follower: &mut Follower,
        piece: ReadSchemaLogResponse,
        asked_at: Instant,
    ) -> Result<(), ApiError> {
        let bad = |bad| api_error::of_bad_batch(&bad);
        for batch in piece.batches {
            let most = batch.len();
            for record in Records::open(batch, most).map_err(bad)? {
                let record = record.map_err(bad)?;
                let (key, value) = (record.key.unwrap_or_default(), record.value);
                let (key, value) = (key.to_vec(), value.map(|value| value.to_vec()));
                let taken = follower.take(record.offset.0, &Record { key, value });
                taken.map_err(|why| ApiError::new(Reason::DataLoss, why.to_string()))?;
            }
        }
        let (end, mut registry) = (piece.high_watermark, self.known().registry);
        let Some(changes) = follower.end_piece(piece.next_offset, end, &registry) else {
            return Ok(());
        };
        // A whole log takes long, and producers that are validated must not wait for the lock.
        if changes.is_whole() {
            changes.apply_to(Arc::make_mut(&mut registry));
            lock(&self.snapshot).registry = registry;
        } else if !changes.is_empty() {
            drop(registry);
            changes.apply_to(Arc::make_mut(&mut lock(&self.snapshot).registry));
        }
        let mut snapshot = lock(&self.snapshot);
        (snapshot.end, snapshot.as_of) = (end, Some(asked_at));
        Ok(())
    }

    /// Does work that parses schemas, on a thread.
    pub(super) async fn work<T: Send + 'static>(
        self: &Arc<Self>,
        registry: Arc<Registry>,
        by: Instant,
        work: impl FnOnce(&Decider<'_>) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, ApiError> {
        let permit = timeout_at(by, Arc::clone(&self.threads).acquire_owned()).await;
        let (permit, store) = (permit.map_err(|_| busy())?, Arc::clone(self));
        let give_up_at = Instant::now() + DECISION_TIME;
        let working = spawn_blocking(move || {
            let _permit = permit;
            work(&Decider {
                registry: &registry,
                models: &store.models,
                limits: store.limits,
                is_out_of_time: &|| Instant::now() > give_up_at,
                random: rand::random(),
            })
        });
        Ok(working.await.map_err(|_| unexpected())??)
    }

    /// Decides on the newest state and appends the records, again if the log has grown meanwhile.
    /// `allow` checks each state before that. `admit` is asked once, with the bytes of the records,
    /// if there is something to append. `announce` gets the answer before an append, and `None` if
    /// nothing was appended after all.
    pub(super) async fn change<T: Send + 'static, F: Future<Output = Result<(), ApiError>>>(
        self: &Arc<Self>,
        by: Instant,
        allow: impl Fn(&Registry) -> Result<(), ApiError>,
        admit: impl Fn(u64) -> F,
        decide: impl Fn(&Decider<'_>) -> Result<Decision<T>, Error> + Clone + Send + 'static,
        mut announce: impl FnMut(Option<&T>),
    ) -> Result<T, ApiError> {
        let mut turn = None;
        loop {
            let Snapshot {
                mut registry, end, ..
            } = self.newest(by).await?;
            allow(&registry)?;
            let may_replace_lost_log = self.may_replace_lost_log(end);
            if may_replace_lost_log {
                Arc::make_mut(&mut registry).note_lost_ids();
            }
            let Decision { records, answer } = self.work(registry, by, decide.clone()).await?;
            if records.is_empty() {
                return Ok(answer);
            }
            let batch = self.batch(&records)?;
            // Most requests find their schema there, and so wait for no other.
            if turn.is_none() {
                admit(batch.len() as u64).await?;
                turn = Some(
                    timeout_at(by, self.changing.lock())
                        .await
                        .map_err(|_| busy())?,
                );
                self.log.create().await?;
                // The cluster may have been restored since the decision.
                if may_replace_lost_log != self.may_replace_lost_log(end) {
                    continue;
                }
            }
            announce(Some(&answer));
            match self.log.append(end, batch).await {
                Ok(true) => return Ok(answer),
                Err(error) if !error.is_definite() || !error.is_retriable() => return Err(error),
                Err(error) if error.reason == Reason::DiskFull => return Err(error),
                _ => announce(None),
            }
            if Instant::now() + 10 * CONFLICT_PAUSE > by {
                return Err(busy());
            }
            sleep(CONFLICT_PAUSE.mul_f32(rand::random())).await;
        }
    }

    /// Whether a log that ends at `end` is empty and may stand for a lost one: it was recovered
    /// without any replica, or the cluster may have gone back to a time before its first schema.
    fn may_replace_lost_log(&self, end: u64) -> bool {
        let image = self.image();
        let partition = image.partition(SCHEMAS_TOPIC_ID, PartitionIndex(0));
        let was_recovered = partition.is_some_and(|partition| partition.last_loss.is_some());
        end == 0 && (was_recovered || image.has_skipped_ids())
    }

    fn batch(&self, records: &[Record]) -> Result<Bytes, ApiError> {
        let mut builder = BatchBuilder::new();
        for Record { key, value } in records {
            let record = NewRecord {
                timestamp_ms: self.clock.now_ms(),
                key: Some(key),
                value: value.as_deref(),
                headers: &[],
            };
            builder.append(&record).map_err(|it| ApiError::from(&it))?;
        }
        let batch = builder.finish(Compression::None, None);
        batch.map_err(|it| ApiError::from(&it))
    }
}

fn busy() -> ApiError {
    let message = "the schema registry is busy, and nothing was changed: try again shortly";
    ApiError::new(Reason::Throttled, message)
}
