//! Files that are read as a whole: bounded, and in the encodings that editors save.

use std::fs::File;
use std::io;
use std::path::Path;

use highwater_formats::encoding::read_bounded;

use crate::failure::Failure;

/// A file that was read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TextFile {
    /// Its name in messages.
    pub(crate) name: String,
    pub(crate) text: String,
}

/// Reads the file, or stdin for `-`. Refuses more than `bytes_max` bytes.
pub(crate) fn read(path: &Path, bytes_max: u64) -> Result<TextFile, Failure> {
    let is_stdin = path == Path::new("-");
    let name = if is_stdin {
        "stdin".to_owned()
    } else {
        path.display().to_string()
    };
    let read = if is_stdin {
        read_bounded(io::stdin().lock(), bytes_max)
    } else {
        File::open(path).and_then(|file| read_bounded(file, bytes_max))
    };
    match read {
        Ok(text) => Ok(TextFile { name, text }),
        Err(error) => Err(Failure::new(format!("cannot read {name}"), error)),
    }
}
