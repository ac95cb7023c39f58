//! The login of a connection: SaslHandshake and SaslAuthenticate, at its start and again before the
//! session expires (KIP-368).
//!
//! One port serves clients with certificates and with SASL. With both, SASL counts.

use std::sync::Arc;

use bytes::Bytes;
use highwater_auth::Mechanism;
use highwater_kafka::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use highwater_kafka::{ApiKey, ErrorCode};
use highwater_net::access::Authorizer;
use highwater_net::budget::Budget;
use highwater_net::login::{
    Authenticator, Exchange, MAX_MESSAGE_BYTES, Session, Step, session_expired,
};
use highwater_net::{self as net, ConnectionInfo};
use highwater_proto::{ApiError, Reason};

use super::dispatch::Request;
use super::frames::{Disconnect, Head, Response};

/// OAUTHBEARER sends this before it fails, and waits for the client's reply (RFC 7628, 3.2.2).
const INVALID_TOKEN: Bytes = Bytes::from_static(br#"{"status":"invalid_token"}"#);

/// The login state of a connection.
pub(super) struct Sasl<'a> {
    authenticator: &'a Authenticator,
    authorizer: &'a Arc<Authorizer>,
    connection: &'a ConnectionInfo,
    session: Option<Arc<Session>>,
    /// Of the session, if SASL opened it.
    mechanism: Option<Mechanism>,
    /// Why the certificate did not log the client in. SASL may still follow.
    certificate_error: Option<ApiError>,
    state: State,
}

enum State {
    Idle,
    Exchanging(Exchange),
    TokenRefused(ApiError),
    /// The connection closes after the response.
    Failed(ApiError),
}

impl<'a> Sasl<'a> {
    /// Logs a new connection in by its certificate, if it has one.
    pub(super) async fn new(
        authenticator: &'a Authenticator,
        authorizer: &'a Arc<Authorizer>,
        connection: &'a ConnectionInfo,
    ) -> Result<Self, Disconnect> {
        let (session, certificate_error) =
            match authenticator.by_connection(&connection.origin).await {
                Ok(session) => (session, None),
                Err(error) => (None, Some(error)),
            };
        let sasl = Self {
            authenticator,
            authorizer,
            connection,
            session,
            mechanism: None,
            certificate_error,
            state: State::Idle,
        };
        if let Some(session) = &sasl.session {
            sasl.take_place(session).map_err(Disconnect::Login)?;
        }
        Ok(sasl)
    }

    /// Decides whether a request may be read, and returns the session that it belongs to.
    pub(super) fn admit(&self, head: Head) -> Result<Option<Arc<Session>>, Disconnect> {
        if matches!(self.state, State::Idle) == (head.api == ApiKey::SaslAuthenticate) {
            return Err(Disconnect::SaslOrder);
        }
        if needs_no_login(head.api) {
            let fits = head.size <= MAX_MESSAGE_BYTES as usize;
            return fits.then_some(None).ok_or(Disconnect::LargeLogin);
        }
        let admitted = match (&self.session, &self.certificate_error) {
            (Some(session), _) if self.authenticator.is_valid(session) => Ok(()),
            (Some(_), _) => Err(session_expired()),
            (None, Some(error)) => Err(error.clone()),
            (None, None) => self.authenticator.admit_anonymous(&self.connection.origin),
        };
        admitted
            .map(|()| self.session.clone())
            .map_err(Disconnect::Login)
    }

    /// Fails once the client has been told that its login failed.
    pub(super) fn check(&self) -> Result<(), Disconnect> {
        match &self.state {
            State::Failed(error) => Err(Disconnect::Login(error.clone())),
            _ => Ok(()),
        }
    }

    /// Answers SaslHandshake or SaslAuthenticate.
    pub(super) async fn answer(
        &mut self,
        request: Request,
        budget: &Budget,
    ) -> Result<Response, Disconnect> {
        let header = &request.header;
        if header.api == ApiKey::SaslHandshake {
            return Response::of(
                header,
                &self.handshake(header.version, &request.decode()?),
                budget,
            );
        }
        let response = match self.authenticate(request.decode()?).await {
            Ok(response) => response,
            // Clients retry after a closed connection, and give up after an error code.
            Err(error) if error.is_retriable() => return Err(Disconnect::Login(error)),
            Err(error) => {
                self.state = State::Failed(error.clone());
                SaslAuthenticateResponse {
                    error_code: ErrorCode::SaslAuthenticationFailed,
                    error_message: Some(error.message),
                    ..Default::default()
                }
            }
        };
        Response::of(header, &response, budget)
    }

    fn handshake(&mut self, version: i16, request: &SaslHandshakeRequest) -> SaslHandshakeResponse {
        let error_code;
        (error_code, self.state) = match self
            .authenticator
            .begin(&self.connection.origin, &request.mechanism)
        {
            Err(error) if !self.authenticator.is_on() => {
                (ErrorCode::IllegalSaslState, State::Failed(error))
            }
            Err(error) => (ErrorCode::UnsupportedSaslMechanism, State::Failed(error)),
            // Version 0 is advertised because librdkafka looks for it, and then sends version 1.
            Ok(_) if version == 0 => {
                let error = failed("SaslHandshake version 0 is not supported: use version 1");
                (ErrorCode::UnsupportedVersion, State::Failed(error))
            }
            Ok(exchange) => (ErrorCode::None, State::Exchanging(exchange)),
        };
        SaslHandshakeResponse {
            error_code,
            mechanisms: self.authenticator.mechanisms(),
        }
    }

    async fn authenticate(
        &mut self,
        request: SaslAuthenticateRequest,
    ) -> Result<SaslAuthenticateResponse, ApiError> {
        let exchange = match std::mem::replace(&mut self.state, State::Idle) {
            State::Exchanging(exchange) => exchange,
            State::TokenRefused(error) | State::Failed(error) => return Err(error),
            State::Idle => return Err(failed("SaslHandshake must come first")),
        };
        let (mechanism, origin) = (exchange.mechanism, &self.connection.origin);
        let mut response = SaslAuthenticateResponse::default();
        (self.state, response.auth_bytes) = match self
            .authenticator
            .step(origin, exchange, &request.auth_bytes)
            .await
        {
            Ok(Step::Challenge(exchange, message)) => (State::Exchanging(exchange), message),
            Ok(Step::LoggedIn(session, message)) => {
                response.session_lifetime_ms = self.authenticator.lifetime_ms(&session);
                self.replace_session(mechanism, session)?;
                (State::Idle, message)
            }
            Err(error) if mechanism == Mechanism::OAuthBearer && !error.is_retriable() => {
                (State::TokenRefused(error), INVALID_TOKEN)
            }
            Err(error) => return Err(error),
        };
        Ok(response)
    }

    fn replace_session(&mut self, mechanism: Mechanism, new: Arc<Session>) -> Result<(), ApiError> {
        if let (Some(first), Some(old)) = (self.mechanism, &self.session)
            && (first != mechanism || old.login.principal != new.login.principal)
        {
            return Err(failed(
                "a connection cannot change its user or mechanism: open a new one",
            ));
        }
        self.take_place(&new)?;
        (self.mechanism, self.session) = (Some(mechanism), Some(new));
        Ok(())
    }

    fn take_place(&self, session: &Session) -> Result<(), ApiError> {
        let login = Some(Arc::clone(&session.login));
        let caller = net::caller(self.authorizer, Some(self.connection), login, None, None);
        self.connection.take_place(&caller)
    }
}

/// Whether this API may be used without authentication.
pub(super) fn needs_no_login(api: ApiKey) -> bool {
    matches!(
        api,
        ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate
    )
}

fn failed(message: &str) -> ApiError {
    ApiError::new(Reason::AuthenticationFailed, message)
}
