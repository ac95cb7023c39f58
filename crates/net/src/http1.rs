//! HTTP/1 on one connection, for the listeners that serve pages.

use std::convert::Infallible;
use std::time::Duration;

use hyper::body::{Body, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::sync::CancellationToken;
use tracing::debug;

/// What a client may take for a request's line and headers.
#[derive(Clone, Copy, Debug)]
pub struct HeaderLimits {
    pub bytes: usize,
    pub time: Duration,
}

/// Answers requests until the client leaves, or until `stop` and the end of the one in flight.
pub async fn serve<B, F>(
    connection: impl AsyncRead + AsyncWrite + Unpin,
    limits: HeaderLimits,
    stop: &CancellationToken,
    respond: impl Fn(Request<Incoming>) -> F,
) where
    B: Body<Error: Into<Box<dyn std::error::Error + Send + Sync>>> + 'static,
    F: Future<Output = Result<Response<B>, Infallible>>,
{
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(limits.time)
        .max_buf_size(limits.bytes)
        .serve_connection(TokioIo::new(connection), service_fn(respond));
    let mut connection = std::pin::pin!(connection);
    let result = tokio::select! {
        result = &mut connection => result,
        () = stop.cancelled() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = result {
        debug!(%error, "an HTTP connection ended early");
    }
}
