//! Checkpoints in fjall: one database for a copy, and one keyspace for each task.
//!
//! Changes are ingested as sorted tables, together with the state log's offset. That is atomic and
//! needs neither fjall's journal nor its memtables. It also passes by fjall's own checks before a
//! write, so this module asks whether merging has failed or fallen behind.

mod folder;
mod idle;
mod opening;
mod sweep;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak, mpsc};
use std::time::Duration;

use fjall::config::PartitioningPolicy;
use fjall::{Database, Keyspace, KeyspaceCreateOptions, PersistMode};
use highwater_client::TopicId;
use serde::{Deserialize, Serialize};

use self::folder::{Folder, unusable};
use self::idle::{MAX_KEPT_KEYSPACES, free};
use self::opening::{file_limit, open_database};
use super::written_topics::DELETE_RETENTION;
use super::{Backend, wall_clock};
use crate::Time;
use crate::error::{Error, Result, catch_panic};
use crate::state::{Change, Checkpoint, Landmark, Store, Visit};

/// This and [`REPLACEMENT`] are the only parts of the state folder that are ever deleted.
const DATABASE: &str = "highwater-checkpoints-1";
/// Takes over from a database with a stuck write, which may still write to its old paths. The next
/// owner of the folder renames it.
const REPLACEMENT: &str = "highwater-checkpoints-1.new";
/// A write has about 64 MiB at most, so if none ends for this long they are stuck.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// Each write adds a table that reads must search until it is merged, and fjall cannot open a
/// keyspace that has more than 255 of them.
const MAX_UNMERGED_TABLES: usize = 32;
/// Writes that only start a merge add tables too. From this many on, one comes each minute.
const MAX_HURRIED_TABLES: usize = 192;
/// An older checkpoint could lack a delete that its log has dropped.
const MAX_AGE: Duration = Duration::from_secs(DELETE_RETENTION.as_secs() / 2);
const RENEWAL_INTERVAL: Duration = Duration::from_hours(1);
/// Sorts after the keys of entries, which begin with ASCII.
const HEADER_KEY: &[u8] = &[0xff];

/// Gets the result of a write that runs on a thread of its own.
type Ending = mpsc::Receiver<Result<()>>;

pub(crate) struct Disk {
    current: Mutex<Current>,
    /// Dropped last, so that the next copy finds the database closed.
    folder: Arc<Folder>,
}

struct Current {
    path: PathBuf,
    /// Opened at the first use.
    database: Option<Database>,
    /// The keyspaces that tasks have opened. An entry lives as long as the task's store.
    opened: BTreeMap<String, Weak<()>>,
    /// The keyspaces that no task has had since the last call of [`Disk::remove_idle`].
    idle: BTreeSet<String>,
}

impl Disk {
    /// Without a folder it takes the first free one in the user's cache directory.
    pub(crate) fn new(app: &str, backend: Option<Backend>) -> Result<Self> {
        if let Some(Backend::Disk(parent)) = backend {
            let folder = parent.join(app);
            let problem = "another instance uses it. Give each instance its own folder".to_owned();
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
        let Some(locked) = Folder::lock(folder)? else {
            return Ok(None);
        };
        adopt_replacement(folder).map_err(|error| unusable(folder, &error))?;
        Ok(Some(Self {
            folder: Arc::new(locked),
            current: Mutex::new(Current {
                path: folder.join(DATABASE),
                database: None,
                opened: BTreeMap::new(),
                idle: BTreeSet::new(),
            }),
        }))
    }

    fn current(&self) -> MutexGuard<'_, Current> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn with_database<T>(&self, call: impl FnOnce(&Database) -> fjall::Result<T>) -> Result<T> {
        // A session that ends for another reason drops the error of the write.
        if self.folder.is_stuck.load(Ordering::Relaxed) {
            return Err(self.folder.stuck());
        }
        self.folder.require_lock()?;
        let Current { path, database, .. } = &mut *self.current();
        guarded(&self.folder.path, || match database {
            Some(open) => call(open),
            None => call(database.insert(open_database(path, file_limit())?)),
        })
    }

    pub(crate) fn open(&self, log: TopicId, partition: u32) -> Result<Store> {
        let (saved, offset, last) = self.checkpoint(&name_of(log, partition))?;
        Ok(match last {
            Some(last) => Store::ending_in(Box::new(saved), last),
            None => Store::new(Some(Box::new(saved)), offset),
        })
    }

    /// When the checkpoint that [`open`](Self::open) would find was last complete.
    pub(super) fn complete_at(&self, log: TopicId, partition: u32) -> Result<Option<Time>> {
        let name = name_of(log, partition);
        self.with_database(|database| {
            if !database.keyspace_exists(&name) {
                return Ok(None);
            }
            Ok(usable_header(&database.keyspace(&name, options)?)?.map(|it| it.0.complete_at))
        })
    }

    /// A task's checkpoint, its offset in the state log, and the last record before that.
    fn checkpoint(&self, name: &str) -> Result<(Saved, u64, Option<Landmark>)> {
        let in_use = Arc::new(());
        {
            let mut current = self.current();
            current.idle.remove(name);
            current
                .opened
                .insert(name.to_owned(), Arc::downgrade(&in_use));
        }
        self.with_database(|database| {
            let mut keyspace = database.keyspace(name, options)?;
            let header = usable_header(&keyspace)?;
            if header.is_none() && !keyspace.is_empty()? {
                database.delete_keyspace(keyspace)?;
                keyspace = database.keyspace(name, options)?;
            }
            let empty = Header {
                offset: 0,
                complete_at: wall_clock(),
            };
            let (header, last) = header.unwrap_or((empty, None));
            let saved = Saved {
                folder: Arc::clone(&self.folder),
                database: database.clone(),
                keyspace: Arc::new(keyspace),
                complete_at: header.complete_at,
                stored_complete_at: header.complete_at,
                told_at: wall_clock(),
                doubts_until: Time::MIN,
                _in_use: in_use,
            };
            Ok((saved, header.offset, last))
        })
    }

    pub(super) fn retain(&self, logs: &[TopicId]) -> Result<()> {
        self.with_database(|database| {
            for name in database.list_keyspace_names() {
                if !logs.iter().any(|log| name.starts_with(&log.to_string())) {
                    database.delete_keyspace(database.keyspace(&name, options)?)?;
                }
            }
            Ok(())
        })
    }

    /// Deletes the checkpoints that no task has had since the previous call. A copy without any
    /// task may only be waiting for the brokers, and keeps all.
    pub(super) fn remove_idle(&self) -> Result<()> {
        let Current {
            database,
            opened,
            idle,
            ..
        } = &mut *self.current();
        let were_idle = std::mem::take(idle);
        opened.retain(|_, in_use| in_use.strong_count() > 0);
        let Some(database) = database.as_ref().filter(|_| !opened.is_empty()) else {
            return Ok(());
        };
        let names = database.list_keyspace_names().into_iter();
        idle.extend(
            names
                .map(|name| name.to_string())
                .filter(|name| !opened.contains_key(name)),
        );
        self.folder.require_lock()?;
        guarded(&self.folder.path, || {
            for name in idle.intersection(&were_idle) {
                free(database, name, MAX_KEPT_KEYSPACES)?;
            }
            Ok(())
        })
    }

    /// The names of the checkpoints that tasks have had.
    pub(super) fn opened(&self) -> Vec<String> {
        self.current().opened.keys().cloned().collect()
    }

    /// Begins to merge a checkpoint as a whole, if that is due and no other is being merged so.
    pub(super) fn sweep(&self, name: &str) -> Result<()> {
        self.checkpoint(name)?.0.sweep()
    }

    pub(super) fn is_sweeping(&self) -> bool {
        self.folder.is_sweeping()
    }

    /// The copy has ended. A sweep goes on, since the end of the process does it no harm.
    pub(super) fn leave(&self) {
        self.folder.leave();
    }

    /// No sweep may be running.
    pub(super) fn discard(&self) -> Result<()> {
        let mut current = self.current();
        current.database = None;
        self.folder.renew_lock()?;
        let removed = fs::remove_dir_all(&current.path);
        if self.folder.is_stuck.swap(false, Ordering::Relaxed) {
            // The stuck write may have added a file meanwhile. See `adopt_replacement`.
            current.path = self.folder.path.join(REPLACEMENT);
            return Ok(());
        }
        match removed {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(unusable(&self.folder.path, &error))
            }
            _ => Ok(()),
        }
    }
}

fn name_of(log: TopicId, partition: u32) -> String {
    format!("{log}-{partition}")
}

fn usable_header(keyspace: &Keyspace) -> fjall::Result<Option<(Header, Option<Landmark>)>> {
    Ok(keyspace.get(HEADER_KEY)?.and_then(|bytes| {
        let (header, rest) = postcard::take_from_bytes::<Header>(&bytes).ok()?;
        (age(header.complete_at) < MAX_AGE).then(|| (header, postcard::from_bytes(rest).ok()))
    }))
}

/// A read needs a table's filter and index. In one piece they have megabytes and soon do not fit
/// fjall's cache, so that each read would load them whole.
fn options() -> KeyspaceCreateOptions {
    KeyspaceCreateOptions::default()
        .filter_block_partitioning_policy(PartitioningPolicy::all(true))
        .index_block_partitioning_policy(PartitioningPolicy::all(true))
}

fn age(time: Time) -> Duration {
    let millis = wall_clock().as_millis().saturating_sub(time.as_millis());
    Duration::from_millis(millis.try_into().unwrap_or(0))
}

/// Puts the replacement that an earlier copy made, if any, in place of the database.
fn adopt_replacement(folder: &Path) -> io::Result<()> {
    let (database, replacement) = (folder.join(DATABASE), folder.join(REPLACEMENT));
    if !replacement.try_exists()? {
        return Ok(());
    }
    if database.try_exists()? {
        fs::remove_dir_all(&database)?;
    }
    fs::rename(replacement, database)
}

/// In postcard. A [`Landmark`] follows it, unless the store knows of none.
#[derive(Serialize, Deserialize)]
struct Header {
    offset: u64,
    /// It has all records that the log had at this time.
    complete_at: Time,
}

struct Saved {
    database: Database,
    keyspace: Arc<Keyspace>,
    /// For the next header, and in the last one.
    complete_at: Time,
    stored_complete_at: Time,
    /// When its store has last told it the lag.
    told_at: Time,
    /// A task that stood still or was cut off believes for a while that it still owns the log.
    doubts_until: Time,
    _in_use: Arc<()>,
    /// Dropped last, as in [`Disk`].
    folder: Arc<Folder>,
}

impl Saved {
    /// Runs a write on a thread of its own, which is abandoned once no write to the folder has
    /// ended within `timeout`.
    fn write_within(
        &self,
        timeout: Duration,
        write: impl FnOnce(&Keyspace) -> fjall::Result<()> + Send + 'static,
    ) -> Result<()> {
        let ended = self.spawn(&self.keyspace, write)?;
        self.folder.await_write(|| ended.recv_timeout(timeout).ok())
    }

    /// Begins to merge a whole checkpoint, this one or another, if that is due.
    fn sweep(&self) -> Result<()> {
        self.folder.sweeps().ask(&self.keyspace, |keyspace| {
            let is_due = guarded(&self.folder.path, || sweep::is_due(keyspace))?;
            let begin = || self.spawn(keyspace, Keyspace::major_compact);
            is_due.then(begin).transpose()
        })
    }

    fn spawn(
        &self,
        keyspace: &Keyspace,
        write: impl FnOnce(&Keyspace) -> fjall::Result<()> + Send + 'static,
    ) -> Result<Ending> {
        self.folder.require_lock()?;
        let (folder, keyspace) = (Arc::clone(&self.folder), keyspace.clone());
        // Closing a stuck database could block too, so the writer keeps it open.
        let database = self.database.clone();
        let (report, ended) = mpsc::channel();
        let writer = move || {
            let written = guarded(&folder.path, || {
                // This fails once fjall's thread has ended with an error.
                database.persist(PersistMode::Buffer)?;
                write(&keyspace)
            });
            drop((keyspace, database, folder));
            drop(report.send(written));
        };
        let thread = std::thread::Builder::new().name("highwater-store".to_owned());
        let spawned = thread.spawn(writer);
        spawned.map_err(|error| Error::Invalid(format!("cannot start a thread: {error}")))?;
        Ok(ended)
    }
}

impl Checkpoint for Saved {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        guarded(&self.folder.path, || {
            Ok(self.keyspace.get(key)?.map(|value| value.to_vec()))
        })
    }

    fn may_have_prefix(&self, prefix: &[u8]) -> bool {
        catch_panic(|| self.keyspace.prefix(prefix).next().is_some()).unwrap_or(true)
    }

    fn scan(&self, prefix: &[u8], visit: &mut Visit<'_>) -> Result<()> {
        let mut entries = self.keyspace.prefix(prefix).map(fjall::Guard::into_inner);
        while let Some((key, value)) = guarded(&self.folder.path, || entries.next().transpose())? {
            visit(&key, &value)?;
        }
        Ok(())
    }

    fn write(&mut self, changes: Vec<Change>, offset: u64, last: Option<Landmark>) -> Result<()> {
        self.stored_complete_at = self.complete_at;
        let header = Header {
            offset,
            complete_at: self.complete_at,
        };
        self.write_within(WRITE_TIMEOUT, move |keyspace| {
            let mut ingestion = keyspace.start_ingestion()?;
            for (key, value) in changes {
                match value {
                    Some(value) => ingestion.write(&*key, &*value)?,
                    None => ingestion.write_tombstone(&*key)?,
                }
            }
            let header = match last {
                Some(last) => postcard::to_vec(&(header, last)),
                None => postcard::to_vec(&header),
            };
            ingestion.write(HEADER_KEY, header.map_err(io::Error::other)?)?;
            ingestion.finish()
        })?;
        self.sweep()
    }

    fn clear(&mut self) -> Result<()> {
        self.folder.require_lock()?;
        let name = self.keyspace.name().clone();
        self.keyspace = guarded(&self.folder.path, || {
            (self.database).delete_keyspace(Keyspace::clone(&self.keyspace))?;
            self.database.keyspace(&name, options).map(Arc::new)
        })?;
        [self.complete_at, self.stored_complete_at] = [wall_clock(); 2];
        Ok(())
    }

    fn is_congested(&self) -> bool {
        // The next write reports what a panic means.
        catch_panic(|| self.keyspace.l0_table_count() >= MAX_UNMERGED_TABLES).unwrap_or(false)
    }

    fn is_stalled(&self) -> bool {
        // fjall makes one merge for each write, and state that fills several levels needs more.
        let tables = catch_panic(|| self.keyspace.l0_table_count()).unwrap_or(0);
        (MAX_UNMERGED_TABLES..MAX_HURRIED_TABLES).contains(&tables)
            && self.database.active_compactions() == 0
    }

    fn needs_renewal(&self) -> bool {
        let is_due = self.complete_at > self.stored_complete_at + RENEWAL_INTERVAL;
        // Only a write starts a merge, or finds that merging has failed.
        is_due || self.is_congested()
    }

    fn lag(&self) -> Duration {
        age(self.complete_at)
    }

    fn set_lag(&mut self, lag: Duration) {
        let now = wall_clock();
        if std::mem::replace(&mut self.told_at, now) + RENEWAL_INTERVAL < now {
            self.doubts_until = now + RENEWAL_INTERVAL;
        }
        if self.doubts_until <= now {
            self.complete_at = now - lag;
        }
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
        Ok(Err(fjall::Error::Io(error) | fjall::Error::Storage(fjall::LsmError::Io(error)))) => {
            match error.kind() {
                StorageFull | QuotaExceeded | PermissionDenied | ReadOnlyFilesystem => {
                    return Err(unusable(folder, &error));
                }
                _ => error.to_string(),
            }
        }
        Ok(Err(fjall::Error::Poisoned)) => {
            "its files could not be merged. One is corrupt, or the disk lacks space for eight \
             times the state"
                .to_owned()
        }
        Ok(Err(error)) => format!("one of its files cannot be read ({error:?})"),
        Err(panic) => panic,
    };
    Err(Error::Store {
        folder: folder.to_owned(),
        problem: format!("it is corrupt ({cause})"),
        is_damaged: true,
    })
}

#[cfg(test)]
mod tests;
