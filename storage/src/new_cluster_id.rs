//! A pending change of cluster id: at its next start, the directory joins a successor cluster.
//!
//! ```text
//!   0        4     8         12     13        29
//!   +--------+-----+---------+------+---------+
//!   | magic  | CRC | version | part | cluster |
//!   | "HWC1" | u32 | u32     | u8   | 16      |
//!   +--------+-----+---------+------+---------+
//! ```
//! The CRC is CRC-32 (IEEE) over what follows it. Part 1: begins; part 2: follows; part 3:
//! stays. A fork adds 128.

use std::path::Path;

use uuid::Uuid;

use crate::checked;
use crate::checkpoint::{read_whole, write_durably};
use crate::error::{Error, Result};
use crate::fs::Fs;

const PATH: &str = "succession";
const MAGIC: [u8; 4] = *b"HWC1";
const VERSION: u32 = 1;
/// The bit of the part that marks a fork. Versions that do not know it refuse the directory.
const FORK: u8 = 0x80;

/// The cluster that a data directory moves to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NewClusterId {
    /// The new cluster.
    pub cluster: Uuid,
    /// What the directory's broker does in it.
    pub part: Part,
    /// Whether the directory is a copy, so that the addresses in it are those of the original.
    pub is_fork: bool,
}

/// A broker's role in the successor cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The cluster starts from this broker's state.
    Begins,
    /// The broker follows the one that started the cluster.
    Follows,
    /// The broker keeps its place among the controllers, which change the cluster together.
    Stays,
}

impl NewClusterId {
    /// Reads the pending change, if any.
    ///
    /// # Errors
    /// [`Error::Corrupt`], [`Error::Io`]: then it is not known which cluster the directory belongs
    /// to.
    pub(crate) fn read(fs: &dyn Fs) -> Result<Option<Self>> {
        if fs.len(Path::new(PATH))?.is_none() {
            return Ok(None);
        }
        let decoded = decode(read_whole(fs, Path::new(PATH))?.into());
        decoded.map(Some).ok_or_else(|| Error::Corrupt {
            path: PATH.to_owned(),
            reason: "its contents are corrupt".to_owned(),
        })
    }

    /// Writes it, durably.
    ///
    /// # Errors
    /// When that fails.
    pub(crate) fn write(self, fs: &dyn Fs) -> Result<()> {
        Ok(write_durably(fs, Path::new(PATH), &encode(self))?)
    }

    /// Removes the file once the change is complete.
    ///
    /// # Errors
    /// If the file cannot be removed. The change is then repeated, which is harmless.
    pub(crate) fn remove(fs: &dyn Fs) -> Result<()> {
        fs.remove_file(Path::new(PATH))?;
        Ok(fs.sync_dir(Path::new(""))?)
    }
}

fn encode(new_cluster_id: NewClusterId) -> Vec<u8> {
    let part = match new_cluster_id.part {
        Part::Begins => 1,
        Part::Follows => 2,
        Part::Stays => 3,
    };
    let fork = if new_cluster_id.is_fork { FORK } else { 0 };
    let mut body = vec![part | fork];
    body.extend_from_slice(new_cluster_id.cluster.as_bytes());
    checked::encode(MAGIC, VERSION, &body)
}

fn decode(bytes: Vec<u8>) -> Option<NewClusterId> {
    let mut body = checked::decode(MAGIC, VERSION, bytes)?;
    let byte = body.u8()?;
    let part = match byte & !FORK {
        1 => Part::Begins,
        2 => Part::Follows,
        3 => Part::Stays,
        _ => return None,
    };
    let cluster = Uuid::from_slice(&body.bytes(16)?).ok()?;
    Some(NewClusterId {
        cluster,
        part,
        is_fork: byte & FORK != 0,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_of_a_succession_are_these() {
        let new_cluster_id = NewClusterId {
            cluster: Uuid::from_u128(0x0102),
            part: Part::Follows,
            is_fork: false,
        };
        let fork = NewClusterId {
            part: Part::Stays,
            is_fork: true,
            ..new_cluster_id
        };
        assert_eq!(encode(fork)[8..13], [1, 0, 0, 0, 0x83]);
        assert_eq!(decode(encode(fork)), Some(fork));
        let bytes = encode(new_cluster_id);
        assert_eq!(bytes[8..13], [1, 0, 0, 0, 2]);
        assert_eq!(bytes[13..27], [0; 14]);
        assert_eq!(bytes[27..], [1, 2]);
        assert_eq!(decode(bytes.clone()), Some(new_cluster_id));
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(flipped), None, "bit {bit}");
        }
    }
}
