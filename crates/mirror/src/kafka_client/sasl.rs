//! Logs in to a Kafka broker with a user name and a password.

use std::str::FromStr;

use bytes::Bytes;
use highwater_auth::{Malformed, Secret, sasl, scram};
use highwater_kafka::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use highwater_kafka::{ApiKey, ErrorCode};

use super::connection::Connection;
use super::response::check;
use crate::{Error, Result};

/// A login. It has no `Debug`, which would show the password.
pub struct Sasl {
    /// How the password is proved.
    pub mechanism: Mechanism,
    /// The user's name.
    pub user: String,
    /// The user's password.
    pub password: String,
}

/// A SASL mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mechanism {
    /// Sends the password as it is (RFC 4616).
    Plain,
    /// SCRAM with SHA-256 (RFC 7677).
    ScramSha256,
    /// SCRAM with SHA-512.
    ScramSha512,
}

impl Mechanism {
    fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::ScramSha256 => "SCRAM-SHA-256",
            Self::ScramSha512 => "SCRAM-SHA-512",
        }
    }
}

impl FromStr for Mechanism {
    type Err = &'static str;

    fn from_str(name: &str) -> std::result::Result<Self, Self::Err> {
        [Self::Plain, Self::ScramSha256, Self::ScramSha512]
            .into_iter()
            .find(|mechanism| mechanism.name().eq_ignore_ascii_case(name))
            .ok_or("only PLAIN, SCRAM-SHA-256 and SCRAM-SHA-512 are supported")
    }
}

impl Sasl {
    pub(super) async fn log_in(&self, connection: &mut Connection) -> Result<()> {
        self.choose_mechanism(connection).await?;
        let password = Secret::from(self.password.as_str());
        let hash = match self.mechanism {
            Mechanism::Plain => {
                let message = sasl::encode_plain(&self.user, &password);
                return authenticate(connection, message.expose()).await.map(drop);
            }
            Mechanism::ScramSha256 => scram::Hash::Sha256,
            Mechanism::ScramSha512 => scram::Hash::Sha512,
        };
        let invalid = |Malformed(problem)| Error::permanent(problem);
        let client = scram::Client::new(hash, &self.user, Secret::random().expose());
        let challenge = authenticate(connection, &client.first_message()).await?;
        let challenge = client.challenge(&challenge).map_err(invalid)?;
        let salted = hash.salted_password(&password, &challenge.salt, challenge.iterations);
        let (proof, expected) = client.respond(&challenge, &salted);
        let signature = authenticate(connection, &proof).await?;
        expected.check(&signature).map_err(invalid)
    }

    async fn choose_mechanism(&self, connection: &mut Connection) -> Result<()> {
        let no_login = || {
            Error::permanent("the Kafka listener does not accept authentication")
                .remedy("leave out --kafka-sasl")
        };
        let version = connection.version(ApiKey::SaslHandshake, 1..=1);
        let version = version.map_err(|_| no_login())?;
        let request = SaslHandshakeRequest {
            mechanism: self.mechanism.name().into(),
        };
        let response = connection.send(version, &request).await?;
        if response.error_code == ErrorCode::IllegalSaslState {
            return Err(no_login());
        }
        let offered = format!("the listener offers {}", response.mechanisms.join(", "));
        check(response.error_code, Some(&offered))
    }
}

async fn authenticate(connection: &mut Connection, message: &str) -> Result<Bytes> {
    let request = SaslAuthenticateRequest {
        auth_bytes: message.to_owned().into(),
    };
    let response = connection.ask(0..=2, &request).await?;
    check(response.error_code, response.error_message.as_deref())
        .map_err(|error| error.remedy("check the user and the password"))?;
    Ok(response.auth_bytes)
}
