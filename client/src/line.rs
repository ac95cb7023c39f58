//! A channel to one broker. Each call has one timeout that covers name resolution, connecting, the
//! TLS handshake and the complete response.
//!
//! The transport times a call only once it has a connection. Until then the call waits without a
//! limit, and blocks others on the same channel. All calls of a client go through a [`Line`], so
//! each has a timeout.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use highwater_proto::{ApiError, CLIENT_ID_HEADER, Reason};
use hyper::body::{Frame, SizeHint};
use hyper::header::HeaderValue;
use hyper::{HeaderMap, Request, Response};
use tokio::time::{Instant, Sleep};
use tonic::body::Body;
use tonic::transport::Channel;
use tonic::{Status, TimeoutExpired};
use tower::{Service, ServiceExt as _};

use crate::cluster::{LASTING_CALLS, root_cause};
use crate::credentials::Credentials;
use crate::login::Login;
use crate::monitor::{Monitor, if_slow};
use crate::shortcut::Shortcut;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The gRPC header with the timeout of a call.
const LIMIT: &str = "grpc-timeout";
/// Longer timeouts are effectively infinite, and the longest would overflow the clock.
const LONGEST: Duration = Duration::from_secs(365 * 24 * 3_600);

/// See the module.
#[derive(Clone, Debug)]
pub(crate) struct Line {
    address: String,
    channel: Channel,
    login: Option<Arc<Login>>,
    client_id: Option<HeaderValue>,
    shortcut: Option<Arc<dyn Shortcut>>,
    /// The timeout for opening a stream. Other calls carry their own timeout.
    opening_limit: Duration,
    monitor: Arc<Monitor>,
}

impl Line {
    pub(crate) fn new(
        address: &str,
        channel: Channel,
        opening_limit: Duration,
        monitor: Arc<Monitor>,
    ) -> Self {
        Self {
            address: address.to_owned(),
            channel,
            login: None,
            client_id: None,
            shortcut: None,
            opening_limit,
            monitor,
        }
    }

    /// Logs in before the first call.
    pub(crate) fn with_credentials(self, credentials: Option<Credentials>) -> Self {
        let login = credentials.map(|credentials| Arc::new(Login::new(credentials)));
        Self { login, ..self }
    }

    /// Names the client in each call.
    pub(crate) fn with_client_id(self, client_id: Option<HeaderValue>) -> Self {
        Self { client_id, ..self }
    }

    /// Bypasses the channel for the calls that `shortcut` accepts.
    pub(crate) fn with_shortcut(self, shortcut: Option<Arc<dyn Shortcut>>) -> Self {
        Self { shortcut, ..self }
    }

    /// The broker's address.
    pub(crate) fn address(&self) -> &str {
        &self.address
    }
}

impl Service<Request<Body>> for Line {
    type Response = Response<Body>;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, BoxError>> + Send>>;

    /// Waiting for the channel counts as part of the call.
    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        if let Some(id) = &self.client_id {
            request.headers_mut().insert(CLIENT_ID_HEADER, id.clone());
        }
        let own_limit = limit_of(request.headers());
        let limit = own_limit.unwrap_or(self.opening_limit).min(LONGEST);
        let over_at = Instant::now() + limit;
        let (channel, login) = (self.channel.clone(), self.login.clone());
        let address = self.address.clone();
        let direct_call = self.shortcut.as_ref().and_then(|it| it.to(&address));
        let monitor = Arc::clone(&self.monitor);
        Box::pin(async move {
            let answer = async {
                match (login, direct_call) {
                    (Some(login), _) => Box::pin(login.call(channel, request)).await,
                    (None, Some(call)) => Ok(call(request).await?),
                    (None, None) => Ok(channel.oneshot(request).await?),
                }
            };
            let answer = if_slow(answer, || {
                // Brokers open a stream at once. Other calls may take their time.
                if own_limit.is_none() {
                    monitor.broker_failed(&address, &stream_is_not_opened());
                }
            });
            let answer = match tokio::time::timeout_at(over_at, answer).await {
                Ok(Ok(answer)) => answer,
                Ok(Err(error)) if !is_over(&*error) => {
                    monitor.broker_failed(&address, &root_cause(&*error));
                    return Err(error);
                }
                _ => {
                    monitor.broker_failed(&address, "it did not respond in time");
                    return Err(over(&address, limit).into_status().into());
                }
            };
            monitor.broker_answered(&address);
            // An open stream has no timeout.
            if own_limit.is_none() {
                return Ok(answer);
            }
            Ok(answer.map(|body| {
                Body::new(Limited {
                    body,
                    over: Box::pin(tokio::time::sleep_until(over_at)),
                    address,
                    limit,
                })
            }))
        })
    }
}

fn stream_is_not_opened() -> String {
    format!(
        "it has not accepted a stream yet; it is busy or frozen, or its \
         server.http2.max_concurrent_streams is not above {LASTING_CALLS}"
    )
}

/// A response that must be complete by a deadline.
struct Limited {
    body: Body,
    over: Pin<Box<Sleep>>,
    address: String,
    limit: Duration,
}

impl hyper::body::Body for Limited {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if let ready @ Poll::Ready(_) = Pin::new(&mut self.body).poll_frame(cx) {
            return ready;
        }
        ready!(self.over.as_mut().poll(cx));
        Poll::Ready(Some(Err(over(&self.address, self.limit).into_status())))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// The error for a broker that did not answer in time.
pub(crate) fn over(address: &str, limit: Duration) -> ApiError {
    let seconds = limit.as_secs_f64();
    let problem = format!(
        "the broker at {address} has not responded within {seconds:.1} s; the request may still be \
         carried out"
    );
    ApiError::new(Reason::RequestTimedOut, problem)
}

/// Whether the transport's own timeout, which has the same length but starts later, fired first.
fn is_over(error: &(dyn std::error::Error + 'static)) -> bool {
    let mut chain = std::iter::successors(Some(error), |error| error.source());
    chain.any(<dyn std::error::Error>::is::<TimeoutExpired>)
}

/// The timeout in a call's headers: up to eight digits and a unit.
fn limit_of(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(LIMIT)?.to_str().ok()?;
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let number: u32 = digits.parse().ok()?;
    let seconds = |each: u64| Duration::from_secs(u64::from(number) * each);
    Some(match unit {
        "n" => Duration::from_nanos(number.into()),
        "u" => Duration::from_micros(number.into()),
        "m" => Duration::from_millis(number.into()),
        "S" => seconds(1),
        "M" => seconds(60),
        "H" => seconds(3_600),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_of_a_call_is_the_one_that_it_names() {
        for limit in [
            Duration::from_nanos(7),
            Duration::from_micros(123_456_789),
            Duration::from_millis(1_500),
            Duration::from_secs(30),
            Duration::from_secs(7_200),
        ] {
            let mut request = tonic::Request::new(());
            request.set_timeout(limit);
            let named = limit_of(&request.metadata().clone().into_headers()).unwrap();
            assert!(
                named <= limit && named + Duration::from_secs(1) > limit,
                "{limit:?} {named:?}"
            );
        }
        for nonsense in ["", "S", "12", "5x", "é"] {
            let mut headers = HeaderMap::new();
            if let Ok(value) = nonsense.parse() {
                headers.insert(LIMIT, value);
            }
            assert_eq!(limit_of(&headers), None, "{nonsense}");
        }
    }
}
