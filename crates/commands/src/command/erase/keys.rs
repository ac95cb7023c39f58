//! The keys that the user gives.

use std::collections::BTreeSet;
use std::path::PathBuf;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use clap::Args;

use super::WHAT;
use crate::failure::Failure;
use crate::text_file;

const MAX_KEYS: usize = 10_000;
/// So that the request fits into a message of the default size.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// Where the keys come from.
#[derive(Debug, Args)]
pub(super) struct KeyOptions {
    /// A key to erase; can be repeated
    #[arg(short, long, value_name = "KEY")]
    key: Vec<String>,
    /// A file with one key on each line, or - for stdin
    #[arg(long, value_name = "FILE")]
    keys_file: Option<PathBuf>,
    /// The keys are binary, and written in Base64
    #[arg(long)]
    base64: bool,
}

impl KeyOptions {
    /// At least one key. No message repeats a key, because it may end up in a log.
    pub(super) fn read(&self) -> Result<BTreeSet<Bytes>, Failure> {
        let mut keys = BTreeSet::new();
        for key in &self.key {
            let bytes = self.bytes_of(key);
            keys.insert(bytes.map_err(|why| Failure::misuse(WHAT, format!("a --key {why}")))?);
        }
        if let Some(path) = &self.keys_file {
            let file = text_file::read(path, MAX_FILE_BYTES)?;
            let read = self.parse_lines(&file.text);
            keys.extend(
                read.map_err(|why| Failure::new(format!("cannot use {}", file.name), why))?,
            );
        }
        if keys.is_empty() {
            return Err(Failure::misuse(WHAT, "no key is given")
                .remedy("give --key KEY, or --keys-file FILE with one key on each line"));
        }
        if keys.len() > MAX_KEYS {
            let why = format!("{} keys are given, and {MAX_KEYS} are allowed", keys.len());
            return Err(Failure::new(WHAT, why).remedy("split them into several erasures"));
        }
        Ok(keys)
    }

    fn parse_lines(&self, text: &str) -> Result<Vec<Bytes>, String> {
        let mut keys = Vec::new();
        let text = text.replace("\r\n", "\n");
        for (number, line) in (1..).zip(text.split(['\n', '\r'])) {
            if line.trim().is_empty() {
                continue;
            }
            // Such a line would match no record, and the erasure would seem to have succeeded.
            if line.trim() != line {
                return Err(format!(
                    "line {number} begins or ends with white space. Remove that, or give the key \
                     with --key if it belongs to the key"
                ));
            }
            if line.contains('\0') {
                return Err(format!(
                    "line {number} has a NUL character. Save the file as UTF-8, or write binary \
                     keys in Base64 and add --base64"
                ));
            }
            keys.push(
                self.bytes_of(line)
                    .map_err(|why| format!("line {number} {why}"))?,
            );
        }
        Ok(keys)
    }

    fn bytes_of(&self, key: &str) -> Result<Bytes, String> {
        // Most likely a variable of a script was not set.
        if key.is_empty() {
            return Err("is empty".to_owned());
        }
        if !self.base64 {
            return Ok(Bytes::copy_from_slice(key.as_bytes()));
        }
        let decoded = BASE64_STANDARD.decode(key);
        decoded
            .map(Bytes::from)
            .map_err(|_| "is not Base64".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str, base64: bool) -> Result<Vec<Bytes>, String> {
        let options = KeyOptions {
            key: Vec::new(),
            keys_file: None,
            base64,
        };
        options.parse_lines(text)
    }

    #[test]
    fn line_ends_and_blank_lines_make_no_difference() {
        for text in ["ada\nb b", "ada\r\n\r\nb b\r\n \r\n", "ada\rb b\r"] {
            assert_eq!(parse(text, false).unwrap(), ["ada", "b b"]);
        }
        assert_eq!(parse("AAE=\n", true).unwrap(), [&[0, 1][..]]);
    }

    #[test]
    fn a_line_that_would_miss_its_key_is_refused_without_the_key() {
        for (text, base64) in [
            ("YQ==\r\nada \r\n", false),
            ("YQ==\nada!", true),
            ("a\n\0ada", false),
        ] {
            let error = parse(text, base64).unwrap_err();
            assert!(
                error.starts_with("line 2 ") && !error.contains("ada"),
                "{error}"
            );
        }
    }
}
