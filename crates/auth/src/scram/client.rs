//! The client's side of an exchange.

use std::ops::RangeInclusive;

use base64::prelude::{BASE64_STANDARD as BASE64, Engine as _};

use super::{CLIENT_KEY, Hash, SERVER_KEY, xor};
use crate::sasl::{Malformed, escape, text};

/// Fewer would make the proof easy to crack, more would let a server keep the client busy.
const ACCEPTED_ITERATIONS: RangeInclusive<u32> = 4096..=1_000_000;

/// A client at the start of an exchange.
pub struct Client {
    hash: Hash,
    nonce: String,
    /// The first message without its header.
    greeting: String,
}

/// The server's first message: how to salt the password.
pub struct Challenge<'a> {
    /// The user's salt.
    pub salt: Vec<u8>,
    /// The user's iteration count.
    pub iterations: u32,
    nonce: &'a str,
    message: &'a str,
}

/// What a server that knows the password answers last.
pub struct ServerProof(String);

impl Client {
    /// `nonce` must be random and have no comma.
    pub fn new(hash: Hash, user: &str, nonce: &str) -> Self {
        Self {
            hash,
            nonce: nonce.to_owned(),
            greeting: format!("n={},r={nonce}", escape(user)),
        }
    }

    /// The message that opens the exchange.
    pub fn first_message(&self) -> String {
        format!("n,,{}", self.greeting)
    }

    /// Reads the server's answer to the first message.
    pub fn challenge<'a>(&self, message: &'a [u8]) -> Result<Challenge<'a>, Malformed> {
        Challenge::parse(text(message)?)
            .filter(|challenge| challenge.nonce.starts_with(&self.nonce))
            .filter(|challenge| ACCEPTED_ITERATIONS.contains(&challenge.iterations))
            .ok_or(Malformed("the broker sent an invalid SCRAM challenge"))
    }

    /// The final message, and what the server must answer to it.
    pub fn respond(&self, challenge: &Challenge<'_>, salted: &[u8]) -> (String, ServerProof) {
        let hash = self.hash;
        let reply = format!("c=biws,r={}", challenge.nonce);
        let transcript = format!("{},{},{reply}", self.greeting, challenge.message);
        let client_key = hash.sign(salted, CLIENT_KEY);
        let signature = hash.sign(&hash.digest(&client_key), &transcript);
        let proof = BASE64.encode(xor(&client_key, &signature));
        let expected = BASE64.encode(hash.sign(&hash.sign(salted, SERVER_KEY), &transcript));
        (
            format!("{reply},p={proof}"),
            ServerProof(format!("v={expected}")),
        )
    }
}

impl<'a> Challenge<'a> {
    fn parse(message: &'a str) -> Option<Self> {
        let mut fields = message.split(',');
        Some(Self {
            nonce: fields.next()?.strip_prefix("r=")?,
            salt: BASE64.decode(fields.next()?.strip_prefix("s=")?).ok()?,
            iterations: fields.next()?.strip_prefix("i=")?.parse().ok()?,
            message,
        })
    }
}

impl ServerProof {
    /// Checks the server's last message.
    pub fn check(self, message: &[u8]) -> Result<(), Malformed> {
        if text(message)?.split(',').next() == Some(&self.0) {
            return Ok(());
        }
        Err(Malformed(
            "the broker did not prove that it knows the password",
        ))
    }
}
