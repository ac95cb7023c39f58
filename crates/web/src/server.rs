//! Connections, and the way of a request to the console's files or to one of the APIs.

use std::rc::Rc;
use std::time::Duration;

use futures::StreamExt as _;
use highwater_net::http1::{self, HeaderLimits};
use highwater_net::{Connection, ConnectionInfo, Listener};
use http::{Method, Request, StatusCode};
use hyper::body::Incoming;
use tokio_util::task::TaskTracker;
use tonic::transport::server::Connected as _;

use crate::answer::{self, Answer};
use crate::api::Api;
use crate::error::Error;
use crate::stall::Impatient;
use crate::{Sources, assets, guard, registry};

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
    let (info, time) = (connection.connect_info(), api.patience());
    let limits = HeaderLimits {
        bytes: MAX_HEADER_BYTES,
        time,
    };
    let respond = |request| async { Ok(respond(&api, &info, request).await) };
    let connection = Impatient::new(connection, time);
    http1::serve(connection, limits, &api.sources.stop, respond).await;
}

async fn respond(api: &Api, connection: &ConnectionInfo, request: Request<Incoming>) -> Answer {
    let (request, body) = request.into_parts();
    let config = &api.sources.config;
    let answer = match (guard::check(config, &request), request.uri.path()) {
        (Err(refusal), path) if registry::is_at(path) => Ok(registry::into_answer(Err(refusal))),
        (Err(refusal), _) => Err(refusal),
        _ if request.method == Method::OPTIONS => Ok(answer::empty(StatusCode::NO_CONTENT)),
        (_, path) if registry::is_at(path) => {
            let outcome = api.answer_registry(connection, &request, body).await;
            Ok(registry::into_answer(outcome))
        }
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
