//! A SASL exchange, whichever protocol carries its messages.

use std::sync::Arc;

use bytes::Bytes;
use highwater_access::Method;
use highwater_auth::scram::{self, ClientFirst, Hash};
use highwater_auth::{Mechanism, Secret, sasl};
use highwater_config::AuthMethod;
use highwater_proto::ApiError;
use highwater_proto::boxed;

use super::authenticator::Authenticator;
use super::failures::Failure;
use super::origin::Origin;
use super::sessions::{Identity, Session};

/// An exchange that waits for the client's next message.
pub struct Exchange {
    pub mechanism: Mechanism,
    /// Present after the first message of SCRAM.
    scram: Option<Box<scram::Server>>,
}

/// The broker's answer to a message.
pub enum Step {
    Challenge(Exchange, Bytes),
    LoggedIn(Arc<Session>, Bytes),
}

impl Authenticator {
    /// The names of the mechanisms that `auth.methods` allows.
    pub fn mechanisms(&self) -> Vec<String> {
        let allowed = Mechanism::ALL
            .into_iter()
            .filter(|mechanism| self.allows(*mechanism));
        allowed
            .map(|mechanism| mechanism.name().to_owned())
            .collect()
    }

    /// Begins an exchange.
    ///
    /// # Errors
    /// `AUTHENTICATION_FAILED` for a mechanism that is not allowed.
    pub fn begin(&self, origin: &Origin, mechanism: &str) -> Result<Exchange, ApiError> {
        match Mechanism::from_name(mechanism).filter(|mechanism| self.allows(*mechanism)) {
            Some(mechanism) => Ok(Exchange {
                mechanism,
                scram: None,
            }),
            None => Err(self.refuse(origin, Method::None, self.unsupported())),
        }
    }

    /// Answers the client's next message.
    ///
    /// # Errors
    /// `AUTHENTICATION_FAILED`, or a retriable error if the credential cannot be checked now.
    #[boxed]
    pub async fn step(
        &self,
        origin: &Origin,
        exchange: Exchange,
        message: &[u8],
    ) -> Result<Step, ApiError> {
        let silently = |identity| (identity, String::new());
        let (method, outcome) = match (exchange.mechanism, exchange.scram) {
            (Mechanism::Scram(hash), None) => match ClientFirst::parse(message) {
                Ok(first) => return Ok(self.challenge(hash, first)),
                Err(problem) => (Method::Scram, Err(problem.into())),
            },
            (Mechanism::Scram(hash), Some(server)) => {
                (Method::Scram, self.check_proof(hash, *server, message))
            }
            (Mechanism::Plain, _) => (Method::Plain, self.check_plain(message).await.map(silently)),
            (Mechanism::OAuthBearer, _) => (
                Method::Token,
                self.check_bearer(origin, message).await.map(silently),
            ),
        };
        let (outcome, last_message) = match outcome {
            Ok((identity, message)) => (Ok(identity), message.into()),
            Err(failure) => (Err(failure), Bytes::new()),
        };
        Ok(Step::LoggedIn(
            self.conclude(origin, method, outcome).await?,
            last_message,
        ))
    }

    pub(super) fn allows(&self, mechanism: Mechanism) -> bool {
        self.methods.contains(&match mechanism {
            Mechanism::Scram(_) => AuthMethod::Scram,
            Mechanism::Plain => AuthMethod::Plain,
            Mechanism::OAuthBearer => AuthMethod::Token,
        })
    }

    pub(super) fn unsupported(&self) -> Failure {
        let message = if self.is_on() {
            let methods = &self.sources.config.auth.methods;
            format!("this broker does not accept this kind of credential; it accepts: {methods}")
        } else {
            "this broker has no authentication (auth.methods): connect without credentials"
                .to_owned()
        };
        Failure::new("unsupported_mechanism", message)
    }

    fn challenge(&self, hash: Hash, first: ClientFirst) -> Step {
        let account = self.account(first.user(), &[hash]);
        let server = scram::Server::new(first, &account.verifiers[0], Secret::random().expose());
        let challenge = server.challenge().to_owned().into();
        let exchange = Exchange {
            mechanism: Mechanism::Scram(hash),
            scram: Some(Box::new(server)),
        };
        Step::Challenge(exchange, challenge)
    }

    fn check_proof(
        &self,
        hash: Hash,
        server: scram::Server,
        message: &[u8],
    ) -> Result<(Identity, String), Failure> {
        // Looked up again, because the password may have changed since the challenge.
        let account = self.account(server.user(), &[hash]);
        let (fitted, signature) = server.verify(message, &account.verifiers)?.unzip();
        Ok((account.outcome(fitted)?, signature.unwrap_or_default()))
    }

    async fn check_plain(&self, message: &[u8]) -> Result<Identity, Failure> {
        let (user, password) = sasl::decode_plain(message)?;
        self.passwords
            .check(self.account(user, &Hash::ALL), password)
            .await
    }

    async fn check_bearer(&self, origin: &Origin, message: &[u8]) -> Result<Identity, Failure> {
        let (acting_as, token) = sasl::decode_bearer(message)?;
        let identity = self.tokens.check(origin, &token).await?;
        sasl::check_authorization_id(&acting_as, identity.principal.name())?;
        Ok(identity)
    }
}
