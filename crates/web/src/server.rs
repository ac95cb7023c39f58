//! Connections, and the way of a request to the console's files or to one of the APIs.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use futures::StreamExt as _;
use highwater_net::http1::{self, HeaderLimits};
use highwater_net::{Connection, ConnectionInfo, Listener};
use http::header::{HOST, IF_MATCH};
use http::request::Parts;
use http::{Method, Request, StatusCode};
use hyper::body::{Body as _, Incoming};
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

async fn serve(mut connection: Connection, api: Rc<Api>) {
    let (info, time) = (connection.connect_info(), api.patience());
    let limits = HeaderLimits {
        bytes: MAX_HEADER_BYTES,
        time,
    };
    let (stop, has_refused_body) = (&api.sources.stop, Cell::new(false));
    let respond = |request: Request<Incoming>| async {
        let has_body = !request.body().is_end_stream();
        let answer = respond(&api, &info, request).await;
        has_refused_body.set(has_body && !answer.status().is_success());
        Ok(answer)
    };
    http1::serve(Impatient::new(&mut connection, time), limits, stop, respond).await;
    // Many clients read no answer until they have sent all of the body.
    if has_refused_body.get() {
        stop.run_until_cancelled(connection.linger()).await;
    }
}

async fn respond(api: &Api, connection: &ConnectionInfo, request: Request<Incoming>) -> Answer {
    let (mut request, body) = request.into_parts();
    // The server leaves out the body of the answer.
    if request.method == Method::HEAD {
        request.method = Method::GET;
    }
    let config = &api.sources.config;
    let checked = check_headers(&request).and_then(|()| guard::check(config, &request));
    let answer = match (checked, request.uri.path()) {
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

/// Refuses what would be carried out otherwise than its sender, or a proxy, understands it.
fn check_headers(request: &Parts) -> Result<(), Error> {
    if request.headers.get_all(HOST).iter().count() > 1 {
        return Err(Error::invalid("the request has two Host headers: send one"));
    }
    let mut tags = request.headers.get_all(IF_MATCH).iter();
    if request.method != Method::GET && tags.any(|tag| tag != "*") {
        let message = "nothing that can be changed has an entity tag: send it without If-Match";
        return Err(Error::invalid(message).with_status(StatusCode::PRECONDITION_FAILED));
    }
    Ok(())
}
