//! The `authorization` header of a request: a password, a JWT, or the token of a session.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use highwater_access::Method;
use highwater_auth::sasl::strip_scheme;
use highwater_auth::scram::Hash;
use highwater_auth::{Malformed, Mechanism, Secret};
use highwater_proto::ApiError;
use highwater_proto::boxed;
use highwater_storage::mutex::lock;

use super::authenticator::Authenticator;
use super::failures::Failure;
use super::origin::Origin;
use super::sessions::{Identity, Session, session_expired};

/// Tells a session token from a JWT.
const SESSION_PREFIX: &str = "hw1.";

/// The last credential that was accepted on a connection.
#[derive(Debug)]
pub(super) struct Remembered {
    /// Of the header; `None` if the connection itself was the credential.
    fingerprint: Option<[u8; 32]>,
    session: Arc<Session>,
}

/// A random token that stands for a session until it is dropped.
pub struct SessionToken {
    authenticator: Arc<Authenticator>,
    token: Secret,
}

impl SessionToken {
    pub fn new(authenticator: Arc<Authenticator>) -> Self {
        let token = format!("{SESSION_PREFIX}{}", Secret::random().expose()).into();
        Self {
            authenticator,
            token,
        }
    }

    /// The text of the token, if the `authorization` header has a session token.
    pub fn in_header(header: &Secret) -> Option<&str> {
        strip_scheme(header.expose(), "Bearer").filter(|token| token.starts_with(SESSION_PREFIX))
    }

    /// Binds the token to `session`, and returns its text. The calls of an earlier session continue
    /// if both have the same rights.
    pub fn bind(&self, session: Arc<Session>) -> String {
        let key = self.token.fingerprint();
        let mut sessions = lock(&self.authenticator.sessions_by_token);
        if !sessions
            .get(&key)
            .is_some_and(|earlier| earlier.extend_by(&session))
        {
            sessions.insert(key, session);
        }
        self.token.expose().to_owned()
    }
}

impl Drop for SessionToken {
    fn drop(&mut self) {
        lock(&self.authenticator.sessions_by_token).remove(&self.token.fingerprint());
    }
}

impl Authenticator {
    /// The session of a call; `None` if neither it nor its connection has a credential.
    ///
    /// # Errors
    /// `SESSION_EXPIRED` for a session token, and otherwise as [`step`](Self::step).
    #[boxed]
    pub async fn by_header(
        &self,
        origin: &Origin,
        header: Option<Secret>,
    ) -> Result<Option<Arc<Session>>, ApiError> {
        if let Some(token) = header.as_ref().and_then(SessionToken::in_header) {
            let key = Secret::from(token).fingerprint();
            let session = lock(&self.sessions_by_token).get(&key).cloned();
            let session = session.filter(|one| self.is_valid(one));
            let session = session.ok_or_else(session_expired)?;
            if session.misses_certificate_at(origin) {
                let message = "this token was made with a certificate, and holds only on \
                    connections that show it: connect with the certificate";
                let failure = Failure::new("no_credential", message);
                let failure = failure.of_user(session.login.principal.name());
                return Err(self.refuse(origin, Method::Certificate, failure));
            }
            return Ok(Some(session));
        }
        let fingerprint = header.as_ref().map(Secret::fingerprint);
        // Held during the check, so that a connection has one attempt under way at most.
        let mut last = origin.last_login.lock().await;
        if let Some(last) = &*last
            && last.fingerprint == fingerprint
            && self.is_valid(&last.session)
        {
            return Ok(Some(Arc::clone(&last.session)));
        }
        let session = match &header {
            None => self.by_connection(origin).await?,
            Some(header) => {
                let (method, outcome) = self.check_header(origin, header.expose()).await;
                Some(self.conclude(origin, method, outcome).await?)
            }
        };
        *last = session.clone().map(|session| Remembered {
            fingerprint,
            session,
        });
        Ok(session)
    }

    async fn check_header(
        &self,
        origin: &Origin,
        header: &str,
    ) -> (Method, Result<Identity, Failure>) {
        match (
            strip_scheme(header, "Basic"),
            strip_scheme(header, "Bearer"),
        ) {
            (Some(encoded), _) if self.allows(Mechanism::Plain) => {
                (Method::Plain, self.check_basic(encoded).await)
            }
            (_, Some(token)) if self.allows(Mechanism::OAuthBearer) => (
                Method::Token,
                self.tokens.check(origin, &token.into()).await,
            ),
            _ => (Method::None, Err(self.unsupported())),
        }
    }

    async fn check_basic(&self, encoded: &str) -> Result<Identity, Failure> {
        let invalid = Malformed("Basic must be followed by USER:PASSWORD in base64");
        let bytes = BASE64_STANDARD.decode(encoded).map_err(|_| invalid)?;
        let pair = Secret::from(String::from_utf8(bytes).map_err(|_| invalid)?);
        let (user, password) = pair.expose().split_once(':').ok_or(invalid)?;
        self.passwords
            .check(self.account(user, &Hash::ALL), password.into())
            .await
    }
}
