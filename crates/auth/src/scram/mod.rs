//! SCRAM (RFC 5802, RFC 7677): each side proves that it knows the password, and neither sends it.
//!
//! Passwords are UTF-8 and are not normalized, as in Kafka and its clients.

mod client;
mod server;

use std::fmt;
use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use ring::{digest, hmac, pbkdf2};
use subtle::ConstantTimeEq as _;

use crate::Secret;

pub use client::{Challenge, Client, ServerProof};
pub use server::{ClientFirst, Server};

/// The iteration counts that a verifier may have: the range that Kafka accepts.
pub const ITERATIONS: RangeInclusive<u32> = 4096..=16_384;
/// The iteration count of new verifiers.
pub const DEFAULT_ITERATIONS: u32 = 16_384;
/// The length of new salts.
pub const SALT_BYTES: usize = 24;

const MAX_SALT_BYTES: usize = 128;
const CLIENT_KEY: &str = "Client Key";
const SERVER_KEY: &str = "Server Key";

/// The hash function of a SCRAM mechanism, with Kafka's number for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Hash {
    /// SCRAM-SHA-256.
    Sha256 = 1,
    /// SCRAM-SHA-512.
    Sha512 = 2,
}

impl Hash {
    /// Both functions.
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// The name of its SASL mechanism.
    pub fn name(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// Kafka's number for it.
    pub fn code(self) -> i8 {
        self as i8
    }

    /// The function with Kafka's number.
    ///
    /// # Errors No function has this number.
    pub fn from_code(code: impl Into<i32>) -> Result<Self, InvalidVerifier> {
        let code = code.into();
        let found = Self::ALL.into_iter().find(|hash| *hash as i32 == code);
        found.ok_or_else(|| {
            let names = Self::ALL.map(Self::name).join(", ");
            InvalidVerifier(format!(
                "unsupported SCRAM mechanism `{code}`: use one of {names}"
            ))
        })
    }

    /// Bytes of a key and of a salted password.
    pub fn output_len(self) -> usize {
        self.hmac().digest_algorithm().output_len()
    }

    /// PBKDF2 of a password. Takes milliseconds, on purpose.
    pub fn salted_password(self, password: &Secret, salt: &[u8], iterations: u32) -> Vec<u8> {
        let algorithm = match self {
            Self::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
            Self::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
        };
        let iterations = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
        let mut salted = vec![0; self.output_len()];
        pbkdf2::derive(
            algorithm,
            iterations,
            salt,
            password.expose().as_bytes(),
            &mut salted,
        );
        salted
    }

    /// The HMAC of a text.
    pub fn sign(self, key: &[u8], text: &str) -> Vec<u8> {
        hmac::sign(&hmac::Key::new(self.hmac(), key), text.as_bytes())
            .as_ref()
            .to_vec()
    }

    fn digest(self, bytes: &[u8]) -> Vec<u8> {
        digest::digest(self.hmac().digest_algorithm(), bytes)
            .as_ref()
            .to_vec()
    }

    fn hmac(self) -> hmac::Algorithm {
        match self {
            Self::Sha256 => hmac::HMAC_SHA256,
            Self::Sha512 => hmac::HMAC_SHA512,
        }
    }
}

impl fmt::Display for Hash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Why a verifier cannot be stored.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidVerifier(String);

/// What a server stores in place of a password.
#[derive(Clone, PartialEq, Eq)]
pub struct Verifier {
    /// The mechanism that it is for.
    pub mechanism: Hash,
    /// The salt of PBKDF2.
    pub salt: Vec<u8>,
    /// The iteration count of PBKDF2.
    pub iterations: u32,
    /// Checks the client's proof. Only administrators can read it.
    pub stored_key: Vec<u8>,
    /// Makes the server's proof. Only administrators can read it.
    pub server_key: Vec<u8>,
    /// When a rotated password expires, in milliseconds since the Unix epoch.
    pub valid_until_ms: Option<i64>,
}

impl Verifier {
    /// The verifiers of a new password for both mechanisms, each with one of the random `salts`.
    pub fn of_password(password: &Secret, salts: [[u8; SALT_BYTES]; 2]) -> Vec<Self> {
        let salted = Hash::ALL.into_iter().zip(salts);
        salted
            .map(|(hash, salt)| Self::from_password(hash, password, &salt, DEFAULT_ITERATIONS))
            .collect()
    }

    /// The verifier of a password.
    pub fn from_password(hash: Hash, password: &Secret, salt: &[u8], iterations: u32) -> Self {
        let salted = hash.salted_password(password, salt, iterations);
        Self::from_salted_password(hash, &salted, salt, iterations)
    }

    /// The verifier of a password that the client has salted.
    pub fn from_salted_password(hash: Hash, salted: &[u8], salt: &[u8], iterations: u32) -> Self {
        Self {
            mechanism: hash,
            salt: salt.to_vec(),
            iterations,
            stored_key: hash.digest(&hash.sign(salted, CLIENT_KEY)),
            server_key: hash.sign(salted, SERVER_KEY),
            valid_until_ms: None,
        }
    }

    /// Stands in for a user who does not exist, so that a login does not reveal which users do. No
    /// password fits it. Like a real salt, its salt is the same at each try and on each broker.
    pub fn decoy(hash: Hash, cluster_key: &[u8], user: &str) -> Self {
        Self {
            mechanism: hash,
            salt: hash.sign(cluster_key, user)[..SALT_BYTES].to_vec(),
            iterations: DEFAULT_ITERATIONS,
            stored_key: vec![0; hash.output_len()],
            server_key: vec![0; hash.output_len()],
            valid_until_ms: None,
        }
    }

    /// Whether the password has not expired.
    pub fn is_valid_at(&self, now_ms: i64) -> bool {
        self.valid_until_ms.is_none_or(|end| now_ms < end)
    }

    /// Checks that it can be stored as a new password.
    ///
    /// # Errors
    /// Which field is out of bounds.
    pub fn check(&self) -> Result<(), InvalidVerifier> {
        let (mechanism, key_bytes) = (self.mechanism, self.mechanism.output_len());
        let problem = if !ITERATIONS.contains(&self.iterations) {
            format!("{} to {} iterations", ITERATIONS.start(), ITERATIONS.end())
        } else if !(1..=MAX_SALT_BYTES).contains(&self.salt.len()) {
            format!("a salt of 1 to {MAX_SALT_BYTES} bytes")
        } else if [self.stored_key.len(), self.server_key.len()] != [key_bytes; 2] {
            format!("keys of {key_bytes} bytes")
        } else if self.valid_until_ms.is_some() {
            "no expiry".to_owned()
        } else {
            return Ok(());
        };
        Err(InvalidVerifier(format!(
            "a new password for {mechanism} must have {problem}"
        )))
    }

    /// Whether both are of the same password, compared in constant time.
    pub fn matches(&self, other: &Self) -> bool {
        self.stored_key.ct_eq(&other.stored_key).into()
    }
}

/// Leaves out the keys, from which a weak password could be guessed.
impl fmt::Debug for Verifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Verifier")
            .field("mechanism", &self.mechanism)
            .field("valid_until_ms", &self.valid_until_ms)
            .finish_non_exhaustive()
    }
}

fn xor(one: &[u8], other: &[u8]) -> Vec<u8> {
    one.iter().zip(other).map(|(a, b)| a ^ b).collect()
}

#[cfg(test)]
mod tests;
