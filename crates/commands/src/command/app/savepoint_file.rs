//! The file of a savepoint: lines of JSON.
//!
//! ```text
//! the head      {"savepoint":2,"app":..,"plan":..,"offsets":[..],"topics":[..],"dead":..}
//! each record   {"topic":..,"partition":..,"key":..,"value":..,"headers":[..]}, bytes in base64
//! the end       {"crc32":..}, of the lines before it
//! ```

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};
use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine};
use highwater_streams_plan::{Plan, VERSION};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tempfile::NamedTempFile;

use super::ledger::Ledger;

/// Begins the name of a file that is being written. A command that is killed leaves it.
const UNFINISHED: &str = "unfinished-savepoint-";
/// Above the largest record of an app in base64.
const MAX_LINE_BYTES: u64 = 32 << 20;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Head {
    /// The version of the plan, which is also that of the records. So an older `highwater` refuses
    /// exactly the savepoints whose records it does not know.
    pub(super) savepoint: u32,
    pub(super) app: String,
    pub(super) plan: Plan,
    /// In a repartition or retry topic the offset is 0, because only unread records are saved.
    pub(super) offsets: Vec<SavedOffset>,
    /// The plan topic, the changelogs, the repartition topics and the retry topics.
    pub(super) topics: Vec<SavedTopic>,
    /// Without it, a restore counts for a replay as a reset to `offsets`.
    pub(super) dead: Option<Ledger>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SavedOffset {
    pub(super) topic: String,
    pub(super) partition: u32,
    pub(super) offset: u64,
    pub(super) metadata: String,
    /// The id of a topic that the plan does not name, because only an earlier program has read it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) former_input: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SavedTopic {
    pub(super) name: String,
    pub(super) partitions: u32,
    pub(super) replication_factor: u32,
    pub(super) configs: BTreeMap<String, String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SavedRecord {
    pub(super) topic: String,
    pub(super) partition: u32,
    pub(super) key: Option<Binary>,
    pub(super) value: Option<Binary>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) headers: Vec<(String, Option<Binary>)>,
}

#[derive(Debug)]
pub(super) struct Binary(pub(super) Vec<u8>);

impl Serialize for Binary {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&BASE64_STANDARD.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Binary {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let decoded = BASE64_STANDARD.decode(String::deserialize(deserializer)?);
        decoded.map(Self).map_err(D::Error::custom)
    }
}

#[derive(Serialize, Deserialize)]
struct End {
    crc32: u32,
}

/// The file gets its name only when it is whole, and only its owner may read it.
pub(super) struct Writer {
    file: BufWriter<NamedTempFile>,
    checksum: crc32fast::Hasher,
}

impl Writer {
    pub(super) fn beside(path: &Path) -> io::Result<Self> {
        Ok(Self {
            file: BufWriter::new(NamedTempFile::with_prefix_in(UNFINISHED, folder_of(path))?),
            checksum: crc32fast::Hasher::new(),
        })
    }

    pub(super) fn line(&mut self, value: &impl Serialize) -> io::Result<()> {
        let line = serde_json::to_vec(value)?;
        self.checksum.update(&line);
        self.file.write_all(&line)?;
        self.file.write_all(b"\n")
    }

    pub(super) fn finish(mut self, path: &Path) -> io::Result<()> {
        let crc32 = self.checksum.clone().finalize();
        self.line(&End { crc32 })?;
        let file = self.file.into_inner()?;
        file.as_file().sync_all()?;
        file.persist_noclobber(path)?;
        File::open(folder_of(path))?.sync_all()
    }
}

fn folder_of(path: &Path) -> &Path {
    let parent = path.parent().filter(|it| !it.as_os_str().is_empty());
    parent.unwrap_or(Path::new("."))
}

pub(super) struct Reader {
    file: BufReader<File>,
    /// How many were read.
    lines: u64,
    checksum: crc32fast::Hasher,
}

impl Reader {
    pub(super) fn open(path: &Path) -> io::Result<(Head, Self)> {
        if !path.metadata()?.is_file() {
            let why = "it must be a regular file, because it is read more than once";
            return Err(io::Error::other(why));
        }
        let mut reader = Self {
            file: BufReader::new(File::open(path)?),
            lines: 0,
            checksum: crc32fast::Hasher::new(),
        };
        let line = reader.line()?;
        reader.checksum.update(&line);
        let head: serde_json::Value = serde_json::from_slice(&line).unwrap_or_default();
        match head["savepoint"].as_u64() {
            None => Err(io::Error::other("it is no savepoint")),
            Some(version) if version > VERSION.into() => {
                Err(io::Error::other("a newer highwater has written it"))
            }
            Some(_) => Ok((Head::deserialize(head).map_err(damaged)?, reader)),
        }
    }

    /// `None` at the end, if the checksum is right.
    pub(super) fn record(&mut self) -> io::Result<Option<SavedRecord>> {
        let line = self.line()?;
        if line.starts_with(br#"{"crc32""#) {
            let End { crc32 } = self.parse(&line)?;
            if !self.file.fill_buf()?.trim_ascii().is_empty() {
                return Err(damaged("it goes on after its end"));
            }
            let is_right = crc32 == self.checksum.clone().finalize();
            return is_right
                .then_some(None)
                .ok_or(damaged("its checksum is wrong"));
        }
        self.checksum.update(&line);
        self.parse(&line).map(Some)
    }

    /// The number of the line that was read last.
    pub(super) fn line_number(&self) -> u64 {
        self.lines
    }

    /// Parses the line that was read last.
    fn parse<'a, T: Deserialize<'a>>(&mut self, line: &'a [u8]) -> io::Result<T> {
        match serde_json::from_slice(line) {
            Ok(value) => Ok(value),
            Err(error) if error.is_eof() && self.file.fill_buf()?.is_empty() => {
                Err(damaged("its end is missing"))
            }
            Err(_) => Err(damaged(format_args!("line {} cannot be read", self.lines))),
        }
    }

    fn line(&mut self) -> io::Result<Vec<u8>> {
        let mut line = Vec::new();
        (self.file.by_ref().take(MAX_LINE_BYTES)).read_until(b'\n', &mut line)?;
        self.lines += 1;
        line.truncate(line.trim_ascii_end().len());
        Ok(line)
    }
}

fn damaged(cause: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!("it is corrupt: {cause}"))
}
