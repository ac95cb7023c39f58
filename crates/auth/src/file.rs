//! Small files with credentials or settings: bounded, and in the encodings that editors save.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use zeroize::Zeroizing;

/// The content of a file. Its memory is wiped when it is dropped.
pub type Content = Zeroizing<Vec<u8>>;

/// Reads a file of at most `max_bytes`, a multiple of 1 KiB.
///
/// # Errors
/// The file cannot be read, or is larger.
pub fn read(path: &Path, max_bytes: usize) -> io::Result<Content> {
    let mut content = Content::default();
    let mut file = File::open(path)?.take(max_bytes as u64 + 1);
    if file.read_to_end(&mut content)? > max_bytes {
        let limit = match max_bytes >> 20 {
            0 => format!("{} KiB", max_bytes >> 10),
            mebibytes => format!("{mebibytes} MiB"),
        };
        return Err(invalid(format!("the file is larger than {limit}")));
    }
    Ok(content)
}

/// Reads UTF-8, or UTF-16 with a byte-order mark. The mark is left out.
///
/// # Errors
/// As [`read`], and for any other encoding.
pub fn read_text(path: &Path, max_bytes: usize) -> io::Result<Zeroizing<String>> {
    let content = read(path, max_bytes)?;
    let text = match content.as_slice() {
        [0xff, 0xfe, units @ ..] => utf_16(units, u16::from_le_bytes),
        [0xfe, 0xff, units @ ..] => utf_16(units, u16::from_be_bytes),
        bytes => utf_8(bytes),
    };
    text.map(Zeroizing::new)
}

/// Whether users other than the owner and the members of its group may read or change a file.
#[cfg(unix)]
pub fn is_open_to_others(path: &Path) -> bool {
    use std::os::unix::fs::PermissionsExt as _;
    path.metadata().is_ok_and(|found| {
        // The mode of a pipe or a terminal says nothing about who sees what passes through it.
        let access = match (found.is_file(), found.is_dir()) {
            (true, _) => 0o006,
            (_, true) => 0o001,
            _ => 0,
        };
        found.permissions().mode() & access != 0
    })
}

fn utf_8(bytes: &[u8]) -> io::Result<String> {
    let text = str::from_utf8(bytes).map_err(|error| {
        let lines = bytes[..error.valid_up_to()].split(|byte| *byte == b'\n');
        let line = lines.count();
        invalid(format!("line {line} is not UTF-8: save the file as UTF-8"))
    })?;
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

fn utf_16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> io::Result<String> {
    let (units, rest) = bytes.as_chunks();
    let text: Result<String, _> = char::decode_utf16(units.iter().copied().map(unit)).collect();
    let text = text.ok().filter(|_| rest.is_empty());
    text.ok_or_else(|| invalid("the file is corrupt UTF-16: save it as UTF-8".to_owned()))
}

fn invalid(problem: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, problem)
}

#[cfg(test)]
mod tests {
    use std::fs::{Permissions, set_permissions, write};
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn text_is_read_in_each_encoding_with_a_mark_and_others_are_named() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let read = |content: Vec<u8>| {
            write(&file, content).unwrap();
            read_text(file.path(), 1 << 10).map_err(|error| error.to_string())
        };
        let marked = "\u{feff}pä\u{1f511}\r\n";
        for content in [
            marked.into(),
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        ] {
            assert_eq!(*read(content).unwrap(), "pä\u{1f511}\r\n");
        }
        for (content, told) in [
            (b"a\np\xe4".to_vec(), "line 2 is not UTF-8"),
            (b"\xff\xfea\0b".to_vec(), "corrupt UTF-16"),
            (vec![b'x'; 1025], "larger than 1 KiB"),
        ] {
            let error = read(content).unwrap_err();
            assert!(error.contains(told), "{error}");
        }
    }

    #[test]
    fn only_the_bits_of_other_users_make_a_file_open() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("key");
        assert!(!is_open_to_others(&file));
        write(&file, "").unwrap();
        for (path, mode, is_open) in [
            (file.as_path(), 0o640, false),
            (&file, 0o644, true),
            (&file, 0o602, true),
            (directory.path(), 0o750, false),
            (directory.path(), 0o711, true),
        ] {
            set_permissions(path, Permissions::from_mode(mode)).unwrap();
            assert_eq!(is_open_to_others(path), is_open, "{mode:o}");
        }
    }
}
