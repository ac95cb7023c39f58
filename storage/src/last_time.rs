//! The last wall-clock time that the data directory recorded. It reveals a clock that was set wrong
//! while the broker was down.
//!
//! ```text
//!   0        4     8         12
//!   +--------+-----+---------+---------+
//!   | magic  | CRC | version | time    |
//!   | "HWT1" | u32 | u32     | i64, ms |
//!   +--------+-----+---------+---------+
//! ```
//! The CRC is CRC-32 (IEEE) over what follows it.

use std::path::Path;

use crate::checked;
use crate::checkpoint::{read_whole, write_whole};
use crate::fs::{self, Fs};

const PATH: &str = "time";
const MAGIC: [u8; 4] = *b"HWT1";
const VERSION: u32 = 1;

/// The time that was written last, in milliseconds since the Unix epoch. `None` if it is missing or
/// unreadable; it is only a hint.
pub(crate) fn read(fs: &dyn Fs) -> Option<i64> {
    let bytes = read_whole(fs, Path::new(PATH)).ok()?;
    decode(bytes.into())
}

/// Writes the time in the place of the one before.
///
/// # Errors
/// If the write fails. The previous time then remains.
pub(crate) fn write(fs: &dyn Fs, time_ms: i64) -> fs::Result<()> {
    write_whole(fs, Path::new(PATH), &encode(time_ms))
}

fn encode(time_ms: i64) -> Vec<u8> {
    checked::encode(MAGIC, VERSION, &time_ms.to_le_bytes())
}

fn decode(bytes: Vec<u8>) -> Option<i64> {
    let mut body = checked::decode(MAGIC, VERSION, bytes)?;
    body.i64()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fs::MemoryFs;

    #[test]
    fn bytes_of_the_time_are_these() {
        let bytes = encode(-0x0102);
        assert_eq!(
            bytes[8..],
            [1, 0, 0, 0, 0xfe, 0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff]
        );
        assert_eq!(decode(bytes.clone()), Some(-0x0102));
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(flipped), None, "bit {bit}");
        }
    }

    #[test]
    fn the_last_time_that_was_written_is_read() {
        let fs = MemoryFs::new(1 << 20);
        assert_eq!(read(&fs), None);
        for time_ms in [7, 5] {
            write(&fs, time_ms).unwrap();
            assert_eq!(read(&fs), Some(time_ms));
        }
    }
}
