//! Connections, and the way of a request to the console's files or to the API.

use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

use futures::StreamExt as _;
use highwater_net::{Connection, ConnectionInfo, Listener};
use http::{Method, Request, StatusCode};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio_util::task::TaskTracker;
use tonic::transport::server::Connected as _;
use tracing::debug;

use crate::answer::{self, Answer};
use crate::api::Api;
use crate::error::Error;
use crate::stall::Impatient;
use crate::{Sources, assets, guard};

/// Bytes of request line and headers: enough for a cursor and a token.
const MAX_HEADER_BYTES: usize = 64 << 10;
/// How often idle clients and sessions are dropped.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// Serves until the broker stops and every connection has ended.
pub(crate) async fn accept(mut listener: Listener, sources: Sources) {
    let (api, connections) = (Rc::new(Api::new(sources)), TaskTracker::new());
    let mut sweeps = tokio::time::interval(SWEEP_INTERVAL);
    loop {
        tokio::select! {
            () = api.sources.stop.cancelled() => break,
            _ = sweeps.tick() => api.sweep(),
            Some(Ok(connection)) = listener.next() => {
                connections.spawn_local(serve(connection, Rc::clone(&api)));
            }
        }
    }
    drop(listener);
    connections.close();
    connections.wait().await;
}

async fn serve(connection: Connection, api: Rc<Api>) {
    let (info, patience) = (connection.connect_info(), api.patience());
    let service =
        service_fn(|request| async { Ok::<_, Infallible>(respond(&api, &info, request).await) });
    let io = TokioIo::new(Impatient::new(connection, patience));
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(patience)
        .max_buf_size(MAX_HEADER_BYTES)
        .serve_connection(io, service);
    let mut connection = std::pin::pin!(connection);
    let result = tokio::select! {
        result = &mut connection => result,
        () = api.sources.stop.cancelled() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = result {
        debug!(%error, "an HTTP connection ended early");
    }
}

async fn respond(api: &Api, connection: &ConnectionInfo, request: Request<Incoming>) -> Answer {
    let (request, body) = request.into_parts();
    let config = &api.sources.config;
    let answer = match (guard::check(config, &request), request.uri.path()) {
        (Err(refusal), _) => Err(refusal),
        _ if request.method == Method::OPTIONS => Ok(answer::empty(StatusCode::NO_CONTENT)),
        (_, path) => match (assets::get(&request), path.strip_prefix("/api/v1/")) {
            (Some(file), _) => Ok(file),
            (_, Some(path)) => api.answer(connection, &request, path, body).await,
            _ => Err(Error::no_such_path()),
        },
    };
    let mut answer = answer.unwrap_or_else(Error::into_answer);
    guard::protect(config, &request, &mut answer);
    answer
}
