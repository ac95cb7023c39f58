//! What the backup needs of a bucket.

use std::ops::Range;

use bytes::Bytes;

/// Why the backup cannot go on.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// It may succeed later.
    #[error("{0}")]
    Unavailable(String),
    /// An object is absent, or not as it was written.
    #[error("the object {path} is lost: {reason}")]
    Lost {
        /// Its path.
        path: String,
        /// What was found.
        reason: String,
    },
}

/// An object in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// Its whole path.
    pub path: String,
    /// Its size.
    pub bytes: u64,
}

/// A bucket. Each call blocks, and gives [`Error::Unavailable`] unless it is sure of its answer.
#[expect(clippy::missing_errors_doc, reason = "all fail alike")]
pub trait Objects: Sync {
    /// Writes an object, and reads it back.
    fn put(&self, path: &str, bytes: Bytes) -> Result<(), Error>;

    /// Reads a part of an object, or all of it. [`Error::Lost`] if it is absent or too short.
    fn get(&self, path: &str, range: Option<Range<u64>>) -> Result<Bytes, Error>;

    /// All objects below a folder. Every write that has ended is among them.
    fn list(&self, folder: &str) -> Result<Vec<Listed>, Error>;

    /// The paths of the folders in a folder, or with `""` the outermost ones.
    fn folders(&self, parent: &str) -> Result<Vec<String>, Error>;

    /// Deletes objects, also such as are not there.
    fn delete(&self, paths: &[String]) -> Result<(), Error>;

    /// How many requests are worth making at a time.
    fn parallelism(&self) -> usize {
        1
    }
}

/// Does `work` for each item, on a thread each if the bucket gains from that. The results are in
/// the order of the items.
pub(crate) fn side_by_side<I: Sync, T: Send>(
    objects: &dyn Objects,
    items: &[I],
    work: impl Fn(&I) -> Result<T, Error> + Sync,
) -> Vec<Result<T, Error>> {
    if objects.parallelism() == 1 || items.len() == 1 {
        return items.iter().map(work).collect();
    }
    std::thread::scope(|scope| {
        let threads: Vec<_> = items
            .iter()
            .map(|item| scope.spawn(|| work(item)))
            .collect();
        let panicked = |_| Err(Error::Unavailable("a thread panicked".to_owned()));
        threads
            .into_iter()
            .map(|it| it.join().unwrap_or_else(panicked))
            .collect()
    })
}

impl Error {
    pub(crate) fn lost(path: &str, reason: impl ToString) -> Self {
        let (path, reason) = (path.to_owned(), reason.to_string());
        Self::Lost { path, reason }
    }
}

/// Reads and decodes. A second read tells a mangled answer from a damaged object.
pub(crate) fn read<T>(
    objects: &dyn Objects,
    path: &str,
    range: Option<Range<u64>>,
    decode: impl Fn(Bytes) -> Result<T, String>,
) -> Result<T, Error> {
    match decode(objects.get(path, range.clone())?) {
        Ok(decoded) => Ok(decoded),
        Err(_) => decode(objects.get(path, range)?).map_err(|why| Error::lost(path, why)),
    }
}
