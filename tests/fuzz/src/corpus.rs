//! The inputs that are checked in.
//!
//! `found/TARGET/NAME` once broke a promise. `corpus/TARGET.gz` holds inputs that reached code
//! which no smaller one did, each behind its length as a big-endian `u16`.

use std::fs;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;

use crate::Target;

/// The size of a corpus at most, since every clone keeps every version of it.
const MAX_BYTES: usize = 13 << 10;

fn in_crate(path: String) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

fn file_of(target: &Target) -> PathBuf {
    in_crate(format!("corpus/{}.gz", target.name))
}

/// The seeds, findings and corpus of a target, each input with a name.
///
/// # Errors
/// If a file cannot be read.
pub fn inputs(target: &Target) -> io::Result<Vec<(String, Vec<u8>)>> {
    let numbered = |kind: &'static str, inputs: Vec<Vec<u8>>| {
        let numbered = inputs.into_iter().enumerate();
        numbered.map(move |(number, input)| (format!("{kind}-{number}"), input))
    };
    let mut inputs: Vec<_> = numbered("seed", (target.seeds)()).collect();
    let found = in_crate(format!("found/{}", target.name));
    if found.exists() {
        inputs.extend(files(&found)?);
    }
    inputs.extend(numbered("corpus", packed(target)?));
    Ok(inputs)
}

/// The corpus of a target; empty if it has none.
///
/// # Errors
/// If its file cannot be read.
pub fn packed(target: &Target) -> io::Result<Vec<Vec<u8>>> {
    let (file, mut bytes) = (file_of(target), Vec::new());
    if file.exists() {
        GzDecoder::new(fs::File::open(file)?).read_to_end(&mut bytes)?;
    }
    let (mut rest, mut inputs) = (&bytes[..], Vec::new());
    while let Some((length, after)) = rest.split_first_chunk() {
        let split = after.split_at_checked(u16::from_be_bytes(*length).into());
        let (input, after) = split.ok_or(io::ErrorKind::UnexpectedEof)?;
        inputs.push(input.to_vec());
        rest = after;
    }
    Ok(inputs)
}

/// Writes the [`inputs`] of a target into a folder.
///
/// # Errors
/// If a file cannot be read or written.
pub fn unpack(target: &Target, folder: &Path) -> io::Result<()> {
    fs::create_dir_all(folder)?;
    let mut inputs = inputs(target)?.into_iter();
    inputs.try_for_each(|(name, input)| fs::write(folder.join(name), input))
}

/// Makes the files of a folder the corpus of a target: the smallest, as many as fit.
///
/// # Errors
/// If a file cannot be read or written.
pub fn pack(target: &Target, folder: &Path) -> io::Result<()> {
    let mut inputs: Vec<_> = files(folder)?.into_iter().map(|file| file.1).collect();
    inputs.sort_by_key(Vec::len);
    loop {
        let bytes = compress(inputs.clone())?;
        if bytes.len() <= MAX_BYTES {
            return fs::write(file_of(target), bytes);
        }
        inputs.truncate(inputs.len() * 49 / 50);
    }
}

fn compress(mut inputs: Vec<Vec<u8>>) -> io::Result<Vec<u8>> {
    // Similar inputs compress better side by side.
    inputs.sort();
    let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
    for input in inputs {
        let length = u16::try_from(input.len()).map_err(io::Error::other)?;
        encoder.write_all(&length.to_be_bytes())?;
        encoder.write_all(&input)?;
    }
    encoder.finish()
}

fn files(folder: &Path) -> io::Result<Vec<(String, Vec<u8>)>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        files.push((name, fs::read(entry.path())?));
    }
    files.sort();
    Ok(files)
}
