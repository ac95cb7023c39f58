//! Passwords and tokens in memory.

use std::fmt;
use std::io;
use std::path::Path;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use ring::digest;
use ring::rand::{self, SystemRandom};
use zeroize::Zeroizing;

use crate::file;

const MAX_FILE_BYTES: usize = 64 << 10;
const RANDOM_BYTES: usize = 24;

/// A password or token. `Debug` does not show it, and its memory is wiped when it is dropped.
#[derive(Clone)]
pub struct Secret(Zeroizing<String>);

impl Secret {
    /// 192 random bits, as letters, digits, `-` and `_`.
    pub fn random() -> Self {
        let bytes = rand::generate::<[u8; RANDOM_BYTES]>(&SystemRandom::new());
        let bytes = bytes.expect("the operating system has random numbers");
        BASE64_URL_SAFE_NO_PAD.encode(bytes.expose()).into()
    }

    /// The content of a file, without a byte-order mark and the line breaks at its end.
    ///
    /// # Errors
    /// The file cannot be read, is empty, is larger than 64 KiB or is neither UTF-8 nor UTF-16.
    pub fn read(path: impl AsRef<Path>) -> io::Result<Self> {
        let text = file::read_text(path.as_ref(), MAX_FILE_BYTES)?;
        match text.trim_end_matches(['\r', '\n']) {
            "" => Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "the file is empty",
            )),
            secret => Ok(secret.into()),
        }
    }

    /// As [`read`](Self::read), for a file that must be closed to the machine's other users.
    ///
    /// # Errors
    /// Also when users outside of the file's group have access to it.
    #[cfg(unix)]
    pub fn read_private(path: &Path) -> io::Result<Self> {
        if file::is_open_to_others(path) {
            let problem = "all users of this machine have access to it: set its mode to 600 or 640";
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, problem));
        }
        Self::read(path)
    }

    /// The text itself.
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Its SHA-256. The time that comparing two of these takes reveals nothing about the secrets.
    pub fn fingerprint(&self) -> [u8; 32] {
        let digest = digest::digest(&digest::SHA256, self.0.as_bytes());
        digest.as_ref().try_into().expect("SHA-256 has 32 bytes")
    }
}

impl From<String> for Secret {
    fn from(text: String) -> Self {
        Self(Zeroizing::new(text))
    }
}

impl From<&str> for Secret {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{Permissions, set_permissions, write};
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn files_are_read_as_editors_save_them_and_never_shown() {
        let file = tempfile::NamedTempFile::new().unwrap();
        write(&file, "\u{feff} two words \r\n").unwrap();
        let secret = Secret::read_private(file.path()).unwrap();
        assert_eq!(secret.expose(), " two words ");
        assert_eq!(format!("{secret:?}"), "Secret(..)");

        set_permissions(&file, Permissions::from_mode(0o644)).unwrap();
        let error = Secret::read_private(file.path()).unwrap_err();
        assert!(error.to_string().contains("600"), "{error}");
        for (content, told) in [
            (vec![b'\n'], "is empty"),
            (vec![0xff], "is not UTF-8"),
            (vec![b'x'; MAX_FILE_BYTES + 1], "is larger than 64 KiB"),
        ] {
            write(&file, content).unwrap();
            let error = Secret::read(&file).unwrap_err();
            assert!(error.to_string().contains(told), "{error}");
        }
    }
}
