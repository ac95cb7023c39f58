//! Text in the encodings that editors save.

use std::io::{self, Read};

use encoding_rs_io::DecodeReaderBytesBuilder;

/// The error for text in an encoding that cannot be recognised.
pub(crate) const NOT_UTF8: &str = "not UTF-8: save the file as UTF-8";

/// Drops a byte-order mark, and converts UTF-16 that has one. Other bytes pass unchanged.
pub(crate) fn to_utf8(input: impl Read) -> impl Read {
    DecodeReaderBytesBuilder::new()
        .utf8_passthru(true)
        .strip_bom(true)
        .build(input)
}

/// Reads a text of at most `bytes_max` bytes. All its line ends become `\n`.
pub fn read_bounded(input: impl Read, bytes_max: u64) -> io::Result<String> {
    let mut text = Vec::new();
    let bytes = to_utf8(input).take(bytes_max + 1).read_to_end(&mut text)?;
    if bytes as u64 > bytes_max {
        let why = format!("it is longer than {bytes_max} bytes: is this the right file?");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, why));
    }
    let text = std::str::from_utf8(&text).map_err(|error| {
        let line = memchr::memchr_iter(b'\n', &text[..error.valid_up_to()]).count() + 1;
        io::Error::new(
            io::ErrorKind::InvalidData,
            format!("line {line} is {NOT_UTF8}"),
        )
    })?;
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_too_long_is_not_read_to_its_end() {
        let error = read_bounded(io::repeat(b'x'), 100).unwrap_err();
        assert!(error.to_string().contains("100 bytes"), "{error}");
        assert_eq!(read_bounded(&b"abc"[..], 3).unwrap(), "abc");
    }
}
