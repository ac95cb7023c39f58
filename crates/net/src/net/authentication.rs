//! Finds the login of a gRPC call before the gate sees the call, and ends the call with its login.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use highwater_access::Login;
use highwater_proto::ApiError;
use http::header::AUTHORIZATION;
use http::{HeaderMap, Request, Response};
use http_body_util::BodyExt as _;
use hyper::body::Frame;
use tokio_util::sync::WaitForCancellationFutureOwned;
use tonic::Status;
use tonic::body::Body;
use tower::{Service, ServiceExt as _};

use super::connection::ConnectionInfo;
use super::gate::Answer;
use crate::login::{Authenticator, Session, session_expired};

/// Users who change or delete themselves end their session, and must still get the answer.
const ALTER_USER: &str = "/highwater.v1.AccessService/AlterUser";

/// Whether the method at this path may be called without authentication.
pub(super) fn needs_no_login(path: &str) -> bool {
    matches!(
        path,
        "/highwater.v1.AuthService/Login" | "/grpc.health.v1.Health/Check"
    )
}

/// The login of a call, or why it is refused. The gate finds it among the request's extensions; a
/// call without it is anonymous.
#[derive(Clone)]
pub(super) struct Verdict(pub(super) Result<Arc<Login>, ApiError>);

/// Authenticates the calls to a gate.
#[derive(Clone)]
pub struct Authentication<S> {
    pub gate: S,
    pub authenticator: Arc<Authenticator>,
}

impl<S> Service<Request<Body>> for Authentication<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible, Future = Answer>,
    S: Clone + Send + 'static,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Answer;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.gate.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Body>) -> Answer {
        if !self.authenticator.is_on() {
            return self.gate.call(request);
        }
        let connection = request.extensions().get::<ConnectionInfo>();
        if let Some(login) = connection.and_then(|it| it.relayed_login.clone()) {
            request.extensions_mut().insert(Verdict(Ok(login)));
            return self.gate.call(request);
        }
        let Self {
            gate,
            authenticator,
        } = self.clone();
        Box::pin(async move {
            let (session, login) = match authenticate(&authenticator, &mut request).await {
                Ok(Some(found)) => found,
                Ok(None) => return gate.oneshot(request).await,
                Err(error) => {
                    request.extensions_mut().insert(Verdict(Err(error)));
                    return gate.oneshot(request).await;
                }
            };
            request.extensions_mut().insert(Verdict(Ok(login)));
            request.extensions_mut().insert(Arc::clone(&session));
            let may_change_own_user = request.uri().path() == ALTER_USER;
            // Both directions end: a client that reads no answers could otherwise keep writing.
            let answer = gate.oneshot(request.map(|body| SessionBody::wrap(body, &session, Err)));
            if may_change_own_user {
                session.linger();
                return answer.await;
            }
            Ok(match session.ended().run_until_cancelled(answer).await {
                Some(response) => response?.map(|body| SessionBody::wrap(body, &session, trailers)),
                None => session_expired().into_status().into_http(),
            })
        })
    }
}

/// Takes the credential out of the request, so that no handler or trace sees it.
async fn authenticate(
    authenticator: &Authenticator,
    request: &mut Request<Body>,
) -> Result<Option<(Arc<Session>, Arc<Login>)>, ApiError> {
    let header = request.headers_mut().remove(AUTHORIZATION);
    let connection = ConnectionInfo::of(request.extensions())?.clone();
    let origin = &connection.origin;
    if needs_no_login(request.uri().path()) {
        let place = connection.place.begin_anonymous_call()?;
        let body = std::mem::take(request.body_mut()).map_frame(move |frame| {
            let _held_by_the_body = &place;
            frame
        });
        *request.body_mut() = Body::new(body);
        return Ok(None);
    }
    authenticator.check_addressee(origin, request.uri())?;
    let header = header.map(|value| {
        String::from_utf8_lossy(value.as_bytes())
            .into_owned()
            .into()
    });
    let session = authenticator.by_header(origin, header).await?;
    match &session {
        None => authenticator.admit_anonymous(origin)?,
        Some(session) if request.uri().path() == ALTER_USER => {
            session.check_access_to_passwords(origin)?;
        }
        Some(_) => {}
    }
    let login = session.as_ref().map(|session| session.login_at(origin));
    Ok(session.zip(login))
}

type LastFrame = fn(Status) -> Result<Frame<Bytes>, Status>;

fn trailers(status: Status) -> Result<Frame<Bytes>, Status> {
    let mut trailers = HeaderMap::new();
    status.add_header(&mut trailers)?;
    Ok(Frame::trailers(trailers))
}

/// A request or response body that ends when its session does.
struct SessionBody {
    body: Option<Body>,
    ended: Pin<Box<WaitForCancellationFutureOwned>>,
    last_frame: LastFrame,
    /// A session is watched only as long as something holds it.
    _session: Arc<Session>,
}

impl SessionBody {
    fn wrap(body: Body, session: &Arc<Session>, last_frame: LastFrame) -> Body {
        Body::new(Self {
            body: Some(body),
            ended: Box::pin(session.ended().clone().cancelled_owned()),
            last_frame,
            _session: Arc::clone(session),
        })
    }
}

impl hyper::body::Body for SessionBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        let Some(body) = &mut this.body else {
            return Poll::Ready(None);
        };
        if this.ended.as_mut().poll(cx).is_pending() {
            return Pin::new(body).poll_frame(cx);
        }
        this.body = None;
        Poll::Ready(Some((this.last_frame)(session_expired().into_status())))
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Body::is_end_stream)
    }
}
