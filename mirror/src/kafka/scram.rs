//! The client's messages of SCRAM (RFC 5802), without channel binding. Like Kafka, it does not
//! normalize passwords.

use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use base64::prelude::{BASE64_STANDARD as BASE64, Engine};
use ring::{digest, hmac, pbkdf2};

use crate::{Error, Result};

/// Fewer would make the proof easy to crack, more would let a server keep the client busy.
const ITERATIONS: RangeInclusive<u32> = 4096..=1_000_000;

/// The algorithms that are built on one hash function.
pub(super) struct Hash(&'static hmac::Algorithm, &'static pbkdf2::Algorithm);

pub(super) static SHA_256: Hash = Hash(&hmac::HMAC_SHA256, &pbkdf2::PBKDF2_HMAC_SHA256);
pub(super) static SHA_512: Hash = Hash(&hmac::HMAC_SHA512, &pbkdf2::PBKDF2_HMAC_SHA512);

pub(super) struct Scram {
    hash: &'static Hash,
    nonce: String,
    /// The first message without its header.
    greeting: String,
}

impl Scram {
    pub(super) fn new(hash: &'static Hash, user: &str, nonce: String) -> Self {
        let user = user.replace('=', "=3D").replace(',', "=2C");
        Self {
            hash,
            greeting: format!("n={user},r={nonce}"),
            nonce,
        }
    }

    pub(super) fn first_message(&self) -> String {
        format!("n,,{}", self.greeting)
    }

    /// The client's final message, and what the server must answer to it.
    pub(super) fn respond(&self, challenge: &str, password: &str) -> Result<(String, String)> {
        let invalid = || Error::permanent("the Kafka broker sent an invalid SCRAM challenge");
        let (nonce, salt, iterations) = self.parse(challenge).ok_or_else(invalid)?;
        let (mac, derivation) = (*self.hash.0, *self.hash.1);
        let sign = |key: &[u8], text: &str| hmac::sign(&hmac::Key::new(mac, key), text.as_bytes());

        let mut salted = vec![0; mac.digest_algorithm().output_len()];
        pbkdf2::derive(
            derivation,
            iterations,
            &salt,
            password.as_bytes(),
            &mut salted,
        );
        let client_key = sign(&salted, "Client Key");
        let server_key = sign(&salted, "Server Key");
        let stored_key = digest::digest(mac.digest_algorithm(), client_key.as_ref());

        let reply = format!("c=biws,r={nonce}");
        let transcript = format!("{},{challenge},{reply}", self.greeting);
        let signature = sign(stored_key.as_ref(), &transcript);
        let pairs = client_key.as_ref().iter().zip(signature.as_ref());
        let proof = BASE64.encode(Vec::from_iter(pairs.map(|(a, b)| a ^ b)));
        let verifier = BASE64.encode(sign(server_key.as_ref(), &transcript));
        Ok((format!("{reply},p={proof}"), format!("v={verifier}")))
    }

    fn parse<'a>(&self, challenge: &'a str) -> Option<(&'a str, Vec<u8>, NonZeroU32)> {
        let mut fields = challenge.split(',');
        let nonce = fields.next()?.strip_prefix("r=")?;
        let salt = BASE64.decode(fields.next()?.strip_prefix("s=")?).ok()?;
        let iterations: NonZeroU32 = fields.next()?.strip_prefix("i=")?.parse().ok()?;
        let is_valid = nonce.starts_with(&self.nonce) && ITERATIONS.contains(&iterations.get());
        is_valid.then_some((nonce, salt, iterations))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_example_of_rfc_7677_is_reproduced() {
        let scram = Scram::new(&SHA_256, "user", "rOprNGfwEbeRWgbNEkqO".into());
        let nonce = "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        let challenge = format!("{nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096");
        let (reply, expected) = scram.respond(&challenge, "pencil").unwrap();
        let proof = "p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
        assert_eq!(reply, format!("c=biws,{nonce},{proof}"));
        assert_eq!(expected, "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
    }

    #[test]
    fn foreign_nonces_and_extreme_iteration_counts_are_refused() {
        let scram = Scram::new(&SHA_512, "a,b=", "n".into());
        assert_eq!(scram.first_message(), "n,,n=a=2Cb=3D,r=n");
        for challenge in ["", "r=x,s=,i=4096", "r=n1,s=,i=1", "r=n1,s=,i=4000000000"] {
            assert!(scram.respond(challenge, "secret").is_err(), "{challenge}");
        }
    }
}
