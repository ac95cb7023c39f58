//! A file system that shows another one and keeps all changes in memory, so that a recovery can be
//! tried without changing the directory.
//!
//! Memory grows with the pages that are written: for a recovery, with what the journal holds.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::{DirEntry, Error, File, Fs, FsOperation, LockGuard, Map, Result};
use crate::config::{BLOCK_BYTES, BLOCK_LEN};
use crate::mutex::lock;
use crate::sync::Mutex;

/// See the module's documentation.
#[derive(Debug)]
pub(crate) struct OverlayFs {
    base: Arc<dyn Fs>,
    /// The names that were opened or changed.
    nodes: Mutex<BTreeMap<PathBuf, Node>>,
}

#[derive(Clone, Debug)]
enum Node {
    Removed,
    Directory,
    File(Arc<Contents>),
}

/// The bytes of a file, under whatever name.
#[derive(Debug)]
struct Contents {
    /// Its name in the base; `None` if it was created here.
    origin: Option<PathBuf>,
    len: u64,
    /// The pages that were written, by position.
    pages: Mutex<BTreeMap<u64, Vec<u8>>>,
}

/// An open file, or a map of it.
#[derive(Clone, Debug)]
struct Handle {
    contents: Arc<Contents>,
    origin: Option<Arc<dyn File>>,
}

impl OverlayFs {
    pub(crate) fn new(base: Arc<dyn Fs>) -> Self {
        Self {
            base,
            nodes: Mutex::default(),
        }
    }

    fn node(&self, path: &Path) -> Option<Node> {
        lock(&self.nodes).get(path).cloned()
    }

    fn set(&self, path: &Path, node: Node) {
        lock(&self.nodes).insert(path.to_owned(), node);
    }

    fn contents(&self, operation: FsOperation, path: &Path) -> Result<Arc<Contents>> {
        let not_found = || Error::new(operation, path, io::ErrorKind::NotFound);
        match self.node(path) {
            Some(Node::File(contents)) => Ok(contents),
            Some(_) => Err(not_found()),
            None => {
                let len = self.base.len(path)?.ok_or_else(not_found)?;
                Ok(self.add_file(path, Some(path.to_owned()), len))
            }
        }
    }

    fn add_file(&self, path: &Path, origin: Option<PathBuf>, len: u64) -> Arc<Contents> {
        let pages = Mutex::default();
        let contents = Arc::new(Contents { origin, len, pages });
        self.set(path, Node::File(Arc::clone(&contents)));
        contents
    }
}

impl Fs for OverlayFs {
    fn create(&self, path: &Path, len: u64) -> Result<Arc<dyn File>> {
        if self.len(path)?.is_some() {
            let taken = io::ErrorKind::AlreadyExists;
            return Err(Error::new(FsOperation::Create, path, taken));
        }
        self.add_file(path, None, len);
        self.open(path)
    }

    fn open(&self, path: &Path) -> Result<Arc<dyn File>> {
        let contents = self.contents(FsOperation::Open, path)?;
        let origin = contents.origin.as_ref().map(|path| self.base.open(path));
        let origin = origin.transpose()?;
        Ok(Arc::new(Handle { contents, origin }))
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        let contents = self.contents(FsOperation::Rename, from)?;
        self.set(from, Node::Removed);
        self.set(to, Node::File(contents));
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> Result<()> {
        self.contents(FsOperation::RemoveFile, path)?;
        self.set(path, Node::Removed);
        Ok(())
    }

    fn remove_dir(&self, path: &Path) -> Result<()> {
        self.set(path, Node::Removed);
        Ok(())
    }

    fn create_dir_all(&self, path: &Path) -> Result<()> {
        for directory in path.ancestors() {
            self.set(directory, Node::Directory);
        }
        Ok(())
    }

    fn sync_dir(&self, _path: &Path) -> Result<()> {
        Ok(())
    }

    fn list(&self, path: &Path) -> Result<Vec<DirEntry>> {
        let below = match (self.node(path), self.base.list(path)) {
            (Some(Node::Removed), _) => {
                return Err(Error::new(FsOperation::List, path, io::ErrorKind::NotFound));
            }
            (Some(Node::Directory), Err(error)) if error.is_not_found() => Vec::new(),
            (_, listed) => listed?,
        };
        let below = below.into_iter().map(|entry| (entry.name, entry.is_dir));
        let mut names: BTreeMap<_, _> = below.collect();
        let nodes = lock(&self.nodes);
        let inside = nodes.range(path.to_owned()..);
        let inside = inside.take_while(|(inner, _)| inner.starts_with(path));
        for (inner, node) in inside.filter(|(inner, _)| inner.parent() == Some(path)) {
            let name = inner.file_name().unwrap_or_default().to_string_lossy();
            match node {
                Node::Removed => names.remove(&*name),
                node => names.insert(name.into_owned(), matches!(node, Node::Directory)),
            };
        }
        let entry = |(name, is_dir)| DirEntry { name, is_dir };
        Ok(names.into_iter().map(entry).collect())
    }

    fn len(&self, path: &Path) -> Result<Option<u64>> {
        match self.node(path) {
            None => self.base.len(path),
            Some(Node::Removed) => Ok(None),
            Some(Node::Directory) => Ok(Some(0)),
            Some(Node::File(contents)) => Ok(Some(contents.len)),
        }
    }

    /// Nothing is taken from the disk, so a full one does not matter.
    fn free_bytes(&self) -> Result<u64> {
        Ok(u64::MAX / 2)
    }

    fn lock(&self, path: &Path) -> Result<LockGuard> {
        self.base.lock(path)
    }

    fn boot_id(&self) -> Option<String> {
        self.base.boot_id()
    }

    fn filesystem_id(&self) -> Result<u64> {
        self.base.filesystem_id()
    }
}

impl Handle {
    fn read_origin(&self, buffer: &mut [u8], position: u64) -> Result<()> {
        buffer.fill(0);
        let origin = self.origin.as_ref();
        origin.map_or(Ok(()), |origin| origin.read_exact_at(buffer, position))
    }

    /// The positions of so many bytes from `position`, if they are inside the file.
    fn range(&self, operation: FsOperation, position: u64, len: usize) -> Result<Range<u64>> {
        let end = position.checked_add(len as u64);
        let end = end.filter(|end| *end <= self.contents.len);
        let path = self.contents.origin.as_deref().unwrap_or(Path::new(""));
        let end = end.ok_or_else(|| Error::new(operation, path, io::ErrorKind::UnexpectedEof))?;
        Ok(position..end)
    }
}

impl File for Handle {
    fn len(&self) -> u64 {
        self.contents.len
    }

    fn write_vectored_all_at(&self, buffers: &mut [IoSlice<'_>], position: u64) -> Result<()> {
        let buffers: Vec<&[u8]> = buffers.iter().map(|buffer| &**buffer).collect();
        let bytes = buffers.concat();
        let range = self.range(FsOperation::Write, position, bytes.len())?;
        let mut pages = lock(&self.contents.pages);
        for start in (page_start(position)..range.end).step_by(BLOCK_LEN) {
            let mut page = pages.remove(&start).unwrap_or_default();
            if page.is_empty() {
                page.resize(to_usize(BLOCK_BYTES.min(self.contents.len - start)), 0);
                self.read_origin(&mut page, start)?;
            }
            copy_overlap((&bytes, position), (&mut page, start));
            pages.insert(start, page);
        }
        Ok(())
    }

    fn read_exact_at(&self, buffer: &mut [u8], position: u64) -> Result<()> {
        let range = self.range(FsOperation::Read, position, buffer.len())?;
        self.read_origin(buffer, position)?;
        for (start, page) in lock(&self.contents.pages).range(page_start(position)..range.end) {
            copy_overlap((page, *start), (&mut *buffer, position));
        }
        Ok(())
    }

    fn sync_data(&self) -> Result<()> {
        Ok(())
    }

    fn map(&self) -> Result<Arc<dyn Map>> {
        Ok(Arc::new(self.clone()))
    }
}

impl Map for Handle {
    fn len(&self) -> u64 {
        self.contents.len
    }

    /// Bytes that fail to be read a second time are zeros, which pass no checksum.
    fn slice(self: Arc<Self>, range: Range<u64>) -> Bytes {
        let mut bytes = vec![0; to_usize(range.end - range.start)];
        if self.read_exact_at(&mut bytes, range.start).is_err() {
            bytes.fill(0);
        }
        bytes.into()
    }

    fn populate(&self, range: Range<u64>) -> Result<()> {
        self.read_exact_at(&mut vec![0; to_usize(range.end - range.start)], range.start)
    }
}

/// Copies the bytes that both have. Each comes with its position in the file.
fn copy_overlap((from, from_start): (&[u8], u64), (to, to_start): (&mut [u8], u64)) {
    let start = from_start.max(to_start);
    let from = &from[to_usize(start - from_start)..];
    let to = &mut to[to_usize(start - to_start)..];
    let len = from.len().min(to.len());
    to[..len].copy_from_slice(&from[..len]);
}

fn page_start(position: u64) -> u64 {
    position - position % BLOCK_BYTES
}

fn to_usize(bytes: u64) -> usize {
    usize::try_from(bytes).expect("it is the size of something in memory")
}
