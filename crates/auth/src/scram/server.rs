//! The server's side of an exchange.

use base64::prelude::{BASE64_STANDARD as BASE64, Engine as _};
use subtle::ConstantTimeEq as _;

use super::{Verifier, xor};
use crate::sasl::{Malformed, check_authorization_id, split_gs2_header, text, unescape};

/// The client's first message.
pub struct ClientFirst {
    user: String,
    header: String,
    /// The message without its header.
    greeting: String,
    nonce: String,
}

/// A server that waits for the client's proof.
pub struct Server {
    first: ClientFirst,
    /// The client's nonce, followed by the server's.
    nonce: String,
    challenge: String,
}

impl ClientFirst {
    /// Reads the message. Optional extensions are ignored.
    pub fn parse(message: &[u8]) -> Result<Self, Malformed> {
        let message = text(message)?;
        let (acting_as, greeting) = split_gs2_header(message)?;
        let mut fields = greeting.split(',');
        let mut field = |name| {
            let value = fields.next().and_then(|field| field.strip_prefix(name));
            value.ok_or(Malformed(
                "the first SCRAM message must have n=USER,r=NONCE",
            ))
        };
        let user = unescape(field("n=")?)?;
        check_authorization_id(&acting_as, &user)?;
        Ok(Self {
            user,
            header: message[..message.len() - greeting.len()].to_owned(),
            greeting: greeting.to_owned(),
            nonce: field("r=")?.to_owned(),
        })
    }

    /// The user name that the client claims.
    pub fn user(&self) -> &str {
        &self.user
    }
}

impl Server {
    /// Answers with the salt of `verifier`. `nonce` must be random and have no comma.
    pub fn new(first: ClientFirst, verifier: &Verifier, nonce: &str) -> Self {
        let nonce = format!("{}{nonce}", first.nonce);
        let salt = BASE64.encode(&verifier.salt);
        let challenge = format!("r={nonce},s={salt},i={}", verifier.iterations);
        Self {
            first,
            nonce,
            challenge,
        }
    }

    /// The user name that the client claims.
    pub fn user(&self) -> &str {
        self.first.user()
    }

    /// The server's first message.
    pub fn challenge(&self) -> &str {
        &self.challenge
    }

    /// Checks the client's final message against each verifier: a user has two with the same salt
    /// during a rotation. Returns the one that fits and the server's last message, or `None` for a
    /// wrong password.
    pub fn verify<'a>(
        self,
        message: &[u8],
        verifiers: &'a [Verifier],
    ) -> Result<Option<(&'a Verifier, String)>, Malformed> {
        let invalid = Malformed("the final SCRAM message does not belong to this exchange");
        let (reply, proof) = self.parse_final(text(message)?).ok_or(invalid)?;
        let transcript = format!("{},{},{reply}", self.first.greeting, self.challenge);
        let fits = |verifier: &&Verifier| {
            let (hash, stored_key) = (verifier.mechanism, &verifier.stored_key);
            let client_key = xor(&proof, &hash.sign(stored_key, &transcript));
            proof.len() == hash.output_len() && hash.digest(&client_key).ct_eq(stored_key).into()
        };
        Ok(verifiers.iter().find(fits).map(|verifier| {
            let signature = verifier.mechanism.sign(&verifier.server_key, &transcript);
            (verifier, format!("v={}", BASE64.encode(signature)))
        }))
    }

    fn parse_final<'a>(&self, message: &'a str) -> Option<(&'a str, Vec<u8>)> {
        let (reply, proof) = message.rsplit_once(",p=")?;
        let mut fields = reply.split(',');
        let header = BASE64.decode(fields.next()?.strip_prefix("c=")?).ok()?;
        let before_nonce = fields
            .next()?
            .strip_prefix("r=")?
            .strip_suffix(&self.nonce)?;
        // Older versions of librdkafka send their own nonce twice.
        let has_nonce = before_nonce.is_empty() || before_nonce == self.first.nonce;
        let belongs = has_nonce && header == self.first.header.as_bytes();
        belongs.then_some((reply, BASE64.decode(proof).ok()?))
    }
}
