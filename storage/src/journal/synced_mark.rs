//! A note outside the journal of a group that was synced.
//!
//! Only later groups vouch for a group, so nothing in the journal shows that its end is gone. This
//! mark names the first group with records in the newest file, and then now and again the latest.
//! It is a lower bound, so one that is old, damaged or missing only says less.
//!
//! ```text
//!   0        4     8         12
//!   +--------+-----+---------+-------+
//!   | magic  | CRC | version | group |
//!   | "HWY1" | u32 | u32     | u64   |
//!   +--------+-----+---------+-------+
//! ```

use std::path::Path;

use crate::checked;
use crate::checkpoint::read_whole;
use crate::fs::{self, Fs};

const PATH: &str = "synced";
const MAGIC: [u8; 4] = *b"HWY1";
const VERSION: u32 = 1;

/// The group that the mark names, or 0.
pub(super) fn read(fs: &dyn Fs) -> u64 {
    let bytes = read_whole(fs, Path::new(PATH)).unwrap_or_default();
    let body = checked::decode(MAGIC, VERSION, bytes.into());
    body.and_then(|mut body| body.u64()).unwrap_or(0)
}

/// Notes that `group` was synced. It writes in place, because a new file would make the next group
/// wait for the file system.
pub(crate) fn write(fs: &dyn Fs, group: u64) -> fs::Result<()> {
    let bytes = checked::encode(MAGIC, VERSION, &group.to_le_bytes());
    let (path, len) = (Path::new(PATH), bytes.len() as u64);
    let found = fs.len(path)?;
    let file = match found {
        Some(found) if found == len => fs.open(path)?,
        Some(_) => fs.remove_file(path).and_then(|()| fs.create(path, len))?,
        None => fs.create(path, len)?,
    };
    file.write_all_at(&bytes, 0)?;
    file.sync_data()?;
    if found != Some(len) {
        fs.sync_dir(Path::new(""))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fs::SimFs;

    #[test]
    fn bytes_of_a_mark_are_these() {
        let fs = SimFs::new(1);
        assert_eq!(read(&fs), 0);
        write(&fs, 0x0102).unwrap();
        let bytes = &fs.files()[PATH];
        assert_eq!(bytes[..4], *b"HWY1");
        assert_eq!(bytes[8..], [1, 0, 0, 0, 2, 1, 0, 0, 0, 0, 0, 0]);
        assert_eq!(read(&fs), 0x0102);
        fs.corrupt(PATH, |bytes| bytes[15] ^= 1);
        assert_eq!(read(&fs), 0);
    }
}
