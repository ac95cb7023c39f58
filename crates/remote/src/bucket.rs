//! The requests to the bucket, and what their answers prove.

use std::ffi::OsString;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use highwater_config::RemoteConfig;
use highwater_net::metrics;
use highwater_partition::LostObject;
use highwater_partition::remote::{Footer, Object};
use highwater_proto::boxed;
use highwater_proto::task::spawn_blocking;
use highwater_storage::mutex::lock;
use object_store::ObjectStoreExt as _;
use object_store::path::Path;
use tokio::runtime::{Handle, Runtime};
use tokio::sync::Semaphore;
use tokio_util::task::AbortOnDropHandle;
use uuid::Uuid;

use crate::directory;
use crate::store::{Store, Unusable};

/// Threads for TLS and checksums. They keep that work away from the threads that serve requests.
const THREADS: usize = 2;
/// Characters of a service's error that are kept.
const SHOWN_CHARS: usize = 600;
/// A load that is not tried again within this time has no readers any more.
const FAILURE_LASTS: Duration = Duration::from_secs(15);
const TOO_SHORT: &str = "it is too short";

/// Why a request to the bucket did not do what it should.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// It may succeed later.
    #[error("{0}")]
    Unavailable(String),
    /// The bucket lacks the cluster's identity: it is another one, or was emptied.
    #[error("the bucket is not that of this cluster")]
    Mismatch,
    /// The bucket is the right one, and lacks a recorded object or has other bytes in it.
    #[error("{}: {}", .0.object, .0.reason)]
    Lost(Box<LostObject>),
}

/// The cluster's bucket. Dropping it abandons its requests.
#[derive(Debug)]
pub struct Bucket {
    pub(crate) client: Arc<Client>,
    pub(crate) handle: Handle,
    /// `None` once it is dropped.
    runtime: Option<Runtime>,
}

/// What the tasks of a bucket share.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) store: Store,
    /// The identity that was last asked for.
    identity: Mutex<Option<Uuid>>,
    /// The folders that other users of the machine can read.
    exposed: Mutex<Vec<PathBuf>>,
    pub(crate) timeout: Duration,
    pub(crate) metrics: metrics::Remote,
    /// Requests for readers.
    pub(crate) loads: Semaphore,
    /// All others.
    pub(crate) upkeep: Semaphore,
    failing: Mutex<Option<FailingLoad>>,
}

/// A load that keeps failing, while other requests may succeed.
#[derive(Debug)]
struct FailingLoad {
    object: Object,
    reason: String,
    since: Instant,
    last: Instant,
}

impl Bucket {
    /// Prepares the bucket of `config`, with credentials from the `variables` of the environment.
    /// Makes no request.
    ///
    /// # Errors
    /// What is wrong with the configuration or the credentials.
    pub fn open(
        config: &RemoteConfig,
        variables: impl IntoIterator<Item = (OsString, OsString)>,
        metrics: metrics::Remote,
    ) -> Result<Self, Unusable> {
        let variables = variables
            .into_iter()
            .filter_map(|(name, it)| Some((name.into_string().ok()?, it.into_string().ok()?)));
        let opened = Store::open(config, variables).and_then(|it| Self::of(it, config, metrics));
        opened.map_err(|reason| Unusable {
            url: config.url.clone(),
            reason,
        })
    }

    fn of(store: Store, config: &RemoteConfig, metrics: metrics::Remote) -> Result<Self, String> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(THREADS)
            .max_blocking_threads(config.max_requests)
            .thread_name("remote")
            .enable_all()
            .build()
            .map_err(|error| error.to_string())?;
        let client = Client {
            store,
            identity: Mutex::default(),
            exposed: Mutex::default(),
            timeout: Duration::from_millis(config.request_timeout_ms),
            metrics,
            loads: Semaphore::new(config.max_requests / 2),
            upkeep: Semaphore::new(config.max_requests.div_ceil(2)),
            failing: Mutex::default(),
        };
        Ok(Self {
            client: Arc::new(client),
            handle: runtime.handle().clone(),
            runtime: Some(runtime),
        })
    }

    /// Since when readers cannot load an object, and why.
    pub fn failing_load(&self) -> Option<(Instant, String)> {
        let failing = lock(&self.client.failing);
        let load = failing
            .as_ref()
            .filter(|it| it.last.elapsed() < FAILURE_LASTS)?;
        let (object, reason) = (&load.object, &load.reason);
        Some((load.since, format!("cannot read {object}: {reason}")))
    }

    /// The name of the object by which a cluster knows its bucket.
    pub fn identity_path(identity: Uuid) -> String {
        format!("identities/{identity}")
    }

    /// Writes the object by which `cluster` knows its bucket.
    ///
    /// # Errors
    /// [`Error::Unavailable`].
    #[boxed]
    pub async fn write_identity(&self, identity: Uuid, cluster: Uuid) -> Result<(), Error> {
        let text =
            format!("Highwater cluster {cluster} knows its bucket by this object. Keep it.\n");
        self.run(|client| async move {
            client.check_directory().await?;
            client
                .write(&Self::identity_path(identity), text.into())
                .await
        })
        .await
    }

    /// Checks that the bucket has the cluster's identity, and remembers that for later checks.
    ///
    /// # Errors
    /// [`Error::Mismatch`], [`Error::Unavailable`].
    pub async fn confirm(&self, identity: Uuid) -> Result<(), Error> {
        *lock(&self.client.identity) = Some(identity);
        self.run(|client| async move { client.confirm().await })
            .await
    }

    /// The identity that requests check the bucket for.
    pub fn identity(&self) -> Option<Uuid> {
        *lock(&self.client.identity)
    }

    /// In a directory, closes the folders of these clusters to other users of the machine.
    ///
    /// # Errors
    /// [`Error::Unavailable`].
    pub async fn close_folders(&self, clusters: Vec<Uuid>) -> Result<(), Error> {
        let Some(bucket) = self.client.store.directory.clone() else {
            return Ok(());
        };
        let closing = self
            .handle
            .spawn_blocking(move || directory::close(&bucket, &clusters));
        let open = closing.await.map_err(unavailable)?;
        *lock(&self.client.exposed) = open;
        Ok(())
    }

    /// The folders that [`close_folders`](Self::close_folders) could not close.
    pub fn exposed_folders(&self) -> Vec<PathBuf> {
        lock(&self.client.exposed).clone()
    }

    /// Writes an object and reads it back.
    ///
    /// # Errors
    /// [`Error::Mismatch`], [`Error::Unavailable`]. The object may exist then, in any state.
    pub async fn upload(&self, object: &Object, bytes: Bytes) -> Result<(), Error> {
        let path = object.to_string();
        self.run(|client| async move { client.upload(&path, bytes).await })
            .await
    }

    /// Checks that the bucket can be read, and changes nothing.
    ///
    /// # Errors
    /// [`Error::Unavailable`].
    pub async fn probe(&self) -> Result<(), Error> {
        self.run(|client| async move { client.folders("").await.map(drop) })
            .await
    }

    /// Reads the footer of an object.
    ///
    /// # Errors
    /// Any.
    pub async fn footer(&self, object: &Object) -> Result<Footer, Error> {
        let object = object.clone();
        self.run(|client| async move {
            let decode = |bytes: Bytes| Footer::decode(&object, &bytes);
            (client.read(&client.upkeep, &object, object.footer_range(), decode)).await
        })
        .await
    }

    /// Reads and checks all of an object.
    ///
    /// # Errors
    /// Any.
    pub async fn verify(&self, object: &Object) -> Result<(), Error> {
        let object = object.clone();
        self.run(|client| async move {
            let (all, verify) = (0..object.footer_range().end, |bytes| object.verify(&bytes));
            client.read(&client.upkeep, &object, all, verify).await
        })
        .await
    }

    async fn run<T: Send + 'static, F: Future<Output = Result<T, Error>> + Send + 'static>(
        &self,
        work: impl FnOnce(Arc<Client>) -> F,
    ) -> Result<T, Error> {
        let task = self.handle.spawn(work(Arc::clone(&self.client)));
        AbortOnDropHandle::new(task).await.map_err(unavailable)?
    }
}

impl Drop for Bucket {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

impl Client {
    /// Notes why a load has failed, or with `None` that the bucket has answered.
    pub(crate) fn note_load(&self, object: &Object, failure: Option<&str>) {
        let (mut failing, now) = (lock(&self.failing), Instant::now());
        let is_over = |it: &mut FailingLoad| {
            it.last.elapsed() >= FAILURE_LASTS || failure.is_none() && it.object == *object
        };
        failing.take_if(is_over);
        let Some(reason) = failure else {
            return;
        };
        let load = failing.get_or_insert_with(|| FailingLoad {
            object: object.clone(),
            reason: reason.to_owned(),
            since: now,
            last: now,
        });
        if load.object == *object {
            load.last = now;
        }
    }

    /// Reads and decodes a part of a recorded object, with a permit from `requests`.
    pub(crate) async fn read<T>(
        &self,
        requests: &Semaphore,
        object: &Object,
        range: Range<u64>,
        decode: impl Fn(Bytes) -> Result<T, String>,
    ) -> Result<T, Error> {
        let (path, mut reason) = (object.to_string(), String::new());
        // A second read tells a mangled answer from a damaged object.
        for _ in 0..2 {
            let found = self.get(requests, &path, range.clone()).await?;
            match found.and_then(&decode) {
                Ok(decoded) => return Ok(decoded),
                Err(why) => reason = why,
            }
            self.metrics.failures.inc();
        }
        self.confirm().await?;
        let object = object.clone();
        Err(Error::Lost(Box::new(LostObject { object, reason })))
    }

    /// A write would create a directory, and so hide a typing mistake or a missing mount.
    pub(crate) async fn check_directory(&self) -> Result<(), Error> {
        if let Some(directory) = self.store.directory.clone() {
            let found = spawn_blocking(|| std::fs::read_dir(directory));
            let found = self
                .request(&self.upkeep, found)
                .await?
                .map_err(unavailable)?;
            found.map_err(|it| unavailable(format!("the directory cannot be opened: {it}")))?;
        }
        Ok(())
    }

    pub(crate) async fn upload(&self, path: &str, bytes: Bytes) -> Result<(), Error> {
        if self.store.directory.is_none() {
            return self.write(path, bytes).await;
        }
        // A write succeeds below a mount that has gone, too, and leaves records there.
        self.confirm_if_known().await?;
        self.write(path, bytes).await?;
        self.confirm_if_known().await
    }

    /// An empty cluster that is about to be restored has no identity yet.
    pub(crate) async fn confirm_if_known(&self) -> Result<(), Error> {
        let identity = *lock(&self.identity);
        match identity {
            Some(_) => self.confirm().await,
            None => Ok(()),
        }
    }

    async fn write(&self, path: &str, bytes: Bytes) -> Result<(), Error> {
        let size = bytes.len() as u64;
        self.metrics.writes.inc();
        self.request(&self.upkeep, self.put(path, bytes.clone()))
            .await??;
        self.metrics.written_bytes.inc_by(size);
        if self.get(&self.upkeep, path, 0..size).await? == Ok(bytes) {
            return Ok(());
        }
        self.metrics.failures.inc();
        Err(unavailable(format!(
            "{path} did not read back as it was written"
        )))
    }

    async fn put(&self, path: &str, bytes: Bytes) -> Result<(), Error> {
        let Some(bucket) = self.store.directory.clone() else {
            let put = self
                .store
                .objects
                .put(&self.place(path), bytes.into())
                .await;
            return put.map(drop).map_err(|it| self.failed(&it));
        };
        let own_path = path.to_owned();
        let writing = spawn_blocking(move || directory::write(&bucket, &own_path, &bytes));
        writing.await.map_err(unavailable)?.map_err(|error| {
            self.metrics.failures.inc();
            unavailable(format!("cannot write {path}: {error}"))
        })
    }

    async fn confirm(&self) -> Result<(), Error> {
        let identity = *lock(&self.identity);
        let identity = identity.ok_or_else(|| unavailable("the bucket is not checked yet"))?;
        let path = Bucket::identity_path(identity);
        let size = self.size_of(&self.upkeep, &path).await?;
        size.map(drop).ok_or(Error::Mismatch)
    }

    /// The inner error says how the object certainly lacks those bytes.
    pub(crate) async fn get(
        &self,
        requests: &Semaphore,
        path: &str,
        range: Range<u64>,
    ) -> Result<Result<Bytes, String>, Error> {
        self.metrics.reads.inc();
        let (place, Range { start, end }) = (self.place(path), range.clone());
        let reading = self.store.objects.get_range(&place, range);
        match self.request(requests, reading).await? {
            // A range that ends beyond the end comes back short.
            Ok(bytes) if start + (bytes.len() as u64) < end => Ok(Err(TOO_SHORT.to_owned())),
            Ok(bytes) => Ok(Ok(bytes)),
            Err(object_store::Error::NotFound { .. }) => Ok(Err("it is not there".to_owned())),
            // A range that begins beyond the end is an error like any other.
            Err(error) => match self.size_of(requests, path).await {
                Ok(Some(size)) if size < end => Ok(Err(TOO_SHORT.to_owned())),
                _ => Err(self.failed(&error)),
            },
        }
    }

    async fn size_of(&self, requests: &Semaphore, path: &str) -> Result<Option<u64>, Error> {
        self.metrics.reads.inc();
        let place = self.place(path);
        match self
            .request(requests, self.store.objects.head(&place))
            .await?
        {
            Ok(found) => Ok(Some(found.size)),
            Err(object_store::Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(self.failed(&error)),
        }
    }

    pub(crate) async fn request<T>(
        &self,
        requests: &Semaphore,
        request: impl Future<Output = T>,
    ) -> Result<T, Error> {
        let _permit = requests.acquire().await.map_err(unavailable)?;
        let answer = tokio::time::timeout(self.timeout, request).await;
        answer.map_err(|_| {
            self.metrics.failures.inc();
            let waited = self.timeout;
            unavailable(format!(
                "no response in {waited:?} (remote.request_timeout_ms)"
            ))
        })
    }

    pub(crate) fn place(&self, path: &str) -> Path {
        path.split('/').fold(self.store.prefix.clone(), Path::join)
    }

    /// The error with its causes, on one line.
    pub(crate) fn failed(&self, error: &dyn std::error::Error) -> Error {
        self.metrics.failures.inc();
        let mut text = error.to_string();
        for cause in std::iter::successors(error.source(), |it| it.source()) {
            let cause = cause.to_string();
            if !text.contains(&cause) {
                text = format!("{text}: {cause}");
            }
        }
        let printable = text
            .chars()
            .map(|it| if it.is_control() { ' ' } else { it });
        Error::Unavailable(printable.take(SHOWN_CHARS).collect())
    }
}

/// A failure that may pass.
pub fn unavailable(reason: impl ToString) -> Error {
    Error::Unavailable(reason.to_string())
}
