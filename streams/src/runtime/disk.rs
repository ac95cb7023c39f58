//! Checkpoints in fjall: one database for a copy, and one keyspace for each task.
//!
//! Changes are ingested as sorted tables, together with the state log's offset. That is atomic and
//! needs neither fjall's journal nor its memtables.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use fjall::{Database, Keyspace, KeyspaceCreateOptions};
use highwater_client::TopicId;
use serde::{Deserialize, Serialize};

use super::deployment::DELETE_RETENTION;
use super::{Backend, wall_clock};
use crate::Time;
use crate::error::{Error, Result, catch_panic};
use crate::state::{Checkpoint, Store, Visit};

/// The only part of the state folder that is ever deleted.
const DATABASE: &str = "highwater-checkpoints-1";
/// Sorts after the keys of entries, which begin with ASCII.
const HEADER_KEY: &[u8] = &[0xff];

pub(super) struct Disk {
    folder: PathBuf,
    /// Opened at the first use.
    database: Mutex<Option<Database>>,
    _lock: File,
}

impl Disk {
    /// Without a folder it takes the first free one in the user's cache directory.
    pub(super) fn new(app: &str, backend: Option<Backend>) -> Result<Self> {
        if let Some(Backend::Disk(parent)) = backend {
            let folder = parent.join(app);
            let problem = "another copy uses it. Give each copy its own folder".to_owned();
            return Self::lock(&folder)?.ok_or(Error::Store {
                folder,
                problem,
                is_damaged: false,
            });
        }
        let cache = std::env::var_os("XDG_CACHE_HOME")
            .filter(|path| !path.is_empty())
            .map(PathBuf::from);
        let cache =
            cache.unwrap_or_else(|| std::env::home_dir().unwrap_or_default().join(".cache"));
        let parent = cache.join("highwater/apps").join(app);
        let mut free =
            (0_u64..).filter_map(|copy| Self::lock(&parent.join(copy.to_string())).transpose());
        free.next().expect("the range has no end")
    }

    /// `None` if another copy has the folder.
    fn lock(folder: &Path) -> Result<Option<Self>> {
        let file =
            fs::create_dir_all(folder).and_then(|()| File::create(folder.join("highwater.lock")));
        let file = file.map_err(|error| unusable(folder, &error))?;
        match file.try_lock() {
            Ok(()) => Ok(Some(Self {
                folder: folder.to_owned(),
                database: Mutex::new(None),
                _lock: file,
            })),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(unusable(folder, &error)),
        }
    }

    fn with_database<T>(&self, call: impl FnOnce(&Database) -> fjall::Result<T>) -> Result<T> {
        let mut database = self.database.lock().unwrap_or_else(PoisonError::into_inner);
        guarded(&self.folder, || match &*database {
            Some(open) => call(open),
            None => call(
                database.insert(
                    Database::builder(self.folder.join(DATABASE))
                        .worker_threads(1)
                        .open()?,
                ),
            ),
        })
    }

    pub(super) fn open(&self, log: TopicId, partition: u32) -> Result<Store> {
        let name = format!("{log}-{partition}");
        self.with_database(|database| {
            let mut keyspace = database.keyspace(&name, KeyspaceCreateOptions::default)?;
            let header = keyspace
                .get(HEADER_KEY)?
                .and_then(|bytes| postcard::from_bytes(&bytes).ok());
            let oldest = wall_clock() - DELETE_RETENTION / 2;
            let header = header.filter(|header: &Header| header.written_at > oldest);
            if header.is_none() && !keyspace.is_empty()? {
                database.delete_keyspace(keyspace)?;
                keyspace = database.keyspace(&name, KeyspaceCreateOptions::default)?;
            }
            let Header { offset, written_at } = header.unwrap_or(Header {
                offset: 0,
                written_at: wall_clock(),
            });
            Ok(Store::new(
                Some(Box::new(Saved {
                    folder: self.folder.clone(),
                    keyspace,
                    written_at,
                })),
                offset,
            ))
        })
    }

    pub(super) fn retain(&self, logs: &[TopicId]) -> Result<()> {
        self.with_database(|database| {
            for name in database.list_keyspace_names() {
                if !logs.iter().any(|log| name.starts_with(&log.to_string())) {
                    database.delete_keyspace(
                        database.keyspace(&name, KeyspaceCreateOptions::default)?,
                    )?;
                }
            }
            Ok(())
        })
    }

    pub(super) fn discard(&self) -> Result<()> {
        *self.database.lock().unwrap_or_else(PoisonError::into_inner) = None;
        fs::remove_dir_all(self.folder.join(DATABASE))
            .map_err(|error| unusable(&self.folder, &error))
    }
}

#[derive(Serialize, Deserialize)]
struct Header {
    offset: u64,
    written_at: Time,
}

struct Saved {
    folder: PathBuf,
    keyspace: Keyspace,
    written_at: Time,
}

impl Checkpoint for Saved {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        guarded(&self.folder, || {
            Ok(self.keyspace.get(key)?.map(|value| value.to_vec()))
        })
    }

    fn may_have_prefix(&self, prefix: &[u8]) -> bool {
        catch_panic(|| self.keyspace.prefix(prefix).next().is_some()).unwrap_or(true)
    }

    fn scan(&self, prefix: &[u8], visit: &mut Visit<'_>) -> Result<()> {
        let mut entries = self.keyspace.prefix(prefix).map(fjall::Guard::into_inner);
        while let Some((key, value)) = guarded(&self.folder, || entries.next().transpose())? {
            visit(&key, &value)?;
        }
        Ok(())
    }

    fn write(&mut self, changes: &[(&[u8], Option<&[u8]>)], offset: u64) -> Result<()> {
        self.written_at = wall_clock();
        let header = Header {
            offset,
            written_at: self.written_at,
        };
        guarded(&self.folder, || {
            let mut ingestion = self.keyspace.start_ingestion()?;
            for &(key, value) in changes {
                match value {
                    Some(value) => ingestion.write(key, value)?,
                    None => ingestion.write_tombstone(key)?,
                }
            }
            ingestion.write(
                HEADER_KEY,
                postcard::to_stdvec(&header).map_err(io::Error::other)?,
            )?;
            ingestion.finish()
        })
    }

    fn needs_renewal(&self) -> bool {
        wall_clock() > self.written_at + DELETE_RETENTION / 24
    }

    fn bytes(&self) -> u64 {
        self.keyspace.disk_space()
    }
}

/// Calls fjall. Whatever is not the file system's refusal counts as damage, including a panic.
fn guarded<T>(folder: &Path, call: impl FnOnce() -> fjall::Result<T>) -> Result<T> {
    use ErrorKind::{PermissionDenied, QuotaExceeded, ReadOnlyFilesystem, StorageFull};
    let cause = match catch_panic(call) {
        Ok(Ok(value)) => return Ok(value),
        Ok(Err(fjall::Error::Io(error) | fjall::Error::Storage(fjall::LsmError::Io(error))))
            if matches!(
                error.kind(),
                StorageFull | QuotaExceeded | PermissionDenied | ReadOnlyFilesystem
            ) =>
        {
            return Err(unusable(folder, &error));
        }
        Ok(Err(error)) => error.to_string(),
        Err(panic) => panic,
    };
    Err(Error::Store {
        folder: folder.to_owned(),
        problem: format!("it is damaged ({cause})"),
        is_damaged: true,
    })
}

fn unusable(folder: &Path, error: &io::Error) -> Error {
    let problem = format!(
        "{error}. It holds {} MiB, and must be writable with room for twice the state. Repair \
         that, or choose another place with `App::state`",
        bytes_in(&folder.join(DATABASE)) >> 20
    );
    Error::Store {
        folder: folder.to_owned(),
        problem,
        is_damaged: false,
    }
}

fn bytes_in(folder: &Path) -> u64 {
    let size = |entry: fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => bytes_in(&entry.path()),
        metadata => metadata.map_or(0, |metadata| metadata.len()),
    };
    fs::read_dir(folder).map_or(0, |entries| entries.flatten().map(size).sum())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_is_no_damage_and_the_error_says_what_to_do() {
        let folder = tempfile::tempdir().unwrap();
        let full = || Err(fjall::Error::Io(ErrorKind::StorageFull.into()));
        let error = guarded::<()>(folder.path(), full).unwrap_err();
        assert!(error.to_string().contains("`App::state`"), "{error}");
        assert!(matches!(error, Error::Store { is_damaged, .. } if !is_damaged));
    }
}
