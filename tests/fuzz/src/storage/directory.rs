//! Small data directories, as a store writes them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use highwater_proto::batch;
use highwater_storage::fs::{Fs, MemoryFs};
use highwater_storage::{
    AppliedState, Config, FrameKind, HardState, Log, LogId, LogSpec, NewClusterId, NewFrame,
    Offset, Opened, Part, RaftIndex, Result, Store, Term, Turn,
};
use uuid::Uuid;

use super::checksums::SALT;

const DISK_BYTES: u64 = 2 << 20;

pub(super) fn open(fs: &Arc<MemoryFs>) -> Result<Opened> {
    let config = Config {
        journal_file_bytes: 48 << 10,
        min_free_bytes: 0,
        reserve_bytes: 0,
        first_segment_bytes: 8 << 10,
        head_bytes: 512,
        pool_bytes: 0,
        inline_snapshot_bytes: 8,
        ..Config::default()
    };
    Store::open(fs.clone(), Box::new(|| SALT), config)
}

pub(super) fn frame(index: u64, term: u64, kind: FrameKind) -> NewFrame {
    let is_batch = kind == FrameKind::Batch;
    NewFrame {
        index: RaftIndex(index),
        term: Term(term),
        kind,
        offset_count: if is_batch { 2 } else { 0 },
        max_timestamp_ms: 1_000 + (index % 10).cast_signed(),
        payload: match is_batch {
            true => batch::empty(highwater_proto::Offset(0), 2, 0),
            false => Bytes::from_static(b"e"),
        },
    }
}

fn applied(index: u64, term: u64, snapshot: &'static str) -> AppliedState {
    AppliedState {
        index: RaftIndex(index),
        term: Term(term),
        conf_state: Bytes::from_static(b"c"),
        snapshot: snapshot.into(),
    }
}

fn create(store: &Store, turn: &mut Turn, id: u64) -> Result<Log> {
    let spec = LogSpec {
        directory: format!("topics/{id}"),
        max_segment_bytes: 16 << 10,
        write_caching: false,
    };
    store.create_log(turn, LogId(id), spec, applied(0, 0, ""))
}

fn synced<T>(store: &Store, write: impl FnOnce(&mut Turn) -> Result<T>) -> Result<T> {
    let mut turn = store.turn();
    let written = write(&mut turn)?;
    store.submit(turn);
    store.sync().map(|_| written)
}

/// Writes a log with a segment, and one that is only a head, and a checkpoint of them.
fn begin(fs: &Arc<MemoryFs>) -> Result<(Arc<Store>, [Log; 2])> {
    use FrameKind::{Batch, Events};
    let store = open(fs)?.store;
    let mut logs = synced(&store, |turn| {
        let mut logs = [create(&store, turn, 1)?, create(&store, turn, 2)?];
        let frames = [(1, 1, Events), (2, 1, Batch), (3, 2, Batch), (4, 2, Batch)];
        logs[0].append(turn, &frames.map(|(at, term, kind)| frame(at, term, kind)))?;
        logs[1].append(turn, &[frame(1, 1, Events)])?;
        Ok(logs)
    })?;
    let mut checkpoint = store.begin_checkpoint()?;
    checkpoint.sync_segments()?;
    checkpoint.finish(vec![
        logs[0].capture(applied(2, 1, "a snapshot in a file")),
        logs[1].capture(applied(1, 1, "inline")),
    ])?;
    Ok((store, logs))
}

/// Writes groups with the kinds of records that a running broker journals.
fn go_on(store: &Store, [mut first, mut second]: [Log; 2]) -> Result<()> {
    synced(store, |turn| {
        let hard_state = HardState {
            term: Term(3),
            vote: 1,
            commit: RaftIndex(3),
        };
        first.set_hard_state(turn, hard_state);
        first.append(turn, &[frame(5, 2, FrameKind::Batch)])
    })?;
    synced(store, |turn| {
        first.truncate_suffix(turn, RaftIndex(4))?;
        first.append(turn, &[frame(4, 3, FrameKind::Batch)])
    })?;
    let third = synced(store, |turn| {
        second.install_snapshot(turn, applied(9, 2, "s"), Offset(0), Offset(0))?;
        second.append(turn, &[frame(10, 2, FrameKind::Events)])?;
        create(store, turn, 3)
    })?;
    synced(store, |turn| {
        store.delete_log(turn, third);
        first.set_write_caching(turn, true)?;
        first.set_write_caching(turn, false)
    })
}

/// The files of a store.
pub(super) struct Directory {
    folders: Vec<PathBuf>,
    files: BTreeMap<PathBuf, Vec<u8>>,
}

impl Directory {
    /// With all in its checkpoint.
    pub(super) fn checkpointed() -> Self {
        Self::written(|fs| begin(fs).map(drop))
    }

    /// With groups in its journal behind the checkpoint.
    pub(super) fn journaled() -> Self {
        Self::written(|fs| begin(fs).and_then(|(store, logs)| go_on(&store, logs)))
    }

    /// With each of the small files.
    pub(super) fn with_small_files() -> Self {
        Self::written(|fs| {
            let (store, _logs) = begin(fs)?;
            store.adopt(Uuid::from_u128(1), 1)?;
            store.begin_start()?;
            store.note_time(1_000)?;
            store.prepare_new_cluster_id(NewClusterId {
                cluster: Uuid::from_u128(2),
                part: Part::Begins,
                is_fork: false,
            })?;
            store.close()
        })
    }

    fn written(write: impl FnOnce(&Arc<MemoryFs>) -> Result<()>) -> Self {
        let fs = Arc::new(MemoryFs::new(DISK_BYTES));
        let mut directory = Self {
            folders: Vec::new(),
            files: BTreeMap::new(),
        };
        let copied = write(&fs).and_then(|()| directory.copy(&fs, Path::new("")));
        copied.expect("the disk has room");
        directory
    }

    fn copy(&mut self, fs: &MemoryFs, folder: &Path) -> Result<()> {
        for entry in fs.list(folder)? {
            let path = folder.join(entry.name);
            if entry.is_dir {
                self.copy(fs, &path)?;
                self.folders.push(path);
            } else {
                let file = fs.open(&path)?;
                let mut bytes = vec![0; usize::try_from(file.len()).expect("a small file")];
                file.read_exact_at(&mut bytes, 0)?;
                self.files.insert(path, bytes);
            }
        }
        Ok(())
    }

    fn newest_first(&self, extension: &str) -> impl Iterator<Item = (&Path, &[u8])> {
        let files = self.files.iter().rev();
        let files = files.filter(move |(path, _)| path.to_string_lossy().ends_with(extension));
        files.map(|(path, bytes)| (path.as_path(), &bytes[..]))
    }

    /// The last file with this extension.
    pub(super) fn last(&self, extension: &str) -> (&Path, &[u8]) {
        self.newest_first(extension).next().expect("such a file")
    }

    /// The last file of the journal that is in use.
    pub(super) fn journal(&self) -> (&Path, &[u8]) {
        let mut files = self.newest_first(".journal");
        let used = files.find(|(_, bytes)| bytes.starts_with(b"HWJ1"));
        used.expect("a journal")
    }

    /// A disk with the directory, in which one file has other bytes.
    pub(super) fn with(&self, changed: &Path, other: &[u8]) -> Arc<MemoryFs> {
        let fs = MemoryFs::new(DISK_BYTES);
        for folder in &self.folders {
            fs.create_dir_all(folder).expect("a folder");
        }
        for (path, bytes) in &self.files {
            let bytes = if path == changed { other } else { bytes };
            let file = fs.create(path, bytes.len() as u64).expect("room");
            file.write_all_at(bytes, 0).expect("room");
        }
        Arc::new(fs)
    }
}
