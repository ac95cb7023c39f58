//! Health probes and metrics pages.
//!
//! `/livez` answers while the process runs, `/readyz` says whether it serves clients and what is
//! wrong, `/may-stop` whether the cluster can do without it. `/metrics` and `/metrics/topics` are
//! for Prometheus.

#![expect(missing_docs, reason = "only the broker's own crates use it")]

mod metrics;
mod pages;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_net::http1::{self, HeaderLimits};
use highwater_net::{Connection, Listener};
use highwater_proto::task::spawn_blocking;
use http::header::{HeaderValue, WWW_AUTHENTICATE};
use http::{Method, Request, Response, StatusCode};
use http_body_util::Full;
use hyper::body::Incoming;
pub use metrics::Sources;
pub use pages::Pages;
use pages::{TEXT, page};
use tokio_stream::StreamExt as _;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::warn;

/// The available paths.
const PATHS: &str =
    "/livez, /readyz, /may-stop, /metrics, /metrics/topics, /metrics/groups and /metrics/users";
const HEADER_LIMITS: HeaderLimits = HeaderLimits {
    bytes: 16 << 10,
    time: Duration::from_secs(10),
};

/// Serves until `stop`, then finishes the requests in flight.
pub async fn serve(mut listener: Listener, pages: Arc<Pages>, stop: CancellationToken) {
    let connections = TaskTracker::new();
    loop {
        let accepted = tokio::select! {
            () = stop.cancelled() => break,
            accepted = listener.next() => accepted,
        };
        match accepted {
            Some(Ok(connection)) => {
                let (pages, stop) = (Arc::clone(&pages), stop.clone());
                connections.spawn(serve_connection(connection, pages, stop));
            }
            // The listener backs off by itself if accepting fails.
            Some(Err(_)) => {}
            None => break,
        }
    }
    connections.close();
    connections.wait().await;
}

async fn serve_connection(connection: Connection, pages: Arc<Pages>, stop: CancellationToken) {
    let socket = connection.socket();
    let is_user_trusted = pages.trusts_user_of(socket).await;
    let respond = |request: Request<Incoming>| {
        let pages = Arc::clone(&pages);
        async move {
            let is_trusted = is_user_trusted && pages.trusts(request.headers());
            Ok(answer(request.method(), request.uri().path(), is_trusted, &pages).await)
        }
    };
    http1::serve(connection, HEADER_LIMITS, &stop, respond).await;
}

async fn answer(
    method: &Method,
    path: &str,
    is_trusted: bool,
    pages: &Arc<Pages>,
) -> Response<Full<Bytes>> {
    if !matches!(*method, Method::GET | Method::HEAD) {
        return page(
            StatusCode::METHOD_NOT_ALLOWED,
            TEXT,
            "only GET and HEAD are supported\n".to_owned(),
        );
    }
    let render = match path {
        "/livez" => return page(StatusCode::OK, TEXT, "live\n".to_owned()),
        "/readyz" if is_trusted => Pages::ready,
        "/readyz" => Pages::ready_briefly,
        "/may-stop" => return pages.may_stop(is_trusted).await,
        _ if !is_trusted => return unauthorized(pages.how_to_get_access()),
        "/metrics" => Pages::metrics,
        "/metrics/topics" => Pages::topics,
        "/metrics/users" => Pages::users,
        "/metrics/groups" => return render_aside(path, pages.groups().await).await,
        _ => {
            return page(
                StatusCode::NOT_FOUND,
                TEXT,
                format!("not found; there are {PATHS}\n"),
            );
        }
    };
    let pages = Arc::clone(pages);
    render_aside(path, move || render(&pages)).await
}

/// A large page would hold up the connections that share the thread.
async fn render_aside(
    path: &str,
    render: impl FnOnce() -> Response<Full<Bytes>> + Send + 'static,
) -> Response<Full<Bytes>> {
    let rendered = spawn_blocking(render).await;
    rendered.unwrap_or_else(|error| {
        warn!(%error, path, "an HTTP page could not be made");
        let text = "the page could not be made; the log of the broker says why\n".to_owned();
        page(StatusCode::INTERNAL_SERVER_ERROR, TEXT, text)
    })
}

fn unauthorized(text: &str) -> Response<Full<Bytes>> {
    let mut response = page(StatusCode::UNAUTHORIZED, TEXT, text.to_owned());
    response
        .headers_mut()
        .insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    response
}

#[cfg(test)]
mod tests {
    use highwater_net::health::Readiness;
    use highwater_net::metrics::Catalog;
    use http_body_util::BodyExt as _;

    use super::*;

    #[tokio::test]
    async fn a_broker_that_starts_is_live_and_not_ready_and_has_metrics() {
        let pages = Arc::new(Pages::new(
            Readiness::default(),
            Catalog::default(),
            None,
            None,
        ));
        let get = async |path| {
            let response = answer(&Method::GET, path, true, &pages).await;
            let status = response.status();
            let body = response.into_body().collect().await.unwrap().to_bytes();
            (status, String::from_utf8(body.to_vec()).unwrap())
        };
        assert_eq!(get("/livez").await, (StatusCode::OK, "live\n".to_owned()));
        let (status, text) = get("/readyz").await;
        assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE);
        assert!(text.starts_with("not ready: it starts"), "{text}");
        let (status, text) = get("/metrics").await;
        assert_eq!(status, StatusCode::OK);
        assert!(text.contains("\nhighwater_ready 0\n"), "{text}");
        assert_eq!(get("/other").await.0, StatusCode::NOT_FOUND);
        let post = answer(&Method::POST, "/livez", true, &pages).await;
        assert_eq!(post.status(), StatusCode::METHOD_NOT_ALLOWED);
    }
}
