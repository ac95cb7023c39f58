//! The start counter of a data directory, used to detect a stale copy of it.
//!
//! Each start of a broker takes the next number, durably, and tells the cluster. A number that the
//! cluster already knows means that the directory is an old copy.
//!
//! ```text
//!   0        4     8         12       20
//!   +--------+-----+---------+--------+-------------+
//!   | magic  | CRC | version | number | is set back |
//!   | "HWS1" | u32 | u32     | u64    | u8          |
//!   +--------+-----+---------+--------+-------------+
//! ```
//! The CRC is CRC-32 (IEEE) over what follows it.

use std::path::Path;

use crate::checked;
use crate::checkpoint::{read_whole, write_durably};
use crate::fs::{self, Fs};

const PATH: &str = "starts";
const MAGIC: [u8; 4] = *b"HWS1";
const VERSION: u32 = 1;

/// The starts of a data directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Starts {
    /// Number of the last start; 0 before the first.
    pub number: u64,
    /// Whether the directory turned out to be an old copy, and the cluster has not taken note of
    /// that yet.
    pub is_set_back: bool,
}

impl Starts {
    /// Reads the counter. An unreadable file counts as 0, so the cluster treats the directory as a
    /// stale copy and does not trust it.
    ///
    /// # Errors
    /// When the file system does not answer.
    pub(crate) fn read(fs: &dyn Fs) -> fs::Result<Self> {
        if fs.len(Path::new(PATH))?.is_none() {
            return Ok(Self::default());
        }
        let decoded = read_whole(fs, Path::new(PATH))
            .ok()
            .and_then(|bytes| decode(bytes.into()));
        Ok(decoded.unwrap_or_else(|| {
            tracing::warn!(path = PATH, "the number of starts cannot be read");
            Self::default()
        }))
    }

    /// Writes it, durably.
    ///
    /// # Errors
    /// When that fails; what was there before is then still there.
    pub(crate) fn write(self, fs: &dyn Fs) -> fs::Result<()> {
        write_durably(fs, Path::new(PATH), &encode(self))
    }
}

fn encode(starts: Starts) -> Vec<u8> {
    let mut body = starts.number.to_le_bytes().to_vec();
    body.push(u8::from(starts.is_set_back));
    checked::encode(MAGIC, VERSION, &body)
}

fn decode(bytes: Vec<u8>) -> Option<Starts> {
    let mut body = checked::decode(MAGIC, VERSION, bytes)?;
    Some(Starts {
        number: body.u64()?,
        is_set_back: body.flag()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_of_the_starts_are_these() {
        let starts = Starts {
            number: 0x0102,
            is_set_back: true,
        };
        let bytes = encode(starts);
        assert_eq!(bytes[8..], [1, 0, 0, 0, 2, 1, 0, 0, 0, 0, 0, 0, 1]);
        assert_eq!(decode(bytes.clone()), Some(starts));
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(flipped), None, "bit {bit}");
        }
    }
}
