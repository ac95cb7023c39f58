//! The bucket for the backup, whose work runs on a thread that may block.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt as _, stream};
use highwater_backup::{self as backup, Listed, Objects};
use highwater_proto::task::spawn_blocking;
use object_store::ObjectStoreExt as _;
use object_store::path::Path;
use tokio_util::sync::CancellationToken;

use crate::bucket::{Bucket, Client, Error};

/// Objects that one request deletes at most.
const DELETES_AT_ONCE: usize = 250;
/// A service may answer a deletion with success and name objects that it has failed to delete. The
/// library repeats only the requests that fail as a whole.
const DELETE_ATTEMPTS: u32 = 4;
const DELETE_PAUSE: Duration = Duration::from_millis(100);
/// Requests that one piece of work makes at a time.
const PARALLELISM: usize = 16;

/// Waits until so many bytes may be written.
pub type Pace = Box<dyn Fn(usize) -> BoxFuture<'static, ()> + Send + Sync>;

struct Blocking {
    bucket: Arc<Bucket>,
    pace: Option<Pace>,
    abandoned: CancellationToken,
}

impl Bucket {
    /// Does `work` on a thread that may block. Once the future is dropped, all its requests fail.
    ///
    /// # Errors
    /// Those of `work`.
    pub async fn work<T: Send + 'static>(
        self: &Arc<Self>,
        pace: Option<Pace>,
        work: impl FnOnce(&dyn Objects) -> Result<T, backup::Error> + Send + 'static,
    ) -> Result<T, backup::Error> {
        let objects = Blocking {
            bucket: Arc::clone(self),
            pace,
            abandoned: CancellationToken::new(),
        };
        let _abandon = objects.abandoned.clone().drop_guard();
        let done = spawn_blocking(move || work(&objects)).await;
        done.map_err(|panic| backup::Error::Unavailable(panic.to_string()))?
    }
}

impl Blocking {
    fn wait<T>(
        &self,
        request: impl AsyncFnOnce(&Client) -> Result<T, Error>,
    ) -> Result<T, backup::Error> {
        let Bucket { client, handle, .. } = &*self.bucket;
        match handle.block_on(self.abandoned.run_until_cancelled(request(client))) {
            Some(answer) => answer.map_err(|error| backup::Error::Unavailable(error.to_string())),
            None => Err(backup::Error::Unavailable("it was abandoned".to_owned())),
        }
    }
}

impl Objects for Blocking {
    fn put(&self, path: &str, bytes: Bytes) -> Result<(), backup::Error> {
        self.wait(async |client| {
            if let Some(pace) = &self.pace {
                pace(bytes.len()).await;
            }
            client.upload(path, bytes).await
        })
    }

    fn get(&self, path: &str, range: Option<Range<u64>>) -> Result<Bytes, backup::Error> {
        let found = self.wait(async |client| {
            let found = match range {
                Some(range) => client.get(&client.upkeep, path, range).await?,
                None => client.get_small(path).await?,
            };
            if found.is_err() {
                client.confirm_if_known().await?;
            }
            Ok(found)
        })?;
        let path = path.to_owned();
        found.map_err(|reason| backup::Error::Lost { path, reason })
    }

    fn list(&self, folder: &str) -> Result<Vec<Listed>, backup::Error> {
        self.wait(async |client| {
            client.metrics.reads.inc();
            let mut listing = client.store.objects.list(Some(&client.place(folder)));
            let mut all = Vec::new();
            while let Some(found) = client.request(&client.upkeep, listing.next()).await? {
                let found = found.map_err(|error| client.failed(&error))?;
                let (path, bytes) = (client.path_of(&found.location), found.size);
                all.push(Listed { path, bytes });
            }
            Ok(all)
        })
    }

    fn folders(&self, parent: &str) -> Result<Vec<String>, backup::Error> {
        self.wait(async |client| client.folders(parent).await)
    }

    fn delete(&self, paths: &[String]) -> Result<(), backup::Error> {
        (paths.chunks(DELETES_AT_ONCE))
            .try_for_each(|some| self.wait(async |it| it.delete(some).await))
    }

    fn parallelism(&self) -> usize {
        PARALLELISM
    }
}

impl Client {
    /// No object that is read without knowing its size is larger.
    const SMALL_BYTES: u64 = 4 << 20;

    async fn get_small(&self, path: &str) -> Result<Result<Bytes, String>, Error> {
        self.metrics.reads.inc();
        let reading = async {
            let found = self.store.objects.get(&self.place(path)).await?;
            match found.meta.size <= Self::SMALL_BYTES {
                true => found.bytes().await.map(Ok),
                false => Ok(Err("it is too large".to_owned())),
            }
        };
        match self.request(&self.upkeep, reading).await? {
            Err(object_store::Error::NotFound { .. }) => Ok(Err("it is not there".to_owned())),
            found => found.map_err(|error| self.failed(&error)),
        }
    }

    pub(crate) async fn folders(&self, parent: &str) -> Result<Vec<String>, Error> {
        self.check_directory().await?;
        self.metrics.reads.inc();
        let place = if parent.is_empty() {
            self.store.prefix.clone()
        } else {
            self.place(parent)
        };
        let listing = self.store.objects.list_with_delimiter(Some(&place));
        let listed = self.request(&self.upkeep, listing).await?;
        let folders = listed.map_err(|error| self.failed(&error))?.common_prefixes;
        Ok(folders.iter().map(|it| self.path_of(it)).collect())
    }

    async fn delete(&self, paths: &[String]) -> Result<(), Error> {
        for attempt in 1..DELETE_ATTEMPTS {
            if self.delete_once(paths).await.is_ok() {
                return Ok(());
            }
            tokio::time::sleep(DELETE_PAUSE * attempt).await;
        }
        self.delete_once(paths).await
    }

    async fn delete_once(&self, paths: &[String]) -> Result<(), Error> {
        let places = Vec::from_iter(paths.iter().map(|path| Ok(self.place(path))));
        let deleting = self
            .store
            .objects
            .delete_stream(stream::iter(places).boxed());
        for outcome in self
            .request(&self.upkeep, deleting.collect::<Vec<_>>())
            .await?
        {
            match outcome {
                Ok(_) => self.metrics.deleted.inc(),
                Err(object_store::Error::NotFound { .. }) => {}
                // Garage says so of an absent object, and the library has no variant for that.
                Err(error) if error.to_string().contains("(code: NoSuchKey)") => {}
                Err(error) => return Err(self.failed(&error)),
            }
        }
        Ok(())
    }

    fn path_of(&self, place: &Path) -> String {
        let parts = place.prefix_match(&self.store.prefix).into_iter().flatten();
        Vec::from_iter(parts.map(|part| part.as_ref().to_owned())).join("/")
    }
}
