//! The login of one connection.
//!
//! A session token is valid while its Login stream is open. A task holds the stream and renews the
//! session. When the stream ends, as it does with the connection, the next call logs in again.

use std::error::Error as _;
use std::sync::Arc;
use std::time::Duration;

use highwater_auth::{Malformed, Secret, sasl, scram};
use highwater_proto::task::{spawn, spawn_blocking};
use highwater_proto::v1::auth_service_client::AuthServiceClient;
use highwater_proto::v1::{LoginRequest, LoginResponse};
use highwater_proto::{ApiError, Reason};
use http_body_util::BodyExt as _;
use hyper::header::{AUTHORIZATION, HeaderValue};
use hyper::{Request, Response};
use tokio::sync::{Mutex, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::body::Body;
use tonic::transport::Channel;
use tonic::{Status, Streaming};
use tower::{BoxError, ServiceExt as _};

use crate::Credentials;
use crate::credentials::{Kind, ScramPassword};

/// A session is renewed after this part of its lifetime.
const RENEW_AFTER: f64 = 0.8;
/// The minimum wait between renewals. The wait shrinks as an unchanged token nears its expiry.
const MIN_RENEWAL_WAIT: Duration = Duration::from_millis(100);

/// Logs a connection in, and adds the session token to its calls.
#[derive(Debug)]
pub(crate) struct Login {
    credentials: Credentials,
    /// Locked during a login, so that calls that begin together share it.
    session: Mutex<Option<Arc<Session>>>,
}

#[derive(Debug)]
struct Session {
    header: HeaderValue,
    renewal: AbortOnDropHandle<()>,
}

impl Login {
    pub(crate) fn new(credentials: Credentials) -> Self {
        Self {
            credentials,
            session: Mutex::default(),
        }
    }

    /// Makes a call. A refused login becomes the call's response.
    pub(crate) async fn call(
        &self,
        channel: Channel,
        mut request: Request<Body>,
    ) -> Result<Response<Body>, BoxError> {
        let session = match self.session(&channel).await {
            Ok(session) => session,
            Err(of_transport) if of_transport.source().is_some() => return Err(of_transport.into()),
            Err(refusal) => return Ok(ApiError::from(refusal).into_status().into_http()),
        };
        request
            .headers_mut()
            .insert(AUTHORIZATION, session.header.clone());
        let response = channel.oneshot(request).await?;
        if let Some(status) = Status::from_header_map(response.headers())
            && ApiError::from(status).reason == Reason::SessionExpired
        {
            self.session
                .lock()
                .await
                .take_if(|current| Arc::ptr_eq(current, &session));
        }
        Ok(response.map(|body| {
            Body::new(body.map_frame(move |frame| {
                let _renewed_while_the_call_lasts = &session;
                frame
            }))
        }))
    }

    async fn session(&self, channel: &Channel) -> Result<Arc<Session>, Status> {
        let mut current = self.session.lock().await;
        if let Some(session) = current
            .clone()
            .filter(|session| !session.renewal.is_finished())
        {
            return Ok(session);
        }
        let mut stream = LoginStream::open(channel.clone(), self.credentials.clone()).await?;
        let granted = stream.exchange().await?;
        let header = HeaderValue::try_from(format!("Bearer {}", granted.session_token));
        let mut header = header.map_err(|_| invalid(Malformed("the session token is invalid")))?;
        header.set_sensitive(true);
        let renewal = AbortOnDropHandle::new(spawn(stream.renew(granted.lifetime_ms)));
        Ok(Arc::clone(
            current.insert(Arc::new(Session { header, renewal })),
        ))
    }
}

struct LoginStream {
    credentials: Credentials,
    requests: mpsc::Sender<LoginRequest>,
    responses: Streaming<LoginResponse>,
}

impl LoginStream {
    /// No secret is sent before the broker has accepted the stream. So a client that forgot TLS
    /// reveals nothing at a port that requires it.
    async fn open(channel: Channel, credentials: Credentials) -> Result<Self, Status> {
        let (requests, to_send) = mpsc::channel(1);
        let opened = AuthServiceClient::new(channel)
            .login(ReceiverStream::new(to_send))
            .await?;
        Ok(Self {
            credentials,
            requests,
            responses: opened.into_inner(),
        })
    }

    /// Returns when the stream has ended or a renewal has failed.
    async fn renew(mut self, mut lifetime_ms: u64) {
        loop {
            let wait = Duration::from_millis(lifetime_ms).mul_f64(RENEW_AFTER);
            tokio::select! {
                () = tokio::time::sleep(wait.max(MIN_RENEWAL_WAIT)), if lifetime_ms > 0 => {}
                _ = self.responses.message() => return,
            }
            match self.exchange().await {
                Ok(granted) => lifetime_ms = granted.lifetime_ms,
                Err(status) => {
                    tracing::warn!(problem = status.message(), "cannot renew a login");
                    return;
                }
            }
        }
    }

    async fn exchange(&mut self) -> Result<LoginResponse, Status> {
        let message = match self.credentials.0.clone() {
            Kind::Scram(password) => return self.prove(password).await,
            Kind::Plain(user, password) => sasl::encode_plain(&user, &password),
            Kind::Token(source) => sasl::encode_bearer(&source.token().await?),
        };
        self.step(message.expose()).await
    }

    async fn prove(&mut self, password: Arc<ScramPassword>) -> Result<LoginResponse, Status> {
        let client = scram::Client::new(password.hash, &password.user, Secret::random().expose());
        let challenge = self.step(&client.first_message()).await?.message;
        let challenge = client.challenge(&challenge).map_err(invalid)?;
        let (salt, iterations) = (challenge.salt.clone(), challenge.iterations);
        let salted = spawn_blocking(move || password.salted(salt, iterations)).await;
        let (proof, expected) = client.respond(&challenge, &salted.map_err(|_| interrupted())?);
        let granted = self.step(&proof).await?;
        expected.check(&granted.message).map_err(invalid)?;
        Ok(granted)
    }

    async fn step(&mut self, message: &str) -> Result<LoginResponse, Status> {
        let request = LoginRequest {
            mechanism: self.credentials.mechanism().name().to_owned(),
            message: message.to_owned().into(),
        };
        // If the stream has ended, its response says why.
        drop(self.requests.send(request).await);
        Ok(self.responses.message().await?.ok_or_else(interrupted)?)
    }
}

fn invalid(Malformed(problem): Malformed) -> ApiError {
    ApiError::new(Reason::AuthenticationFailed, problem)
}

fn interrupted() -> ApiError {
    ApiError::new(
        Reason::BrokerNotAvailable,
        "the login was interrupted: try again",
    )
}
